package cluster

import (
	"context"
	"reflect"

	"github.com/hashicorp/raft"
)

// wait returns the result of a Raft future, or raft.ErrRaftShutdown if Raft has stopped without giving one.
//
// When Raft stops, it drops the requests in its buffered channels, such as committed entries on their way to the state
// machine, and never answers their futures. Every future that can block has the field ShutdownCh, which ends the wait,
// but Raft sets it only on its own futures, and exports none of their types.
func (n *raftNode) wait(future raft.Future) error {
	if pointer := reflect.ValueOf(future); pointer.Kind() == reflect.Pointer {
		pointer.Elem().FieldByName("ShutdownCh").Set(reflect.ValueOf(n.raftStopped))
	}
	return future.Error()
}

// waitContext is like wait, but returns early if ctx ends.
func (n *raftNode) waitContext(ctx context.Context, future raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- n.wait(future) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
