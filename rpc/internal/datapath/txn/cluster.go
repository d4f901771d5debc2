package txn

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// Cluster is what a [Log] of several nodes offers to save round trips. The methods are those of cluster.Node.
type Cluster interface {
	// UnconfirmedBarrier returns the term in which this node believes that it leads, or 0, after applying what it knows
	// to be committed.
	UnconfirmedBarrier(context.Context) (term uint64)
	// ProposeInTerm is Propose, but fails with NoLeader unless this node leads in the term.
	ProposeInTerm(ctx context.Context, term uint64, command []byte) (fsm.Result, error)
	// AwaitDeferred calls [Engine.AwaitDeferred] on the other members.
	AwaitDeferred(context.Context)
	// LeaderDistance returns the round-trip time to the leader, and whether that is another node.
	LeaderDistance() (distance time.Duration, remote bool)
	// ExecuteOnLeader runs a request on the leader, and waits until this node has applied its writes.
	ExecuteOnLeader(context.Context, *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error)
	// ServeRequests passes the requests of other members to a handler until the context ends.
	ServeRequests(context.Context, PeerHandler)
}

// A PeerHandler is the receiving end of ExecuteOnLeader and AwaitDeferred.
type PeerHandler interface {
	Execute(context.Context, *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error)
	AwaitDeferred(context.Context) error
}

var errDeposed = &graph.Error{Kind: graph.Stale, Reason: graph.ReasonPlanStale, Message: "the leader has changed"}

// propose makes one attempt to commit a command.
func (w *Write) propose(ctx context.Context, encoded []byte) (fsm.Result, error) {
	e := w.engine
	if w.term == 0 {
		return e.Log.Propose(ctx, encoded)
	}
	result, err := e.Cluster.ProposeInTerm(ctx, w.term, encoded)
	failure, ok := errors.AsType[*LogError](err)
	if !ok || failure.Kind != NoLeader {
		return result, err
	}
	// After a read index from a later term, the command has been applied or never will be.
	if e.Cluster.UnconfirmedBarrier(ctx) == w.term || e.Log.Barrier(ctx, 0) != nil {
		return result, err
	}
	result, applied, err := e.Machine.Recall(w.tenant, w.id, w.fingerprint, e.Clock().UnixNano())
	if err != nil || applied {
		return result, err
	}
	return result, errDeposed
}

func (t *Txn) unconfirmedBarrier() (term uint64) {
	defer admission.Yield(t.ctx)()
	return t.engine.Cluster.UnconfirmedBarrier(t.ctx)
}

// confirm makes sure that an unconfirmed snapshot was current, when no commit has shown that. It returns errDeposed if
// the snapshot may have been stale.
func (t *Txn) confirm() error {
	term := t.unconfirmed
	if term == 0 {
		return nil
	}
	t.unconfirmed = 0
	if err := t.catchUp(); err != nil {
		return err
	}
	if t.unconfirmedBarrier() != term {
		return errDeposed
	}
	return nil
}
