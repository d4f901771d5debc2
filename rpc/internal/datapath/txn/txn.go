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
}

// Totals are the listed nodes and the edges that plans created, and the sessions that they depended on.
type Totals struct {
	Nodes, Edges int64
	Sessions     map[string]bool
}

// Begin starts a transaction. action names it in the error below feature level 2. req is the request as it was received,
// or nil for work that ignores idempotency keys. If Replayed is set, the caller returns that result and plans nothing.
func (e *Engine) Begin(ctx context.Context, action string, req proto.Message) (*Txn, error) {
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
	if err := e.RequireLevel2(ctx, action); err != nil {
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
// is acknowledged without a commit. Only the first needs a read index, because a proposal returns after its apply.
func (t *Txn) View(read func(*Snapshot) error) error {
	if !t.current {
		if err := t.engine.Barrier(t.ctx); err != nil {
			return err
		}
		t.current = true
	}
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
// last command.
func (t *Txn) Run(makePlan func(*Snapshot) (*Plan, error)) (fsm.Result, error) {
	for attempt := 1; ; attempt++ {
		var plan *Plan
		err := t.View(func(st *Snapshot) (err error) {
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
		result, err := t.commit(plan)
		if !HasReason(err, graph.ReasonPlanStale) || attempt == maxAttempts {
			return result, err
		}
	}
}

// HasReason reports whether an error is a refusal with one of the reasons.
func HasReason(err error, reasons ...string) bool {
	var refusal *graph.Error
	return errors.As(err, &refusal) && slices.Contains(reasons, refusal.Reason)
}

// RequireLevel is [Engine.RequireLevel].
func (t *Txn) RequireLevel(level uint32, action string) error {
	return t.engine.RequireLevel(t.ctx, level, action)
}
