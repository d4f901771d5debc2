package usage

// This file reads single contributions by time, by rank and by session.

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

var allClasses = []class{callClass, toolClass, scoreClass, otherFailureClass}

// A visitor receives entries until it returns false. An entry is valid during the call.
type visitor func(*entry) (more bool, err error)

// decodeEntry reads a row of kindTime, kindScoreTime, kindContribution or kindScore.
func (r *Reader) decodeEntry(e *entry, kind byte, key, value []byte) error {
	d := decoder{rest: key}
	if kind == kindTime || kind == kindScoreTime {
		d.rest, value = value, value[min(8, len(value)):]
	}
	e.session, e.node = graph.Position(d.ordered()), lastPosition(key)
	if d.err != nil {
		return d.err
	}
	return e.decode(value, &r.cells)
}

// getEntry reads and decodes a row of a kind that decodeEntry accepts. The row must exist.
func (r *Reader) getEntry(e *entry, kind byte, key []byte) error {
	value, err := r.Rows.Get(kind, key)
	if err != nil {
		return err
	}
	return r.decodeEntry(e, kind, key, value)
}

func (r *Reader) scanEntries(ctx context.Context, rows derived.Range, visit visitor) error {
	var e entry
	return r.Rows.Scan(rows, func(key, value []byte) (bool, error) {
		if err := cmp.Or(r.decodeEntry(&e, rows.Kind, key, value), ctx.Err()); err != nil {
			return false, err
		}
		return visit(&e)
	})
}

// eachByTime visits the entries in a span, class by class and latest first. If the visitor returns false, the rest of
// the class is skipped.
func (r *Reader) eachByTime(ctx context.Context, classes []class, s span, visit visitor) error {
	for _, c := range classes {
		rows := derived.Range{Kind: kindTime, From: timeKey(c, s.from), To: timeKey(c, s.to), Reverse: true}
		if err := r.scanEntries(ctx, rows, visit); err != nil {
			return err
		}
	}
	return nil
}

// eachRanked visits the calls of the days that a span touches, highest first within each day. The Time of a rank is the
// ranked value. If the visitor returns false, the rest of the day is skipped.
func (r *Reader) eachRanked(ctx context.Context, ranking string, s span, fn func(rank graph.Place, time int64) (bool, error)) error {
	rows := derived.Range{Kind: kindRank, From: rankKey(ranking, bucketOf(s.from, day)), Reverse: true}
	dayBucket, prefixBytes := bucketOf(s.to-1, day)+1, len(appendText(nil, ranking))
	for skipped := true; skipped; {
		rows.To, skipped = rankKey(ranking, dayBucket), false
		err := r.Rows.Scan(rows, func(key, value []byte) (bool, error) {
			k, v := decoder{rest: key[prefixBytes:]}, decoder{rest: value}
			dayBucket = k.ordered()
			more, err := fn(graph.Place{Time: k.ordered(), Position: lastPosition(key)}, v.ordered())
			skipped = !more
			return more, cmp.Or(k.err, v.err, err, ctx.Err())
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// eachInSession visits the entries of a session in a span. It finds responses and tool invocations through the graph's
// time index, and the others through kindSpanTime.
func (r *Reader) eachInSession(ctx context.Context, session graph.Position, s span, visit visitor) error {
	e := entry{session: session}
	read := func(node graph.Position) (more bool, err error) {
		value, err := r.Rows.Get(kindContribution, nodeKey(session, node))
		if err := cmp.Or(err, ctx.Err()); err != nil || value == nil {
			return true, err
		}
		// An update that the rows do not have yet may have moved it out of the span.
		if err := e.decode(value, &r.cells); err != nil || !s.contains(e.time) {
			return true, err
		}
		e.node = node
		return visit(&e)
	}
	for _, typ := range []pb.NodeType{responseType, toolType} {
		walk := graph.Walk{Session: session, Type: typ, After: &s.from, Before: new(s.to - 1), OldestFirst: true}
		for found, err := range r.View.Walk(walk) {
			if err != nil {
				return err
			}
			if more, err := read(found.Position); err != nil || !more {
				return err
			}
		}
	}
	rows := derived.Range{Kind: kindSpanTime, From: spanTimeKey(session, s.from), To: spanTimeKey(session, s.to)}
	return r.Rows.Scan(rows, func(key, _ []byte) (bool, error) { return read(lastPosition(key)) })
}

// hasCell reports whether any contribution of the tenant meets a test of its kind, score or application. It reads daily rollups.
func (r *Reader) hasCell(ctx context.Context, test func(*cell) bool) (found bool, err error) {
	prefix := appendRollup(nil, withoutAgentsAndTemplates, "")
	tested := map[string]bool{}
	err = r.Rows.Scan(derived.Range{Kind: kindDay, Prefix: prefix}, func(key, _ []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		d.ordered() // the day
		if tested[string(d.rest)] {
			return true, d.err
		}
		if len(tested) < maxCachedCells {
			tested[string(d.rest)] = true
		}
		found = test(new(d.cell()))
		return !found, cmp.Or(d.err, ctx.Err())
	})
	return found, err
}
