package erasure

// This file is the first step of an erasure: it deletes the records, and waits for the vault without delaying other erasures.

import (
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// A resolver is a [Graph] that completes an erasure before anything is deleted. Resolve returns the next state of the
// erasure, or nil if it has nothing to add.
type resolver interface {
	Resolve(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
}

// A partEraser is a [Graph] that erases single calls and spans, which it finds through the sessions of an erasure.
// EraseParts returns the next state of the erasure.
type partEraser interface {
	EraseParts(context.Context, *logpb.Erasure) (*logpb.Erasure, error)
}

// A draftCorrector is a [Graph] that may have to keep a record which the draft lists as erased. CorrectDraft updates the
// draft in place, after the last deletion.
type draftCorrector interface {
	CorrectDraft(context.Context, *logpb.Erasure) error
}

// A vaultWaiter is a resolver that can delete part of an erasure while the vault is unavailable.
type vaultWaiter interface {
	resolver
	// AwaitsArchives reports whether Resolve has to be repeated once ProbeArchives succeeds.
	AwaitsArchives(*logpb.Erasure) bool
	ProbeArchives(context.Context, *logpb.Erasure) error
	// DeleteLive deletes what needs no vault, and reports whether nothing of that is left.
	DeleteLive(context.Context, *logpb.Erasure) (bool, error)
}

var errSlowVault = errors.New("the vault has not returned an archive yet")

// delete deletes the sessions and everything that refers to them.
func (w *Worker) delete(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	waiter, canWait := w.Graph.(vaultWaiter)
	awaitsArchives := canWait && waiter.AwaitsArchives(e)
	if r, ok := w.Graph.(resolver); ok && !awaitsArchives {
		if next, err := r.Resolve(ctx, e); next != nil || err != nil {
			return next, err
		}
	}
	if w.Depot != nil && !e.Ordered {
		return w.storeRequest(ctx, e, awaitsArchives)
	}
	if p, ok := w.Graph.(partEraser); ok && DraftOf(e).HasParts {
		return p.EraseParts(ctx, e)
	}
	if canWait && !w.liveDeleted[e.Name] {
		all, err := waiter.DeleteLive(ctx, e)
		if err != nil {
			return nil, err
		}
		w.liveDeleted[e.Name] = all
	}
	if awaitsArchives {
		if err := w.callVault(ctx, e, errSlowVault, waiter.ProbeArchives); err != nil {
			return nil, err
		}
		delete(w.liveDeleted, e.Name)
		return waiter.Resolve(ctx, e)
	}
	if err := w.callVault(ctx, e, errWaits, w.deleteSessions); err != nil {
		return nil, err
	}
	delete(w.liveDeleted, e.Name)
	if err := w.Graph.EraseTraces(ctx, e); err != nil {
		return nil, err
	}
	next := proto.CloneOf(e)
	next.Step = purging
	next.Index = w.Graph.Now().Index
	next.Problem = ""
	if c, ok := w.Graph.(draftCorrector); ok {
		return next, c.CorrectDraft(ctx, next)
	}
	return next, nil
}

// storeRequest stores the provisional receipt in the backup repository, so that a restore repeats an unfinished erasure.
func (w *Worker) storeRequest(ctx context.Context, e *logpb.Erasure, awaitsArchives bool) (*logpb.Erasure, error) {
	now := w.Graph.Now()
	r := receiptOf(e, now)
	r.DigestsIncomplete = r.DigestsIncomplete || awaitsArchives
	text, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	signed := &logpb.Erasure{Receipt: text, Signature: ed25519.Sign(receipt.Key(now.Secret), text)}
	next := proto.CloneOf(e)
	next.Ordered = true
	return next, w.Depot.PutReceipt(ctx, fileName(e, now), Sealed(signed, now.Secret))
}

// deleteSessions deletes the sessions with their archives. It returns errWaits until all are gone.
func (w *Worker) deleteSessions(ctx context.Context, e *logpb.Erasure) error {
	var problem error
	for _, s := range e.Sessions {
		if err := w.Graph.Delete(ctx, e, s); err != nil && problem == nil {
			problem = fmt.Errorf("session %s: %w", s.Id, err)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	if problem != nil {
		return problem
	}
	gone, err := w.Graph.Gone(ctx, e)
	if err != nil {
		return err
	}
	return waits(!gone)
}

// How long a pass waits for a call of the vault: normally, and while another call is overdue.
const (
	callWait      = 2 * time.Second
	shortCallWait = 100 * time.Millisecond
)

// A callKey identifies a call by its erasure and by the error that stands for its result until it returns.
type callKey struct {
	erasure string
	pending error
}

// A vaultCall is work that may hang. err is valid once done is closed.
type vaultCall struct {
	done chan struct{}
	err  error
}

func (c *vaultCall) returned() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

// callVault returns the result of do. If that takes long, do continues in the background, and a later pass gets its result.
// Until then callVault returns the erasure's last problem, or else pending.
func (w *Worker) callVault(ctx context.Context, e *logpb.Erasure, pending error, do func(context.Context, *logpb.Erasure) error) error {
	key := callKey{e.Name, pending}
	call := w.calls[key]
	if call == nil {
		wait := callWait
		for _, other := range w.calls {
			if !other.returned() {
				wait = shortCallWait
			}
		}
		call = &vaultCall{done: make(chan struct{})}
		w.calls[key] = call
		go func(e *logpb.Erasure) {
			defer close(call.done)
			call.err = do(ctx, e)
		}(proto.CloneOf(e))
		select {
		case <-call.done:
		case <-time.After(wait):
		}
	}
	switch {
	case call.returned():
		delete(w.calls, key)
		return call.err
	case e.Problem != "":
		return errors.New(e.Problem)
	}
	return pending
}

func (w *Worker) awaitCalls() {
	for _, call := range w.calls {
		<-call.done
	}
}
