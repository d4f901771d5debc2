package usage

// This file finds the calls that have a value under any key of their metadata, and those of experiments, for the near
// misses of an erasure.

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxLagBytes bounds the recent writes that CallsWithValue indexes in memory.
const maxLagBytes = 16 << 20

// CallsWithValue yields the responses that have a value in their metadata, and possibly others. It does not wait for
// the index. If the index is not ready, it yields all responses that are not archived.
func (u *Service) CallsWithValue(ctx context.Context, st *txn.Snapshot, value string) iter.Seq2[stored.Node, error] {
	return u.indexedCalls(st, func(r *Reader, visit func(graph.Position) bool) error { return r.eachWithValue(ctx, value, visit) })
}

// ExperimentCalls is CallsWithValue for the responses in the environment of experiments.
func (u *Service) ExperimentCalls(ctx context.Context, st *txn.Snapshot) iter.Seq2[stored.Node, error] {
	return u.indexedCalls(st, func(r *Reader, visit func(graph.Position) bool) error {
		return r.eachByTime(ctx, []class{callClass}, allTime, func(e *entry) (bool, error) {
			return !stored.IsExperiment(e.environment) || visit(e.node), nil
		})
	})
}

func (u *Service) indexedCalls(st *txn.Snapshot, each func(*Reader, func(graph.Position) bool) error) iter.Seq2[stored.Node, error] {
	rows, err := Consumer(u.MetadataKeys).RowsAt(st.Snapshot, st.Tenant, maxLagBytes)
	if rows == nil && err == nil {
		return stored.Walk(st.Graph, graph.Walk{Type: stored.ResponseType})
	}
	return stored.At(recorded.WithRemnants(st.Graph), func(yield func(graph.Position, error) bool) {
		if err == nil {
			err = each(&Reader{Rows: rows}, func(at graph.Position) bool { return yield(at, nil) })
		}
		if err != nil {
			yield(0, err)
		}
	})
}

func (r *Reader) eachWithValue(ctx context.Context, value string, visit func(graph.Position) bool) error {
	if len(value) > maxIndexedValueBytes {
		value = "" // as in indexedMetadata
	}
	days, err := r.daysWithValue(ctx, value)
	for more := true; more && err == nil && len(days) > 0; days = days[1:] {
		whole := span{bucketStart(days[0], day), bucketStart(days[0]+1, day)}
		err = r.eachByTime(ctx, []class{callClass}, whole, func(e *entry) (bool, error) {
			for key, indexed := range e.metadata.all() {
				if len(key) == 0 || string(indexed) == value {
					more = visit(e.node)
					break
				}
			}
			return more, nil
		})
	}
	return err
}

// daysWithValue returns the days on which a call may have a value. It takes two seeks for each key and day.
func (r *Reader) daysWithValue(ctx context.Context, value string) ([]int64, error) {
	days := map[int64]bool{}
	for next := []byte{}; ; {
		first, err := r.firstKey(derived.Range{Kind: kindCallDay, From: next})
		if first == nil || err != nil {
			return slices.Sorted(maps.Keys(days)), err
		}
		d := decoder{rest: first}
		key := d.text()
		dayBucket := d.ordered()
		match, err := r.firstKey(derived.Range{Kind: kindCallDay, Prefix: appendText(appendCallDay(nil, key, dayBucket), value)})
		if err := cmp.Or(d.err, err, ctx.Err()); err != nil {
			return nil, err
		}
		mayBeUnindexed := len(d.rest) == 0 && (key == "" || value == "")
		if match != nil || mayBeUnindexed {
			days[dayBucket] = true
		}
		next = appendCallDay(nil, key, dayBucket+1)
	}
}

// firstKey returns the first key in a range, or nil if the range is empty.
func (r *Reader) firstKey(rows derived.Range) (first []byte, err error) {
	err = r.Rows.Scan(rows, func(key, _ []byte) (bool, error) {
		first = slices.Clone(key)
		return false, nil
	})
	return first, err
}
