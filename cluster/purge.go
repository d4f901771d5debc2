package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// Deleted data is invisible to readers at once, but its bytes remain for a while: in log entries, in rows that no
// compaction has reached, and in free pages. An erasure makes every member purge them (docs/internals/decisions.md, D10).

// padding is how many entries Pad appends beyond those that a snapshot retains.
const padding = 16

// maxCopiedBytes bounds the size of the retained entries, above which Pad appends more. A purge copies them, and writes
// may have to wait for that.
const maxCopiedBytes = 32 << 20

// padsInFlight bounds the padding entries that are proposed at once.
// They are proposed concurrently, so that Raft appends them in one transaction.
const padsInFlight = 64

// padAppends also bounds them, where appends are small. Raft replicates one append per round trip, and a client's write
// waits behind all padding in flight. With a single append, replication would be idle between the commits.
const padAppends = 4

// Pad appends no-op entries until a snapshot would compact the log past index. It must be called on the leader.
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
		errs := make([]error, min(padsInFlight, padAppends*n.config.AppendEntries))
		var proposing panics.Group
		for i := range errs {
			proposing.Go(func() { errs[i] = n.wait(n.raft.Apply(data, enqueueTimeout)) })
		}
		proposing.Wait()
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("pad the log: %w", err)
		}
	}
	return nil
}

// purgeState tracks this node's progress in purging.
type purgeState struct {
	// mu guards the fields below.
	mu sync.Mutex
	// done is the index up to which everything is purged, and logPurged the same for the log alone. running is the
	// index of the purge in progress, or 0. failed is the error of the last attempt.
	done, logPurged, running uint64
	failed                   error
	// invalidated is set if a snapshot replaced the store during the running purge.
	invalidated bool
}

// invalidate discards all progress, including that of a running purge.
func (p *purgeState) invalidate() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done = 0
	p.logPurged = 0
	p.invalidated = true
}

// Purge starts removing the remains of data deleted up to index (old rows, log entries and cached entries), and reports
// whether that is done. Call it repeatedly until it is. The log must have been padded with [Node.Pad]. Rewriting the
// store takes a while; the error is that of the previous attempt.
func (n *Node) Purge(index uint64) (done bool, err error) { return n.maintenance.purge(index) }

// purge implements [Node.Purge].
func (m *maintenance) purge(index uint64) (done bool, err error) {
	if err := m.health.checkRunning(); err != nil {
		return false, err
	}
	if err := m.health.serving.suspended(); err != nil { // the incoming copy may contain the purged data
		return false, err
	}
	if m.raftFSM.copying.Load() {
		return false, nil
	}
	p := &m.purgeState
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.done >= index {
		return !m.snapshots.receiving.Load(), nil // an incoming snapshot may contain the purged data
	}
	if p.running != 0 || m.snapshots.receiving.Load() {
		return false, nil
	}
	err = p.failed
	p.failed = nil
	p.running = index
	p.invalidated = false
	m.life.background.Go(func() {
		err := panics.Catch(func() error { return m.runPurge(m.life.ctx, index) })
		panics.Log(m.logger, err)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.failed, p.running = err, 0
		if err == nil && !p.invalidated {
			p.done = index
		}
	})
	return false, err
}

// purgeWait is how long a purge waits for the padding to be applied.
const purgeWait = time.Minute

func (m *maintenance) runPurge(ctx context.Context, index uint64) error {
	began := time.Now()
	waiting, cancel := context.WithTimeout(ctx, purgeWait)
	defer cancel()
	if err := m.machine.WaitApplied(waiting, index+minTrailingLogs); err != nil {
		return fmt.Errorf("wait for the log to be padded: %w", err)
	}
	defer m.alignTables()() // before the snapshot of purgeLog flushes the deletions
	if err := m.purgeLog(index); err != nil {
		return err
	}
	if err := m.checkNoOldCopies(); err != nil { // fail early, or every retry would rewrite the store
		return err
	}
	if err := m.compactStore(ctx, index); err != nil {
		return err
	}
	if err := m.checkNoOldCopies(); err != nil { // copies may have appeared meanwhile
		return err
	}
	m.logger.Info("purged deleted data", "up to", index, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// purgeLog truncates the log up to index and copies the rest to a new file. It does so only once, because the later
// steps may fail and be retried many times.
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
	// Copy now, while the log holds little but padding.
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

// truncateLog takes a snapshot and deletes the log up to index. Raft normally does the deletion, but it leaves the
// entries below an installed snapshot.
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
		return fmt.Errorf("store is durable up to entry %d, cannot truncate the log up to %d", durable, index)
	}
	return m.cache.DeleteRange(first, index)
}

// PurgeMember calls [Node.Purge] on a member.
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

// Purge serves the leader's purge requests.
func (s *peerServer) Purge(_ context.Context, request *peerpb.PurgeRequest) (*peerpb.PurgeReply, error) {
	done, err := s.node.Purge(request.Index)
	reply := &peerpb.PurgeReply{Done: done}
	if err != nil {
		reply.Problem = err.Error()
	}
	return reply, nil
}
