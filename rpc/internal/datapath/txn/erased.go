package txn

// This file remembers for 24 hours what was erased, so that a report that is still in an exporter's queue does not bring
// it back. Each mark is an idempotency record, as for the keys of erased sessions (fsm/erased_keys.go).

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// markWriters is how many marks are proposed at once. The log commits them together.
const markWriters = 64

// MarkErased remembers that the keys of a tenant are erased as of now. A key that has a mark keeps its time.
func (e *Engine) MarkErased(ctx context.Context, t graph.Tenant, keys [][]byte) error {
	sys := e.Machine.Store().System()
	problems := make([]error, markWriters)
	var writers panics.Group
	for w := range min(markWriters, len(keys)) {
		writers.Go(func() {
			for i := w; i < len(keys) && problems[w] == nil; i += markWriters {
				id := fsm.ErasedKeyID(&sys, keys[i])
				problems[w] = e.mark(ctx, t, id[:])
			}
		})
	}
	writers.Wait()
	return cmp.Or(problems...)
}

func (e *Engine) mark(ctx context.Context, t graph.Tenant, id []byte) error {
	w := &Write{engine: e, tenant: t, id: id, keyed: true, longLived: true}
	c := &logpb.Command{Operation: &logpb.Command_RefuseMissing{RefuseMissing: &logpb.RefuseMissing{Message: "erased"}}}
	_, err := w.ProposeVerbatim(ctx, c)
	if errors.Is(err, graph.NotFound) || HasReason(err, graph.ReasonKeyReused) { // the refusal is the mark
		return nil
	}
	return err
}

// BeginImport declares that the transaction stores the records of a file.
func (t *Txn) BeginImport() { t.imports = true }

// RefusesRemoved reports whether the lasting marks of erasures and deletions apply to the transaction.
func (t *Txn) RefusesRemoved() bool {
	return t.imports && !t.IncludesErased() || CallOf(t.ctx).RefuseErased
}

// RefusesDeleted reports whether the marks of deleted sessions apply to the calls and spans of the transaction.
func (t *Txn) RefusesDeleted() bool { return t.RefusesRemoved() && CallOf(t.ctx).Follows }

// IncludesErased reports whether the transaction is an import to which no mark applies.
func (t *Txn) IncludesErased() bool { return t.imports && CallOf(t.ctx).IncludeErased }

// MayBeErased reports whether the cluster has ever had an erasure. Otherwise [Snapshot.ErasedAt] finds nothing.
func (t *Txn) MayBeErased() (bool, error) {
	return t.engine.erasureHistory.exists(t.engine.Machine.Store())
}

// ErasedAt returns when a key was erased, or the zero time if it was not in the last 24 hours.
func (st *Snapshot) ErasedAt(key []byte) (time.Time, error) {
	at, err := fsm.KeyErasedAt(st.Snapshot, st.Tenant, key, st.Now.UnixNano())
	if at == 0 {
		return time.Time{}, err
	}
	return time.Unix(0, at), err
}

// WatchErasure makes the plan stale if an erasure marks a key in the meantime. It does nothing below feature level 9.
func (d *Draft) WatchErasure(key []byte) {
	if d.Snap.System().FeatureLevel < Level9 || d.unerased[string(key)] {
		return
	}
	if isMarked, err := d.isMarked(key); d.OK(err) && !isMarked {
		d.unerased[string(key)] = true
	}
}

// isMarked reports whether apply would find a mark of a key.
func (d *Draft) isMarked(key []byte) (bool, error) {
	if possible, err := d.Txn.MayBeErased(); err != nil || !possible {
		return false, err
	}
	// A mark expires in apply by the time of the log, so this node's clock must not count.
	at, err := fsm.KeyErasedAt(d.Snap.Snapshot, d.Snap.Tenant, key, 0)
	return at != 0, err
}

// EraseSession erases a session that turned out to belong to an earlier erasure.
func (t *Txn) EraseSession(id string) error { return t.engine.EraseLate(t.ctx, id) }

// EraseTasks erases the calls of results whose dataset items were erased while they ran.
func (t *Txn) EraseTasks(results []*pb.DatasetRunItem) error {
	return t.engine.EraseTasks(t.ctx, results)
}
