package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// What is deleted is gone for all who read, and its bytes stay for a while: in entries of the log, in rows that no compaction has reached, in files
// that mark them as free. An erasure has every member drop them (DECISIONS.md D10).

// padding is how many entries are put into the log beyond those that stay after a snapshot.
const padding = 16

// maxCopiedBytes is how many bytes the newest entries may have without more padding: they are copied, and writes may have to wait for that.
const maxCopiedBytes = 32 << 20

// padsInFlight bounds the entries that are put there at once.
const padsInFlight = 64

// Pad puts entries without effect into the log until a snapshot cuts off all up to the given one. Only the leader can.
func (n *Node) Pad(ctx context.Context, index uint64) error {
	command, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_TrimEvents{TrimEvents: &logpb.TrimEvents{}}})
	if err != nil {
		return fmt.Errorf("pad the log: %w", err)
	}
	data, err := fsm.EncodeEntry([]*logpb.Stamped{{Command: command}})
	if err != nil {
		return fmt.Errorf("pad the log: %w", err)
	}
	until := index + minTrailingLogs + padding
	if few, all := n.logs.Newest(min(maxCopiedBytes, n.config.keepBytes())); !all && few < minTrailingLogs { // as during an import
		until = max(until, n.raft.LastIndex()+minTrailingLogs)
	}
	for n.raft.LastIndex() < until {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		futures := make([]raft.ApplyFuture, padsInFlight)
		for i := range futures {
			futures[i] = n.raft.Apply(data, enqueueTimeout)
		}
		for _, f := range futures {
			err = errors.Join(err, f.Error())
		}
		if err != nil {
			return fmt.Errorf("pad the log: %w", err)
		}
	}
	return nil
}

// A purge is what this node does about one of the orders to drop old bytes.
type purgeState struct {
	// mu guards what follows.
	mu sync.Mutex
	// done is the entry up to which all is dropped, cut that up to which the log is, under is what one that runs is about, 0 for none; failed is why the last one
	// ended early.
	done, logPurged, running uint64
	failed                   error
	// spoilt: the rows were replaced while one ran.
	invalidated bool
}

// invalidate has the next order be carried out again, and so the one that is under way.
func (p *purgeState) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done, p.logPurged, p.invalidated = 0, 0, true
}

// Purge has this node drop what it keeps, besides its state, of what was deleted up to an entry, and says whether it has: old rows, entries of the log, and what
// it has in memory. It is asked again until it has. The log must have been padded. Rewriting the store takes a while; the error is that of the last try.
func (n *Node) Purge(index uint64) (done bool, err error) { return n.maintenance.purge(index) }

// purge implements [Node.Purge].
func (m *maintenance) purge(index uint64) (done bool, err error) {
	if err := m.health.checkRunning(); err != nil {
		return false, err
	}
	p := &m.purgeState
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done >= index {
		return !m.snapshots.receiving.Load(), nil // what comes in may have what was purged here
	}
	if p.running != 0 || m.snapshots.receiving.Load() {
		return false, nil
	}
	err, p.failed, p.running, p.invalidated = p.failed, nil, index, false
	m.life.background.Go(func() {
		err := m.runPurge(m.life.ctx, index)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.failed, p.running = err, 0
		if err == nil && !p.invalidated {
			p.done = index
		}
	})
	return false, err
}

// purgeWait is how long a purge waits for the entries that it needs.
const purgeWait = time.Minute

func (m *maintenance) runPurge(ctx context.Context, index uint64) error {
	began := time.Now()
	waiting, cancel := context.WithTimeout(ctx, purgeWait)
	defer cancel()
	if err := m.machine.WaitApplied(waiting, index+minTrailingLogs); err != nil {
		return fmt.Errorf("wait for the log to be padded: %w", err)
	}
	if err := m.purgeLog(index); err != nil {
		return err
	}
	if err := m.checkNoOldCopies(); err != nil { // before the store is rewritten in vain, again and again
		return err
	}
	if err := m.compactStore(ctx, index); err != nil {
		return err
	}
	if err := m.checkNoOldCopies(); err != nil { // that have come meanwhile
		return err
	}
	m.logger.Info("old bytes are dropped", "up to", index, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// purgeLog cuts off the log up to an entry and copies the rest into a new file, once: what comes after it may fail many times.
func (m *maintenance) purgeLog(index uint64) error {
	p := &m.purgeState
	p.mu.Lock()
	done := p.logPurged >= index
	p.mu.Unlock()
	if done {
		return nil
	}
	if err := m.truncateLog(index); err != nil {
		return err
	}
	// Now, while there is little in it but padding.
	if err := m.logs.Rewrite(); err != nil {
		return err
	}
	m.cache.Purge()
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.invalidated {
		p.logPurged = index
	}
	return nil
}

// truncateLog takes a snapshot and cuts off the log up to an entry. Raft does that, but where a snapshot came in: it leaves what lay under it.
func (m *maintenance) truncateLog(index uint64) error {
	m.minimalTrailing.Store(true)
	err := m.snapshot()
	m.minimalTrailing.Store(false)
	if err != nil {
		return err
	}
	first, err := m.logs.FirstIndex()
	if err != nil || first == 0 || first > index {
		return err
	}
	if durable, _ := m.machine.Store().DurableApplied(); durable < index {
		return fmt.Errorf("rows are durable up to entry %d, the log is to be cut up to %d", durable, index)
	}
	return m.cache.DeleteRange(first, index)
}

// PurgeMember asks a member to purge, and says whether it has.
func (n *Node) PurgeMember(ctx context.Context, id, address string, index uint64) (done bool, err error) {
	if id == n.Identity().NodeID {
		return n.Purge(index)
	}
	conn, err := n.Connect(id, address)
	if err != nil {
		return false, err
	}
	reply, err := graphgrpc.NewPeerServiceClient(conn).Purge(ctx, &peerpb.PurgeRequest{Index: index})
	if err != nil {
		return false, fmt.Errorf("purge %s: %w", id, err)
	}
	if reply.Problem != "" {
		err = fmt.Errorf("purge %s: %s", id, reply.Problem)
	}
	return reply.Done, err
}

// Purge is asked for by the leader.
func (s *peerServer) Purge(_ context.Context, request *peerpb.PurgeRequest) (*peerpb.PurgeReply, error) {
	done, err := s.node.Purge(request.Index)
	reply := &peerpb.PurgeReply{Done: done}
	if err != nil {
		reply.Problem = err.Error()
	}
	return reply, nil
}
