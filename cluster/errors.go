package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/reserve"
)

// Kind classifies why a call failed.
type Kind int

// The kinds.
const (
	// NoLeader: there is no leader, or leadership was lost during the call. Retry.
	NoLeader Kind = iota + 1
	// Overloaded: the proposal queue is full. Retry later.
	Overloaded
	// Stopping: the node is closed or shutting down.
	Stopping
	// Interrupted: the caller's context ended, or it is too late to retry the command safely. The error wraps the
	// cause.
	Interrupted
	// NoRoom: the disk is too full for writes. Retry once space has been freed.
	NoRoom
	// Failed: this node's log or store has failed, and the process is about to exit.
	Failed
	// Quarantined: this node's state has diverged from the others', see [Node.Quarantine], or its corrupt store is being
	// refilled. Use another node.
	Quarantined
	// Removed: this node is no longer a member and receives no updates. Use another node.
	Removed
	// ClusterMismatch: this node was restored as a new cluster, and a node that it should join belongs to another one.
	// It refuses writes until an operator has resolved that.
	ClusterMismatch
	// DiskHung: a write to this node's disk has not returned, and the cluster continues without the node. It serves again
	// if the write returns in time. Use another node.
	DiskHung
)

// Error makes a Kind usable as the target of errors.Is.
func (k Kind) Error() string {
	return [...]string{"", "no leader", "overloaded", "stopping", "interrupted", "disk full", "node has failed",
		"node is quarantined", "node was removed", "cluster id mismatch", "disk hangs"}[k]
}

// ErrLeaderWait is among the causes of an [Interrupted] call that was waiting for a leader.
var ErrLeaderWait = errors.New("no leader")

// Error is the error of a write or read that did not complete.
type Error struct {
	Kind Kind
	// NotProposed marks a definite failure: the command is not in the log and never will be. Otherwise the failure is
	// indeterminate: the command may have taken effect or may yet, and a retry with the same request id finds out. It
	// is always true for reads.
	NotProposed bool
	// RetryAfter is how long to wait before a retry. 0 leaves that to the Kind.
	RetryAfter time.Duration
	Err        error
}

func (e *Error) Error() string {
	if e.Err == nil {
		return e.Kind.Error()
	}
	return fmt.Sprintf("%v: %v", e.Kind, e.Err)
}

func (e *Error) Unwrap() error { return e.Err }

// Is reports whether target is the kind of e.
func (e *Error) Is(target error) bool {
	k, ok := target.(Kind)
	return ok && k == e.Kind
}

func definite(kind Kind, err error) error { return &Error{Kind: kind, NotProposed: true, Err: err} }

func indeterminate(kind Kind, err error) error { return &Error{Kind: kind, Err: err} }

// asIndeterminate turns a definite failure into an indeterminate one.
func asIndeterminate(err error) error {
	var e *Error
	if !errors.As(err, &e) || !e.NotProposed {
		return err
	}
	return &Error{Kind: e.Kind, RetryAfter: e.RetryAfter, Err: e.Err}
}

func interrupted(ctx context.Context, notProposed bool) error {
	return &Error{Kind: Interrupted, NotProposed: notProposed, Err: ctx.Err()}
}

// applyError classifies an error of raft.Apply. It is definite only if Raft rejected the entry before appending it, or
// the append failed atomically for lack of space. After any other error, above all one of the log store, the entry may
// be in the log.
func applyError(err error) error {
	var full *reserve.FullError
	switch {
	case errors.As(err, &full), errors.Is(err, raftlog.ErrFull):
		return definite(NoRoom, err)
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return definite(NoLeader, err)
	case errors.Is(err, raft.ErrRaftShutdown):
		return indeterminate(Stopping, err)
	default:
		return indeterminate(NoLeader, err)
	}
}
