// Package nodeapi connects a [cluster.Node] to the gRPC service of package rpc.
//
// [NewLog] is the [rpc.Log] through which the service proposes writes and waits for linearizable reads. [Admin] is the
// [rpc.Cluster] behind ClusterService. Both translate the errors of package cluster into those of package rpc. The
// server and the simulation in jepsen/sim share this code. It knows nothing of flags, listeners or the graph's rules,
// and is not meant for programs outside this repository.
package nodeapi

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// NewLog returns the replicated log of node as the service uses it.
func NewLog(node *cluster.Node) rpc.Log { return &logAdapter{node: node} }

// logAdapter implements rpc.Log. Each method calls the node's method of the same name and translates its error.
type logAdapter struct{ node *cluster.Node }

func (l *logAdapter) Propose(ctx context.Context, command []byte) (fsm.Result, error) {
	result, err := l.node.Propose(ctx, command)
	return result, LogError(err)
}

func (l *logAdapter) Barrier(ctx context.Context, staleness time.Duration) error {
	return LogError(l.node.Barrier(ctx, staleness))
}

func (l *logAdapter) Ready() error { return LogError(l.node.Ready()) }

func (l *logAdapter) CaughtUp() bool { return l.node.CaughtUp() }

func (l *logAdapter) UnconfirmedBarrier(ctx context.Context) uint64 {
	return l.node.UnconfirmedBarrier(ctx)
}

func (l *logAdapter) ProposeInTerm(ctx context.Context, term uint64, command []byte) (fsm.Result, error) {
	result, err := l.node.ProposeInTerm(ctx, term, command)
	return result, LogError(err)
}

func (l *logAdapter) AwaitDeferred(ctx context.Context) { l.node.AwaitDeferred(ctx) }

func (l *logAdapter) LeaderDistance() (time.Duration, bool) { return l.node.LeaderDistance() }

func (l *logAdapter) ExecuteOnLeader(ctx context.Context, request *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error) {
	reply, err := l.node.ExecuteOnLeader(ctx, request)
	return reply, LogError(err)
}

func (l *logAdapter) ServeRequests(ctx context.Context, handler txn.PeerHandler) {
	l.node.ServeRequests(ctx, handler)
}

func (l *logAdapter) SetServiceChecks(checks cluster.ServiceChecks) { l.node.SetServiceChecks(checks) }

func (l *logAdapter) Writable() error { return l.node.Health().Write }

// LogError translates a [*cluster.Error] into an [*rpc.LogError]. It returns any other error, and nil, unchanged.
func LogError(err error) error {
	failed, ok := errors.AsType[*cluster.Error](err)
	if !ok {
		return err
	}
	if failed.Kind == cluster.Interrupted {
		err = failed.Err // the cause says what the call was waiting for when its context ended
	}
	if errors.Is(err, cluster.ErrLeaderWait) {
		err = &txn.MetadataError{Err: err, Metadata: map[string]string{"waiting_for": "leader"}}
	}
	return &rpc.LogError{Kind: logKind(failed.Kind), NotProposed: failed.NotProposed, RetryAfter: failed.RetryAfter, Err: err}
}

func logKind(k cluster.Kind) rpc.LogKind {
	switch k {
	case cluster.NoLeader:
		return rpc.NoLeader
	case cluster.Overloaded:
		return rpc.Overloaded
	case cluster.NoRoom:
		return rpc.DiskReserve
	case cluster.Stopping, cluster.Failed, cluster.DiskHung:
		return rpc.Stopping
	case cluster.Quarantined:
		return rpc.Quarantined
	case cluster.Removed:
		return rpc.Removed
	case cluster.ClusterMismatch:
		return rpc.ClusterMismatch
	case cluster.Interrupted:
		return rpc.Interrupted
	}
	panic("cluster error kind has no rpc.LogKind: " + k.Error())
}
