package txn

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry/tracing"
)

// A Snapshot is what a call reads: one state of the store, restricted to the call's tenant. Long scans of its graph stop
// when the call ends. The caller must close it.
type Snapshot struct {
	*store.Snapshot
	Graph    *store.View
	Tenant   graph.Tenant
	Revision graph.Revision
	// Now is this node's time. It is set only in the snapshot of a [Txn].
	Now time.Time
	// borrowed is true if the state belongs to [ShareRead].
	borrowed bool
}

// Close releases the state, unless other calls of the request share it.
func (st *Snapshot) Close() {
	if !st.borrowed {
		st.Snapshot.Close()
	}
}

// NewSnapshot restricts a state to a tenant.
func NewSnapshot(ctx context.Context, snap *store.Snapshot, t graph.Tenant) *Snapshot {
	st := &Snapshot{Snapshot: snap, Graph: snap.View(t), Tenant: t, Revision: fsm.Revision(snap.System())}
	st.Graph.Watch(ctx.Err)
	return st
}

// Policies returns the retention policies of the call's tenant. It hides the store's method, which returns those of
// `default`.
func (st *Snapshot) Policies() ([]*logpb.RetentionPolicy, error) { return st.TenantPolicies(st.Tenant) }

// Digester returns the digester of the call's tenant.
func (st *Snapshot) Digester() subject.Digester {
	return subject.Digester{Key: st.System().Key, Tenant: st.Tenant}
}

// NewLookup returns what compares metadata with the filters of a call.
func (st *Snapshot) NewLookup() *subject.Lookup { return &subject.Lookup{Digester: st.Digester()} }

// Subject returns the matcher of a metadata entry.
func (st *Snapshot) Subject(key, value string) (*subject.Matcher, error) {
	plugins, err := st.Plugins()
	return subject.NewMatcher(st.Graph, st.Digester(), plugins, key, value), err
}

// BeginRead is the read path: it waits for the consistency that the call asks for, then opens a snapshot.
func (e *Engine) BeginRead(ctx context.Context) (*Snapshot, error) {
	if err := e.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	return e.OpenSnapshot(ctx)
}

// OpenSnapshot opens the current state of this node and makes its revision that of the reply.
func (e *Engine) OpenSnapshot(ctx context.Context) (*Snapshot, error) {
	if shared := sharedReadOf(ctx); shared != nil {
		return shared.borrow(ctx, e)
	}
	snap := e.Machine.Store().Snapshot()
	st, err := e.bind(ctx, snap)
	if err != nil {
		snap.Close()
	}
	return st, err
}

// bind restricts a state to the tenant of a call, and makes its revision the revision of the reply.
func (e *Engine) bind(ctx context.Context, snap *store.Snapshot) (*Snapshot, error) {
	c := CallOf(ctx)
	if err := cmp.Or(snap.Err(), e.recheckTenant(c)); err != nil {
		return nil, err
	}
	st := NewSnapshot(ctx, snap, c.Tenant)
	c.SetRevision(st.Revision)
	return st, nil
}

// AwaitConsistency waits until the state of this node satisfies the call's consistency level and minimum revision. A
// linearizable read waits for a read index, a bounded read may use an earlier one, and a local read needs none.
func (e *Engine) AwaitConsistency(ctx context.Context) error {
	shared := sharedReadOf(ctx)
	if shared != nil && shared.consistent {
		return nil
	}
	err := e.awaitConsistency(ctx)
	if shared != nil {
		shared.consistent = err == nil
	}
	return err
}

func (e *Engine) awaitConsistency(ctx context.Context) error {
	c := CallOf(ctx)
	if err := e.AwaitBootstrap(ctx); err != nil {
		return err
	}
	if c.Consistency != Local {
		ctx, end := tracing.Span(ctx, "read index")
		var err error
		if c.Consistency == Linearizable {
			err = e.requestBarrier(ctx)
		} else {
			err = e.RetryUntilLeader(ctx, func(ctx context.Context) error { return e.Log.Barrier(ctx, c.Staleness) })
		}
		end(err)
		if err != nil {
			return err
		}
	}
	return e.awaitMinRevision(ctx)
}

// awaitMinRevision waits until this node has applied the revision that the caller has already seen.
func (e *Engine) awaitMinRevision(ctx context.Context) error {
	r := CallOf(ctx).MinRevision
	if r == 0 || seeded.IgnoreMinRevision {
		return nil
	}
	// The revision may never come, and shutdown waits for the call.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(e.Stop, func() { time.AfterFunc(HandlerGrace, func() { cancel(ErrStopping) }) })()
	err := e.RetryUntilLeader(ctx, func(ctx context.Context) error {
		err := e.Machine.WaitRevision(ctx, r)
		if err != nil && ctx.Err() != nil {
			return &LogError{Kind: Interrupted, NotProposed: true, Err: err}
		}
		return err
	})
	if err != nil && errors.Is(context.Cause(ctx), ErrStopping) {
		return ErrStopping
	}
	return err
}

// OpenCurrentSnapshot returns a snapshot with all recent writes, whatever consistency level the caller asked for.
func (e *Engine) OpenCurrentSnapshot(ctx context.Context) (*Snapshot, error) {
	if err := e.Barrier(ctx); err != nil {
		return nil, err
	}
	return e.OpenSnapshot(ctx)
}

// HasNode reports whether a node with the same id and type is stored.
func (st *Snapshot) HasNode(n *pb.Node) (bool, error) {
	rec, ok, err := st.Graph.NodeByID(n.Id)
	if err != nil || !ok {
		return false, err
	}
	stored, err := rec.Node()
	return stored.GetType() == n.Type, err
}

// derivedWait is how long a call waits for derived data to catch up before it reports the progress instead.
const derivedWait = 10 * time.Second

// BeginDerivedRead is BeginRead for a call that also reads the rows of a consumer. The caller closes only the Reader.
func (e *Engine) BeginDerivedRead(ctx context.Context, consumer string) (*Snapshot, *derived.Reader, error) {
	if err := e.AwaitConsistency(ctx); err != nil {
		return nil, nil, err
	}
	return e.OpenDerived(ctx, consumer)
}

// OpenDerived is BeginDerivedRead for a call that has already waited for its consistency.
func (e *Engine) OpenDerived(ctx context.Context, consumer string) (*Snapshot, *derived.Reader, error) {
	if shared := sharedReadOf(ctx); shared != nil && shared.consumer == consumer {
		st, err := shared.borrow(ctx, e)
		return st, shared.rows, err
	}
	rows, err := e.awaitDerived(ctx, consumer)
	if err != nil {
		return nil, nil, err
	}
	return e.bindReader(ctx, rows)
}

// OpenScoped is OpenDerived for a call that needs only the nodes of a scope to be indexed. It waits for the indexer only if
// the scope is nil, or if [derived.Indexer.ReadScoped] cannot serve it.
func (e *Engine) OpenScoped(ctx context.Context, consumer string, scope derived.Scope) (*Snapshot, *derived.Reader, error) {
	if scope == nil || sharedReadOf(ctx) != nil {
		return e.OpenDerived(ctx, consumer)
	}
	rows, err := e.Indexer.ReadScoped(TenantOf(ctx), scope)
	if errors.Is(err, derived.ErrMustWait) {
		return e.OpenDerived(ctx, consumer)
	}
	if err != nil {
		return nil, nil, err
	}
	return e.bindReader(ctx, rows)
}

// bindReader closes the rows if it fails.
func (e *Engine) bindReader(ctx context.Context, rows *derived.Reader) (*Snapshot, *derived.Reader, error) {
	st, err := e.bind(ctx, rows.Snapshot)
	if err != nil {
		rows.Close()
		return nil, nil, err
	}
	return st, rows, nil
}

func (e *Engine) awaitDerived(ctx context.Context, consumer string) (*derived.Reader, error) {
	defer admission.Yield(ctx)()
	wait, cancel := context.WithTimeout(ctx, derivedWait)
	defer cancel()
	defer context.AfterFunc(e.Stop, cancel)()
	if CallOf(ctx).Failover {
		return e.Indexer.ReadUnlessBuilding(wait, consumer, TenantOf(ctx))
	}
	return e.Indexer.Read(wait, consumer, TenantOf(ctx))
}

// recheckTenant refuses a read whose tenant was suspended or deleted while the call waited for its read index.
func (e *Engine) recheckTenant(c *Call) error {
	if c.Tenant == graph.DefaultTenant || c.Method == "" { // background work also serves such tenants
		return nil
	}
	all, err := e.Tenants.Get()
	if err != nil {
		return err
	}
	if t := all.ByID(c.Tenant); t != nil {
		return c.Caller().Refusal(t.Row)
	}
	return c.Caller().Refusal(nil)
}
