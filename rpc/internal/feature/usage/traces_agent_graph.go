package usage

// This file sums the flows of traces into an agent graph, and selects traces by its edges.

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// maxGraphSteps is the number of calls and tool invocations after which a graph takes no earlier trace.
	maxGraphSteps  = 10_000
	maxGraphEdges  = 1000
	maxEdgeFilters = 16

	startEdge    = "start"
	handoffEdge  = "handoff"
	toolEdge     = "tool"
	edgeIDFormat = "%s %q %q"
)

type edgeKey struct{ kind, source, target string }

func (k edgeKey) id() string { return fmt.Sprintf(edgeIDFormat, k.kind, k.source, k.target) }

// An edgeSum has the figures of a [pb.AgentEdge].
type edgeSum struct {
	count, traces, inferred, calls, failures int64
	cost                                     float64
	hasPriced, hasUnpriced                   bool
}

func (s *edgeSum) addCost(call *flowStep, shares int) {
	s.cost += call.cost / float64(shares)
	s.hasPriced = s.hasPriced || call.isPriced
	s.hasUnpriced = s.hasUnpriced || !call.isPriced
}

func (s *edgeSum) addTrace(of *edgeSum) {
	s.traces++
	s.count += of.count
	s.inferred += of.inferred
	s.calls += of.calls
	s.failures += of.failures
	s.cost += of.cost
	s.hasPriced = s.hasPriced || of.hasPriced
	s.hasUnpriced = s.hasUnpriced || of.hasUnpriced
}

type edgeSums map[edgeKey]*edgeSum

func (s edgeSums) at(key edgeKey) *edgeSum {
	if s[key] == nil {
		s[key] = &edgeSum{}
	}
	return s[key]
}

func (s edgeSums) sorted() (edges []*pb.AgentEdge) {
	for key, sum := range s {
		edges = append(edges, &pb.AgentEdge{
			Id: key.id(), Kind: key.kind, Source: key.source, Target: key.target,
			Count: sum.count, Traces: sum.traces, Inferred: sum.inferred, Calls: sum.calls, Failures: sum.failures,
			Cost: rounded(sum.cost, sum.hasPriced), HasUnpricedCalls: sum.hasUnpriced,
		})
	}
	slices.SortFunc(edges, func(a, b *pb.AgentEdge) int { return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Id, b.Id)) })
	return edges
}

func parseEdges(ids []string) (keys []edgeKey, err error) {
	if len(ids) > maxEdgeFilters {
		return nil, graph.Invalidf("edges", "has %d entries, at most %d", len(ids), maxEdgeFilters)
	}
	for _, id := range ids {
		var k edgeKey
		_, err := fmt.Sscanf(id, edgeIDFormat, &k.kind, &k.source, &k.target)
		if err != nil || k.id() != id || !slices.Contains([]string{startEdge, handoffEdge, toolEdge}, k.kind) {
			return nil, graph.Invalidf("edges", `has %.64q; use start "" "AGENT", handoff "AGENT" "AGENT" or tool "AGENT" "TOOL"`, id)
		}
		keys = append(keys, k)
	}
	return keys, nil
}

func (l *traceListing) hasEdges(row *traceRow) (bool, error) {
	if len(l.edges) == 0 {
		return true, nil
	}
	f, err := l.flowOf(row.trace, l.req.InferAgents)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(l.edges, func(key edgeKey) bool { return f.edges[key] == nil }), nil
}

// agentGraph returns the graph of the latest matches, or nil if the request wants none. It stops only between two start
// times, so that a time range selects exactly the traces that it covers.
func (l *traceListing) agentGraph() (*pb.AgentGraph, error) {
	if !l.req.WithGraph || l.cursor != nil {
		return nil, nil
	}
	g := &pb.AgentGraph{Currency: l.prices().currency}
	sums := edgeSums{}
	var steps int
	var oldest int64
	err := l.eachLatest(func(row *traceRow) (bool, error) {
		ok, err := l.matches(row)
		if err := cmp.Or(err, l.ctx.Err()); err != nil || !ok {
			return true, err
		}
		if steps >= maxGraphSteps && row.Time < oldest {
			g.After = graph.Timestamp(oldest)
			g.Warnings = append(g.Warnings, fmt.Sprintf(
				"the graph reached its limit of %d calls and tool invocations, and covers only the latest %s",
				maxGraphSteps, plural.Count(g.Traces, "trace")))
			return false, nil
		}
		f, err := l.flowOf(row.trace, l.req.InferAgents)
		if err != nil {
			return false, err
		}
		for key, sum := range f.edges {
			sums.at(key).addTrace(sum)
		}
		if f.isCut {
			g.Warnings = []string{fmt.Sprintf("the graph covers only the first %d calls and tool invocations of a trace", maxFlowSteps)}
		}
		g.Traces++
		steps += max(1, len(f.calls)+len(f.tools))
		oldest = row.Time
		return true, nil
	})
	g.Edges = sums.sorted()
	if len(g.Edges) > maxGraphEdges {
		g.Edges = g.Edges[:maxGraphEdges]
		g.Warnings = append(g.Warnings, fmt.Sprintf("the graph has only the %d most frequent of %d edges", maxGraphEdges, len(sums)))
	}
	return g, err
}

// eachLatest visits the traces that may match, the latest start first.
func (s *traceSearch) eachLatest(visit func(*traceRow) (more bool, err error)) error {
	if s.traces == nil {
		all := derived.Range{Kind: kindTraceTime, From: placeKey(s.from), To: placeKey(s.to), Reverse: true}
		return s.Rows.Scan(all, func(_, value []byte) (bool, error) {
			row, err := decodeTraceRow(value)
			if err != nil {
				return false, err
			}
			return visit(&row)
		})
	}
	var rows []*traceRow
	err := s.eachTrace(span{s.from.Time, s.to.Time}, func(row *traceRow) error {
		rows = append(rows, row)
		return nil
	})
	if err != nil {
		return err
	}
	slices.SortFunc(rows, func(a, b *traceRow) int { return txn.ComparePlaces(b.Place, a.Place) })
	for _, row := range rows {
		if more, err := visit(row); err != nil || !more {
			return err
		}
	}
	return nil
}
