package usage

// This file selects traces by their steps, scores and sources, which their rows do not have.

import (
	"cmp"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

var stepClasses = []class{callClass, toolClass, otherFailureClass}

// stepMargin returns how far outside the search's range a step of its traces can end: the duration of the longest, and a day
// more, because the duration of a trace with spans leaves out the calls that have none.
func (s *traceSearch) stepMargin() (int64, error) {
	const maxMs = (math.MaxInt64 - day) / millisecond
	var longestMs int64
	var t totals
	rows := derived.Range{
		Kind: kindTraceHour, From: appendOrdered(nil, bucketOf(s.from.Time, hour)), To: appendOrdered(nil, bucketOf(s.to.Time, hour)+1),
	}
	err := s.Rows.Scan(rows, func(_, value []byte) (bool, error) {
		err := t.decode(value)
		if t.counters[outOfRange] > 0 {
			longestMs = maxMs
		} else if n := len(t.durations); n > 0 {
			above := bin{index: t.durations[n-1].index + 1}
			longestMs = max(longestMs, int64(above.middle()))
		}
		return true, cmp.Or(err, s.ctx.Err())
	})
	return min(longestMs, maxMs)*millisecond + day, err
}

// eachOfTraces visits the entries that can belong to the traces that start in the search's range: steps within its margin,
// and also later scores, because a score without a call has its own time.
func (s *traceSearch) eachOfTraces(classes []class, visit func(*entry) error) error {
	margin, err := s.stepMargin()
	if err != nil {
		return err
	}
	for _, c := range classes {
		within := span{max(s.from.Time, math.MinInt64+margin) - margin, min(s.to.Time, math.MaxInt64-margin) + margin}
		if c == scoreClass {
			within.to = math.MaxInt64
		}
		err := s.eachByTime(s.ctx, []class{c}, within, func(e *entry) (bool, error) {
			if s.traces != nil && !s.traces[e.trace] && !e.isOfWholeSession() {
				return true, nil
			}
			return true, visit(e)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// A stepFilter is met by the traces with an entry that matches.
type stepFilter struct {
	classes []class
	matches func(*entry) (bool, error)
}

func (l *traceListing) stepFilters() (filters []stepFilter, err error) {
	req := l.req
	if max(len(req.FailedStep), len(req.Source)) > selection.MaxNameBytes {
		return nil, graph.Invalidf("source", "and failed_step have at most %d bytes each", selection.MaxNameBytes)
	}
	if req.MinDurationMs < 0 {
		return nil, graph.Invalidf("min_duration_ms", "is %d, must not be negative", req.MinDurationMs)
	}
	query, err := NewQuery(&pb.UsageRequest{
		Model: req.Model, Agent: req.Agent, Tool: req.Tool, Template: req.Template, TemplateVersion: req.TemplateVersion,
		FinishReason: req.FinishReason, Error: req.Error, CacheCause: req.CacheCause, CallMetadata: req.CallMetadata,
		RequestedModel: req.RequestedModel,
	})
	if err != nil {
		return nil, err
	}
	if query.filtersCalls() {
		calls := &callFilter{Reader: l.Reader, Query: query}
		filters = append(filters, stepFilter{stepClasses, func(e *entry) (bool, error) {
			if e.kind == otherFailure && req.Error == nil {
				return false, nil
			}
			return calls.matches(l.ctx, e)
		}})
	}
	if req.FailedStep != "" {
		filters = append(filters, stepFilter{stepClasses, func(e *entry) (bool, error) {
			return e.failure != "" && (e.step().Name == req.FailedStep || e.origin().Name == req.FailedStep), nil
		}})
	}
	return filters, nil
}

// filterBySteps finds the traces that meet each filter. If they are few, the search reads only their rows.
func (l *traceListing) filterBySteps() error {
	filters, err := l.stepFilters()
	if err != nil {
		return err
	}
	for _, f := range filters {
		traces := map[traceKey]bool{}
		err := l.eachOfTraces(f.classes, func(e *entry) error {
			ok, err := f.matches(e)
			if ok {
				traces[e.trace] = true
			}
			return err
		})
		if err != nil {
			return err
		}
		l.require(traces)
	}
	return l.filterByScores()
}

func (l *traceListing) require(traces map[traceKey]bool) {
	l.required = append(l.required, traces)
	if len(traces) <= maxListedTraces {
		l.traces = traces
	}
}

// sourcesOf returns the sources of the documents that were retrieved for any call of a trace. It takes one of those calls, or 0.
func (s *traceSearch) sourcesOf(call graph.Position) (sources []string, err error) {
	n, _, err := nodeAt(s.View, call)
	if err != nil || n == nil {
		return nil, err
	}
	if s.inputs == nil {
		s.inputs = provenance.NewInputReader(s.View.(stored.View))
	}
	sources, err = s.inputs.TraceSources(stored.TraceOrTurnID(n))
	slices.Sort(sources)
	return slices.Compact(sources), err
}
