package usage

// This file counts steps and session keys, because no rollup has those totals. It reads only the rows and nodes that a
// count needs, and builds no entry of a reply for the things that it counts.

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// maxUncountedTraces bounds the memory of the traces whose steps wait to be counted.
const maxUncountedTraces = 1 << 14

var (
	toolObservation       = stored.ObservationType("", "tool")
	generationObservation = stored.ObservationType("", "llm")
)

// stepCounts are the steps of one trace that meet the filters on their own fields.
type stepCounts struct {
	spans, calls, tools int64
	// hasModelSpan is set if the scan met a model span of the trace. The calls and tool invocations of such a trace are
	// not listed as derived spans, so only the spans field counts toward the total.
	hasModelSpan bool
}

func (c *stepCounts) add(t *traceStep) {
	switch {
	case t.isSpan:
		c.spans++
	case t.observationType == toolObservation:
		c.tools++
	default:
		c.calls++
	}
}

// areSpanAndCall reports whether two steps are a model span and the call that was recorded from it. The type of a span is not
// enough, because a sender may state it. The two are neighbors in the time index, unless a third step has the same start.
func areSpanAndCall(a, b *traceStep) bool {
	areGenerations := a.observationType == generationObservation && b.observationType == generationObservation
	areSimultaneous := a.Time == b.Time && a.arrived == b.arrived
	areOfOneTrace := a.trace == b.trace && a.isSpan != b.isSpan
	return areGenerations && areSimultaneous && areOfOneTrace
}

// takeTotal returns a pointer to the number of matches, or nil if no total is wanted. Call it before find, and read the
// number after find.
//
// If l.traces lists the traces that can match, takeTotal leaves the counting to find, which increments l.total.
// Otherwise find would read the rows of a trace for each step, so takeTotal counts in the time index itself. It tallies
// the steps by trace, and adds the tallies to the total in batches. It then sets l.total to nil, so that find does not
// count again and can stop when the page is full.
func (l *stepListing) takeTotal() (*int64, error) {
	total := l.total
	if total == nil || l.traces != nil {
		return total, nil
	}
	defer func() { l.total = nil }()
	uncounted := map[traceKey]stepCounts{}
	shared := map[traceKey]bool{}
	from, to := l.from, l.to
	countUntil := func(end graph.Place) error {
		if err := l.countByRow(uncounted, from, end); err != nil {
			return err
		}
		from = end
		return l.countByTrace(uncounted, shared)
	}
	var previous traceStep
	rows := derived.Range{Kind: kindStepTime, From: placeKey(l.from), To: placeKey(l.to)}
	err := l.Rows.Scan(rows, func(_, value []byte) (bool, error) {
		d := decoder{rest: value}
		t := d.traceStep()
		if err := cmp.Or(d.err, l.ctx.Err()); err != nil {
			return false, err
		}
		err := l.addStep(uncounted, &previous, &t)
		previous = t
		if !l.Rows.Budget.Next() {
			l.isLowerBound = true
			to = t.Place
			return false, err
		}
		if err != nil || len(uncounted) < maxUncountedTraces {
			return true, err
		}
		return true, countUntil(t.Place)
	})
	if err != nil {
		return nil, err
	}
	return total, countUntil(to)
}

func (l *stepListing) addStep(uncounted map[traceKey]stepCounts, previous, t *traceStep) (err error) {
	matches := l.hasFields(t)
	if matches {
		matches, err = l.inScope(t.session)
	}
	isModelSpan := areSpanAndCall(previous, t)
	isRelevant := matches || isModelSpan
	if err != nil || !isRelevant {
		return err
	}
	counts := uncounted[t.trace]
	counts.hasModelSpan = counts.hasModelSpan || isModelSpan
	if matches {
		counts.add(t)
	}
	uncounted[t.trace] = counts
	return nil
}

// countByRow counts the steps of the traces that start in a range, and removes those traces from uncounted. It takes
// only the traces for which the row in the time index is enough. The other rows of a trace are sorted by a digest, and
// cost many times as much to read.
func (l *stepListing) countByRow(uncounted map[traceKey]stepCounts, from, to graph.Place) error {
	maps.DeleteFunc(uncounted, func(_ traceKey, c stepCounts) bool { return c.spans+c.calls+c.tools == 0 })
	if len(uncounted) == 0 {
		return nil
	}
	rows := derived.Range{Kind: kindTraceTime, From: placeKey(from), To: placeKey(to)}
	return l.Rows.Scan(rows, func(_, value []byte) (bool, error) {
		row, err := decodeTraceRow(value)
		if err := cmp.Or(err, l.ctx.Err()); err != nil {
			return false, err
		}
		counts, found := uncounted[row.trace]
		// The row does not say whether calls and tool invocations are listed as derived spans. That does not matter if
		// the trace has a model span, which rules derived spans out, or if no call or tool invocation matched. A trace
		// with several sessions may have copies of spans, which countByTrace leaves out.
		showsOnlySpans := counts.hasModelSpan || counts.calls+counts.tools == 0
		isCountable := found && showsOnlySpans && !row.hasSeveralSessions
		if !isCountable {
			return true, nil
		}
		delete(uncounted, row.trace)
		isSelected, err := l.hasLabels(&row)
		if isSelected {
			*l.total += counts.spans
		}
		return true, err
	})
}

// countByTrace applies the conditions on traces, and empties uncounted. It goes in the order of the keys, so that each read continues
// where the previous one ended. shared has the traces with several sessions whose spans are counted already.
func (l *stepListing) countByTrace(uncounted map[traceKey]stepCounts, shared map[traceKey]bool) error {
	defer clear(uncounted)
	for _, trace := range slices.SortedFunc(maps.Keys(uncounted), func(a, b traceKey) int { return bytes.Compare(a[:], b[:]) }) {
		if !l.Labels.IsZero() {
			if err := l.loadTrace(trace); err != nil {
				return err
			}
			if !l.isSelected {
				continue
			}
		}
		derives, sessions, err := l.readCountedParts(trace)
		if err := cmp.Or(err, l.ctx.Err()); err != nil {
			return err
		}
		counts := uncounted[trace]
		if derives.calls {
			*l.total += counts.calls
		}
		if derives.tools {
			*l.total += counts.tools
		}
		if sessions <= 1 {
			*l.total += counts.spans
		} else if !shared[trace] {
			shared[trace] = true
			if err := l.countSpansOf(trace); err != nil {
				return err
			}
		}
	}
	return nil
}

// readCountedParts returns which kinds of a trace's steps are listed as derived spans, and the number of the trace's
// sessions. It gets both from one scan, and must agree with derivedKindsOf.
func (r *Reader) readCountedParts(trace traceKey) (derives derivedKinds, sessions int, err error) {
	derives = derivedKinds{calls: true, tools: true}
	rows := derived.Range{Kind: kindTracePart, Prefix: trace[:], From: trace.part(partSessions), To: trace.part(partSpanKinds + 1)}
	err = scanRows(r.Rows, rows, func(key, _ []byte) (bool, error) {
		switch part(key[len(trace)]) {
		case partSessions:
			sessions++
		case partSpanKinds:
			// The key ends with "llm" or "tool", a kind of span that the trace has. Stored model spans replace all
			// derived spans. Stored tool spans replace only the derived spans of tool invocations.
			derives.calls = derives.calls && string(key[len(trace)+1:]) != "llm"
			derives.tools = false
		}
		return true, nil
	})
	return derives, sessions, err
}

// countSpansOf adds the matching spans of a trace to l.total. It tests each span, because some may be copies in another
// session. The scan that counts them also appends them to the page in l.found, so countSpansOf removes them again.
func (l *stepListing) countSpansOf(trace traceKey) error {
	listed := len(l.found)
	err := l.scan(kindTracePart, trace.part(partSpans), l.matches)
	l.found = l.found[:listed]
	return err
}

// countSessionKeys counts the different keys among the sessions that start in a span. A masked key counts once for each
// session, unless it is a token, because different keys may have the same mask.
func (r *Reader) countSessionKeys(ctx context.Context, started span, count *paging.Count) error {
	// A key holds the bitwise complements of the start and the position, so that the newest session sorts first.
	from := appendPlace([]byte(anySession), graph.Place{Time: started.to - 1, Position: math.MaxInt64})
	var sessions []graph.Position
	err := r.Rows.Scan(derived.Range{Kind: kindTerm, Prefix: []byte(anySession), From: from}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(anySession):]}
		place := graph.Place{Time: ^d.ordered(), Position: graph.Position(^d.ordered())}
		if d.err != nil || place.Time < started.from {
			return false, d.err
		}
		sessions = append(sessions, place.Position)
		r.Rows.Budget.ChargeRow() // its row in the index of names
		count.IsLowerBound = !r.Rows.Budget.Next()
		return !count.IsLowerBound, ctx.Err()
	})
	if err != nil {
		return err
	}
	slices.Sort(sessions)
	index, err := names.Open(r.state)
	if err != nil {
		return err
	}
	seen := map[[graph.LookupKeyBytes]byte]bool{}
	return index.EachSession(ctx, sessions, func(_ graph.Position, session *pb.Session) {
		key := session.Metadata[stored.SessionKeyMetadata]
		if mask.In(key) && !mask.IsToken(key) {
			key = session.Id
		}
		if key != "" {
			seen[[graph.LookupKeyBytes]byte(stored.PlainKey(key))] = true
			count.Total = len(seen)
		}
	})
}
