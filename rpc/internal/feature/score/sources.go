package score

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
)

const (
	defaultSources = 20
	maxAnswers     = 10_000
	maxLabels      = 100
)

// An answer is a response with its scores of one name.
type answer struct {
	id         string
	session    graph.Position
	sum, count float64
	// hasLabel is true if a score has one of the request's labels.
	hasLabel bool
}

// Sources compares what the low-scored answers were given with what the others were given.
func (s *Service) Sources(ctx context.Context, req *pb.ScoreSourcesRequest) (*pb.ScoreSourcesResponse, error) {
	if err := checkSources(req); err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	scores := &pb.ListScoresRequest{}
	selection.Copy(scores, req)
	f, err := s.openFilter(ctx, scores)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	answers, truncated, err := scoredAnswers(f, req)
	if err != nil {
		return nil, err
	}
	reply := &pb.ScoreSourcesResponse{Truncated: truncated, Below: req.Below, Warnings: f.warnings()}
	if len(req.Labels) == 0 && len(answers) > 0 {
		answers = slices.DeleteFunc(answers, func(a *answer) bool { return a.count == 0 })
		if len(answers) == 0 {
			return nil, graph.Invalidf("labels", "is required: these scores have no numbers, so name the labels that count as low")
		}
		if req.Below == nil && req.Above == nil {
			reply.Below = new(midpoint(answers))
		}
	}
	err = countSources(f.State.Graph, answers, reply, func(a *answer) bool {
		mean := a.sum / a.count // NaN without a number, which is neither below nor above
		return a.hasLabel || reply.Below != nil && mean < *reply.Below || req.Above != nil && mean > *req.Above
	})
	if limit := cmp.Or(int(req.Limit), defaultSources); len(reply.Sources) > limit {
		reply.Warnings = append(reply.Warnings, fmt.Sprintf("only the first %d of %d sources are listed: raise limit", limit, len(reply.Sources)))
		reply.Sources = reply.Sources[:limit]
	}
	return reply, err
}

func checkSources(req *pb.ScoreSourcesRequest) error {
	switch {
	case req.Name == "":
		return graph.Invalidf("name", "is required")
	case len(req.Labels) > maxLabels:
		return graph.Invalidf("labels", "has %d entries, at most %d", len(req.Labels), maxLabels)
	case math.IsNaN(req.GetBelow()) || math.IsNaN(req.GetAbove()):
		return graph.Invalidf("below", "and above must be numbers")
	}
	_, err := txn.Limit(req.Limit)
	return err
}

// scoredAnswers returns the answers that were scored last, grouped by session.
func scoredAnswers(f *filter, req *pb.ScoreSourcesRequest) (all []*answer, truncated bool, err error) {
	byID := map[string]*answer{}
	for n, err := range f.candidates(nil) {
		ok := false
		if err == nil {
			ok, err = f.accepts(n)
		}
		if err != nil {
			return nil, false, err
		}
		if !ok || n.SessionId == "" {
			continue
		}
		s := n.Recording.GetScore()
		id, err := f.responseOf(s)
		if err != nil {
			return nil, false, err
		}
		if id == "" {
			continue
		}
		if byID[id] == nil {
			truncated = len(all) == maxAnswers
			if truncated {
				break
			}
			byID[id] = &answer{id: id, session: n.Record.Session}
			all = append(all, byID[id])
		}
		a := byID[id]
		a.hasLabel = a.hasLabel || s.Label != "" && slices.Contains(req.Labels, s.Label)
		if s.Number != nil {
			a.sum += *s.Number
			a.count++
		}
	}
	slices.SortStableFunc(all, func(a, b *answer) int { return cmp.Compare(b.session, a.session) })
	return all, truncated, nil
}

// midpoint returns the middle of the scale that the answers appear to be scored on.
func midpoint(answers []*answer) float64 {
	lowest, highest := math.Inf(1), math.Inf(-1)
	for _, a := range answers {
		lowest, highest = min(lowest, a.sum/a.count), max(highest, a.sum/a.count)
	}
	if lowest >= 0 && highest <= 1 {
		return 0.5
	}
	return (lowest + highest) / 2
}

// countSources fills in the counts of a reply, and all sources of its low answers in their order.
func countSources(v stored.View, answers []*answer, reply *pb.ScoreSourcesResponse, isLow func(*answer) bool) error {
	sources, reader := map[provenance.InputKey]*pb.ScoreSource{}, provenance.NewInputReader(v)
	for _, a := range answers {
		inputs, err := reader.Inputs(a.id)
		if err != nil {
			return err
		}
		low := isLow(a)
		if low {
			reply.LowResponses++
		} else {
			reply.OtherResponses++
		}
		for key, node := range inputs {
			if sources[key] == nil {
				sources[key] = &pb.ScoreSource{Kind: key.Kind}
			}
			source := sources[key]
			if !low {
				source.Others++
				continue
			}
			if source.Low == 0 {
				source.Node, source.ExampleResponseId = node, a.id
				reply.Sources = append(reply.Sources, source)
			}
			source.Low++
		}
	}
	excess := func(s *pb.ScoreSource) int32 { return s.Low*max(reply.OtherResponses, 1) - s.Others*reply.LowResponses }
	slices.SortFunc(reply.Sources, func(a, b *pb.ScoreSource) int {
		return cmp.Or(cmp.Compare(excess(b), excess(a)), cmp.Compare(b.Low, a.Low), cmp.Compare(a.Kind, b.Kind),
			cmp.Compare(a.Node.Name, b.Node.Name), cmp.Compare(a.Node.Version, b.Node.Version), cmp.Compare(a.Node.Id, b.Node.Id))
	})
	return nil
}
