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

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

var errSlowVault = errors.New("the vault has not returned an archive yet")

// delete deletes the sessions and everything that refers to them.
func (w *Worker) delete(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	phase := DraftOf(e).Phase()
	if e.WholeTenant { // it has nothing to search or to resolve
		phase = Deleting
	}
	switch {
	case phase == Searching:
		return w.search(ctx, e)
	case phase == Resolving:
		return w.Graph.Resolve(ctx, e)
	case w.Depot != nil && !e.Ordered:
		return w.storeRequest(ctx, e)
	case phase == ErasingParts:
		return w.Graph.EraseParts(ctx, e)
	}
	if !w.liveDeleted[e.Name] {
		all, err := w.Graph.DeleteLive(ctx, e)
		if err != nil {
			return nil, err
		}
		w.liveDeleted[e.Name] = all
	}
	if phase == AwaitingArchives {
		return w.resume(ctx, e)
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
	return next, w.Graph.CorrectDraft(ctx, next)
}

// resume resolves an erasure once the vault returns the archives that it waits for.
func (w *Worker) resume(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	if w.searches[e.Name] == nil {
		if err := w.callVault(ctx, e, errSlowVault, w.Graph.ProbeArchives); err != nil {
			return nil, err
		}
	}
	if DraftOf(e).NeedsSearch() {
		return w.search(ctx, e)
	}
	delete(w.liveDeleted, e.Name)
	return w.Graph.Resolve(ctx, e)
}

// storeRequest stores the provisional receipt in the backup repository, so that a restore repeats an unfinished erasure.
func (w *Worker) storeRequest(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	now := w.Graph.Now()
	r := receiptOf(e, now)
	r.DigestsIncomplete = r.DigestsIncomplete || DraftOf(e).AwaitsArchives()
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
			call.err = panics.Catch(func() error { return do(ctx, e) })
			panics.Log(w.Logger, call.err)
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
	for _, s := range w.searches {
		<-s.done
	}
}
