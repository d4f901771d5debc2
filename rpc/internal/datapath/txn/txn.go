package txn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// A Txn is the planned writes of one request. Each plan commits only if what it read is unchanged.
type Txn struct {
	engine *Engine
	ctx    context.Context
	// keyed is the write of the final command if the caller gave an idempotency key.
	keyed *Write
	// Replayed is the result of an earlier request with the same idempotency key, or nil. Begin and Run set it.
	Replayed *fsm.Result
	// Totals, if set, adds up the plans.
	Totals *Totals
	// hooks is nil unless plugins are active.
	hooks *hooks
	// current is true once this node has applied all that was acknowledged before the request.
	current bool
	// unconfirmed is the term in which the leader has planned without a read index, until a quorum confirms that term.
	unconfirmed uint64
	// locked are the names of the latest Lock.
	locked []lockName
	// sawDeferred is true once the deferred writes of all members have been awaited.
	sawDeferred bool
	// staysLocal forbids a [Redirect].
	staysLocal bool
	// imports is set by BeginImport.
	imports bool
}

// Totals are the listed nodes and the edges that plans created, and the sessions that they depended on.
type Totals struct {
	Nodes, Edges int64
	Sessions     map[string]bool
}

// Begin starts a transaction. req is the request as it was received, or nil for work that ignores idempotency keys.
// If Replayed is set, the caller returns that result and plans nothing.
func (e *Engine) Begin(ctx context.Context, req proto.Message) (*Txn, error) {
	t := &Txn{engine: e, ctx: ctx}
	if req != nil && CallOf(ctx).IdempotencyKey != "" {
		t.keyed = e.NewWrite(ctx, req, 0)
		if err := t.lookupResult(); err != nil || t.Replayed != nil {
			return t, err
		}
	}
	if err := cmp.Or(e.AwaitBootstrap(ctx), e.awaitMinRevision(ctx)); err != nil {
		return nil, err
	}
	active, err := e.HasActivePlugins(ctx)
	if active {
		t.hooks = e.newHooks(ctx)
	}
	return t, err
}

// lookupResult sets Replayed if the request has taken effect, and returns its refusal if it was refused.
func (t *Txn) lookupResult() error {
	if t.keyed == nil {
		return nil
	}
	result, ok, err := t.keyed.LookupResult(t.ctx)
	if ok {
		t.Replayed = &result
		CallOf(t.ctx).committed.Store(true)
	}
	return err
}

// View calls read with a linearizable snapshot, whatever consistency the caller asked for: a plan that finds nothing new
// is acknowledged without a commit. Only the first view needs a read index, because a proposal returns after this node
// has applied it.
func (t *Txn) View(read func(*Snapshot) error) error {
	if err := t.catchUp(); err != nil {
		return err
	}
	return t.viewLocal(read)
}

// Peek is View for a read before the first plan that need not be linearizable. On the leader it costs no read index.
func (t *Txn) Peek(read func(*Snapshot) error) error {
	if !t.current && t.engine.Cluster != nil && t.engine.Cluster.UnconfirmedBarrier(t.ctx) != 0 {
		return t.viewLocal(read)
	}
	return t.View(read)
}

// EndKeyed lets further plans follow the final one. They carry no idempotency key, and stay on this node, because the
// leader would only replay the result.
func (t *Txn) EndKeyed() {
	if t.keyed != nil {
		t.keyed = nil
		t.staysLocal = true
	}
}

// catchUp waits for a read index, unless this node is known to be current.
func (t *Txn) catchUp() error {
	if t.current {
		return nil
	}
	err := t.engine.requestBarrier(t.ctx)
	t.current = err == nil
	return err
}

// AssumeCurrent saves the read index of a transaction that follows a read of the same request.
func (t *Txn) AssumeCurrent() { t.current = true }

func (t *Txn) viewLocal(read func(*Snapshot) error) error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	st, err := t.engine.OpenSnapshot(t.ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	st.Now = t.engine.Clock()
	return read(st)
}

// maxAttempts bounds how often a plan is made again. Of two conflicting plans one always commits.
const maxAttempts = 256

// Run makes a plan and commits it, again if a concurrent write has changed what it read. It returns the result of the
// last command. On a follower, a conflict may instead end the handler so that the leader runs it: see [Redirect].
func (t *Txn) Run(makePlan func(*Snapshot) (*Plan, error)) (fsm.Result, error) {
	for attempt := 1; ; attempt++ {
		result, err := t.attempt(makePlan)
		if _, failed := errors.AsType[*LogError](err); !failed && !errors.Is(err, errAwaitDeferred) {
			err = cmp.Or(t.confirm(), err)
		}
		t.unconfirmed = 0
		switch {
		case errors.Is(err, errAwaitDeferred):
			if err := t.awaitDeferred(); err != nil {
				return fsm.Result{}, err
			}
		case !HasReason(err, graph.ReasonPlanStale) || attempt >= maxAttempts:
			return result, err
		case t.redirectAfterConflict():
			return fsm.Result{}, errRedirected
		}
	}
}

// attempt makes one plan and commits it.
func (t *Txn) attempt(makePlan func(*Snapshot) (*Plan, error)) (fsm.Result, error) {
	if !t.current && t.engine.Cluster != nil {
		t.unconfirmed = t.unconfirmedBarrier()
	}
	view := t.View
	if t.unconfirmed != 0 {
		view = t.viewLocal
	}
	var plan *Plan
	err := view(func(st *Snapshot) (err error) {
		plan, err = makePlan(st)
		return err
	})
	if err != nil {
		// An earlier attempt of this request may have committed meanwhile, and be the cause.
		if failed := t.lookupResult(); failed != nil || t.Replayed == nil {
			return fsm.Result{}, cmp.Or(failed, err)
		}
		return *t.Replayed, nil
	}
	if t.Totals != nil {
		for _, s := range plan.Sessions {
			t.Totals.Sessions[s.ID] = true
		}
	}
	if t.commitLater(plan) {
		return fsm.Result{}, nil
	}
	return t.commit(plan)
}

// IsSaturated reports whether this node has more batches than it can run.
func (t *Txn) IsSaturated() bool { return CallOf(t.ctx).Ticket.IsSaturated() }

// HasReason reports whether an error is a refusal with one of the reasons.
func HasReason(err error, reasons ...string) bool {
	var refusal *graph.Error
	return errors.As(err, &refusal) && slices.Contains(reasons, refusal.Reason)
}
