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
)

var stepClasses = []class{callClass, toolClass, otherFailureClass}

// stepMargin returns how far outside the search's range a step of its traces can end: the duration of the longest trace
// plus a day, because the duration of a trace with spans leaves out the calls that have no span.
func (s *traceSearch) stepMargin() (int64, error) {
	const maxMs = (math.MaxInt64 - day) / millisecond
	var longestMs int64
	var t totals
	err := s.Rows.Scan(s.traceHours(), func(_, value []byte) (bool, error) {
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

// A stepFilter is met by the traces with a step that matches.
type stepFilter func(*entry) (bool, error)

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
		filters = append(filters, func(e *entry) (bool, error) {
			if e.kind == otherFailure && req.Error == nil {
				return false, nil
			}
			return calls.matches(l.ctx, e)
		})
	}
	if req.FailedStep != "" {
		filters = append(filters, func(e *entry) (bool, error) {
			return e.failure != "" && (e.step().Name == req.FailedStep || e.origin().Name == req.FailedStep), nil
		})
	}
	return filters, nil
}

// filterBySteps prepares the filters on steps and scores. A search that has a probe budget and needs few traces tests
// each trace singly. Any other search finds all traces of its range that meet each filter and, if they are few, reads
// only their rows. A count whose range is too long for that probes until its budget is spent.
func (l *traceListing) filterBySteps(probeBudget int64) error {
	filters, err := l.stepFilters()
	scores, scoresErr := parseScoreFilters("score", l.req.Score)
	if err := cmp.Or(err, scoresErr); err != nil {
		return err
	}
	if probeBudget > 0 && !l.readsWholeRange() {
		return l.startProbe(filters, scores, probeBudget)
	}
	if len(filters)+len(scores) > 0 && l.readsWholeRange() {
		isTooLong, err := l.exceedsBudget()
		if err != nil {
			return err
		}
		if isTooLong {
			return l.startProbe(filters, scores, math.MaxInt64)
		}
		if err := l.raiseListLimit(wholeRange); err != nil {
			return err
		}
	}
	for _, matches := range filters {
		traces := map[traceKey]bool{}
		err := l.eachOfTraces(stepClasses, func(e *entry) error {
			ok, err := matches(e)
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
	return l.filterByScores(scores)
}

// readsWholeRange reports whether the search must test every trace of its range, to count or to sort them.
func (l *traceListing) readsWholeRange() bool {
	counts := l.total != nil && l.req.NeighborsOf == ""
	return l.traces == nil && (counts || l.isRanked())
}

func (l *traceListing) require(traces map[traceKey]bool) {
	l.required = append(l.required, traces)
	if len(traces) <= l.listLimit {
		l.traces = traces
	}
}

// hasSource reports whether a document of the selected source was retrieved for a trace. It first checks the documents
// of the trace's sessions, which is cheaper: they are stored in the order of arrival, whereas sourcesOf reads indexes
// of digests at random.
func (l *traceListing) hasSource(row *traceRow) (bool, error) {
	sessions, err := l.sessionsOf(row)
	if err != nil {
		return false, err
	}
	for _, session := range sessions {
		isCandidate, err := l.mayHaveSource(session)
		if err != nil {
			return false, err
		}
		if isCandidate {
			sources, err := l.sourcesOf(row.lastCall)
			return slices.Contains(sources, l.req.Source), err
		}
	}
	return false, nil
}

// sessionsBeforeLookup is more than a usual page of a common source needs.
const sessionsBeforeLookup = 200

// mayHaveSource reads the documents of one session after another, which soon fills a page if the source is common.
// After sessionsBeforeLookup sessions, it tries once to look up the documents of the source.
func (l *traceListing) mayHaveSource(session graph.Position) (found bool, err error) {
	if found, known := l.sourceSessions[session]; known {
		return found, nil
	}
	l.comparedSessions++
	if l.comparedSessions == sessionsBeforeLookup {
		l.sourceDocuments, err = provenance.LookUpSource(l.state, l.req.Source)
		if err != nil {
			return false, err
		}
	}
	if l.sourceSessions == nil || len(l.sourceSessions) == maxCachedSessions {
		l.sourceSessions = map[graph.Position]bool{}
	}
	if l.sourceDocuments != nil {
		found, err = l.sourceDocuments.AreIn(session, l.Rows.Budget)
	} else {
		found, err = provenance.MayHaveSource(l.View, session, l.req.Source)
	}
	l.sourceSessions[session] = found
	return found, err
}

// sourcesOf returns the sources of the documents that were retrieved for any call of a trace. It takes one of those calls, or 0.
func (s *traceSearch) sourcesOf(call graph.Position) (sources []string, err error) {
	n, _, err := nodeAt(s.View, call)
	if err != nil || n == nil {
		return nil, err
	}
	if s.inputs == nil {
		s.inputs = provenance.NewInputReader(s.View)
	}
	sources, err = s.inputs.TraceSources(stored.TraceOrTurnID(n))
	slices.Sort(sources)
	return slices.Compact(sources), err
}
