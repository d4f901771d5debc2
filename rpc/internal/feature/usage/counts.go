package usage

// This file counts steps and session keys, which no rollup has, without describing them.

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// maxUncountedTraces bounds the memory of the traces whose steps wait to be counted.
const maxUncountedTraces = 1 << 18

// stepCounts are the steps of one trace that meet the filters on their own fields.
type stepCounts struct{ spans, calls, tools int64 }

// takeTotal returns where the number of matches will be after find, or nil. It counts the time index itself, because find would
// read the rows of a trace for each step.
func (l *stepListing) takeTotal() (*int64, error) {
	total := l.total
	if total == nil || l.traces != nil {
		return total, nil
	}
	defer func() { l.total = nil }()
	toolType := stored.ObservationType("", "tool")
	uncounted := map[traceKey]stepCounts{}
	shared := map[traceKey]bool{}
	rows := derived.Range{Kind: kindStepTime, From: placeKey(l.from), To: placeKey(l.to)}
	err := l.Rows.Scan(rows, func(_, value []byte) (bool, error) {
		d := decoder{rest: value}
		t := d.traceStep()
		if err := cmp.Or(d.err, l.ctx.Err()); err != nil || !l.hasFields(&t) {
			return true, err
		}
		if ok, err := l.inScope(t.session); err != nil || !ok {
			return true, err
		}
		counts := uncounted[t.trace]
		switch {
		case t.isSpan:
			counts.spans++
		case t.observationType == toolType:
			counts.tools++
		default:
			counts.calls++
		}
		uncounted[t.trace] = counts
		if len(uncounted) < maxUncountedTraces {
			return true, nil
		}
		return true, l.countByTrace(uncounted, shared)
	})
	if err != nil {
		return nil, err
	}
	return total, l.countByTrace(uncounted, shared)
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

// readCountedParts is derivedKindsOf and the number of a trace's sessions, in one read.
func (r *Reader) readCountedParts(trace traceKey) (derives derivedKinds, sessions int, err error) {
	derives = derivedKinds{calls: true, tools: true}
	rows := derived.Range{Kind: kindTracePart, Prefix: trace[:], From: trace.part(partSessions), To: trace.part(partSpanKinds + 1)}
	err = scanRows(r.Rows, rows, func(key, _ []byte) (bool, error) {
		switch part(key[len(trace)]) {
		case partSessions:
			sessions++
		case partSpanKinds:
			derives.calls = derives.calls && string(key[len(trace)+1:]) != "llm"
			derives.tools = false
		}
		return true, nil
	})
	return derives, sessions, err
}

// countSpansOf tests each span of a trace, because some may be copies.
func (l *stepListing) countSpansOf(trace traceKey) error {
	listed := len(l.found)
	err := l.scan(kindTracePart, trace.part(partSpans), l.matches)
	l.found = l.found[:listed]
	return err
}

// countSessionKeys returns the number of different keys among the sessions that start in a span, or with an error the number so far.
// A key that others may mask alike counts once for each session. The index has only digests of metadata, so it reads the nodes.
func (r *Reader) countSessionKeys(ctx context.Context, started span) (int, error) {
	var sessions []graph.Position
	err := r.Rows.Scan(derived.Range{Kind: kindTerm, Prefix: []byte(anySession)}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(anySession):]}
		place := graph.Place{Time: ^d.ordered(), Position: graph.Position(^d.ordered())}
		if started.contains(place.Time) {
			sessions = append(sessions, place.Position)
		}
		return place.Time >= started.from, cmp.Or(d.err, ctx.Err())
	})
	if err != nil {
		return 0, err
	}
	slices.Sort(sessions)
	nodes := r.live.NodeReader()
	defer nodes.Close()
	seen := map[[graph.LookupKeyBytes]byte]bool{}
	for _, at := range sessions {
		n, err := stored.Decode(nodes.NodeAt(at))
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return len(seen), err
		}
		key := n.GetSession().GetMetadata()[stored.SessionKeyMetadata]
		if mask.In(key) && !mask.IsToken(key) {
			key = n.Id
		}
		if key != "" {
			seen[[graph.LookupKeyBytes]byte(stored.PlainKey(key))] = true
		}
	}
	return len(seen), nil
}
