package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// maxPendingBatches bounds the unacknowledged batches of one stream. A well-behaved follower stays far below it.
const maxPendingBatches = 64

var errNotLeader = errors.New("this node is not the leader")

// Propose is the leader's end of a forwarding stream. It adds the follower's commands to the local queue. They are
// never forwarded a second time.
func (s *peerServer) Propose(stream grpc.BidiStreamingServer[peerpb.ProposeRequest, peerpb.ProposeReply]) error {
	pending := make(chan struct{}, maxPendingBatches)
	replies := make(chan *peerpb.ProposeReply, maxPendingBatches)
	ctx, cancel := context.WithCancel(stream.Context())
	var sending sync.WaitGroup
	sending.Go(func() {
		defer cancel()
		for {
			select {
			case reply := <-replies:
				if stream.Send(reply) != nil {
					return
				}
				<-pending
			case <-ctx.Done():
				return
			}
		}
	})
	defer sending.Wait()
	defer cancel()
	for {
		request, err := stream.Recv()
		if err != nil {
			return nil // the follower closed the stream or is gone
		}
		if len(request.Commands) == 0 || len(request.Commands) > MaxEntryCommands ||
			len(request.Patience) != len(request.Commands) {
			return fmt.Errorf("batch of %d commands with %d timeouts: want up to %d of each", len(request.Commands),
				len(request.Patience), MaxEntryCommands)
		}
		select {
		case pending <- struct{}{}:
		case <-ctx.Done():
			return nil
		}
		s.node.writes.enqueueForwardedBatch(request, func(reply *peerpb.ProposeReply) { replies <- reply })
	}
}

// enqueueForwardedBatch queues a follower's batch, and calls respond once every command has a result.
func (w *writePath) enqueueForwardedBatch(request *peerpb.ProposeRequest, respond func(*peerpb.ProposeReply)) {
	reply := &peerpb.ProposeReply{Batch: request.Batch, Verdicts: make([]*peerpb.Verdict, len(request.Commands))}
	var left atomic.Int64
	left.Store(int64(len(request.Commands)))
	now := time.Now()
	for i, command := range request.Commands {
		p := &proposal{command: command, onResult: func(o proposalResult) {
			reply.Verdicts[i] = verdictFor(o)
			if left.Add(-1) == 0 {
				reply.Term = w.raft.CurrentTerm()
				respond(reply)
			}
		}}
		if timeout := request.Patience[i]; timeout > 0 {
			p.deadline = now.Add(time.Duration(timeout))
		}
		w.enqueueForwarded(p)
	}
}

func (w *writePath) enqueueForwarded(p *proposal) {
	if err := checkForwarded(p.command); err != nil {
		p.complete(proposalResult{err: &invalidCommandError{err}})
		return
	}
	if w.life.failed() != nil || w.raft.State() != raft.Leader {
		p.reject(NoLeader, errNotLeader)
		return
	}
	if err := w.health.quarantined(); err != nil {
		p.reject(NoLeader, err)
		return
	}
	if err := w.health.space.Refusal(); err != nil {
		p.reject(NoRoom, err)
		return
	}
	switch err := w.queue.push(p); err {
	case nil:
	case errQueueFull:
		w.config.Events.refused()
		p.reject(Overloaded, err)
	default:
		p.reject(Stopping, err)
	}
}

// invalidCommandError means that another node forwarded a command that must not enter the log.
type invalidCommandError struct{ err error }

func (b *invalidCommandError) Error() string { return b.err.Error() }

// checkForwarded admits only client commands. An undecodable command would stop every node, and only the leader may
// propose system commands.
func checkForwarded(command []byte) error {
	if len(command) > MaxCommandBytes {
		return fmt.Errorf("command has %d bytes, at most %d", len(command), MaxCommandBytes)
	}
	c, err := fsm.DecodeCommand(command)
	if err != nil {
		return err
	}
	switch c.Operation.(type) {
	case *logpb.Command_Bootstrap, *logpb.Command_RaiseFeatureLevel, *logpb.Command_Sweep, *logpb.Command_TrimEvents:
		return errors.New("system commands cannot be forwarded")
	}
	if len(c.RequestId) != fsm.RequestIDBytes {
		return errors.New("command without a request id")
	}
	return nil
}

// rejectForwarded rejects the forwarded commands in the queue, after this node has lost leadership.
func (w *writePath) rejectForwarded() {
	for _, p := range w.queue.takeForwarded() {
		p.reject(NoLeader, errNotLeader)
	}
}

// dropExpired rejects the forwarded commands whose deadline has passed, and returns the rest.
func dropExpired(batch []*proposal) []*proposal {
	late := false
	for _, p := range batch {
		late = late || p.onResult != nil && !p.deadline.IsZero()
	}
	if !late {
		return batch
	}
	now := time.Now()
	left := batch[:0]
	for _, p := range batch {
		if p.onResult != nil && !p.deadline.IsZero() && now.After(p.deadline) {
			p.reject(Interrupted, context.DeadlineExceeded)
			continue
		}
		left = append(left, p)
	}
	return left
}
