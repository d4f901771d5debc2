package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// A leader that goes hands its leadership over: that costs writers a few milliseconds, an election much more.
const (
	transferAttempts   = 3
	transferTimeout    = 2 * time.Second
	transferRetryPause = 50 * time.Millisecond
)

// TransferLeadership hands leadership to a voter, to the one that is furthest when nodeID is empty, and returns when this node no
// longer leads. Commands wait meanwhile. The error is an [*Error] of the kind NoLeader when this node does not lead. A voter that is named and
// has no room for writes is refused: it would hand leadership back at once; and one that needs a snapshot, as Raft would wait for that without an end.
func (n *Node) TransferLeadership(ctx context.Context, nodeID string) error {
	if n.raft.State() == raft.Leader && n.health.space.Refusal() == nil && n.leadership.reportsDiskFull(ctx, nodeID) {
		return fmt.Errorf("transfer leadership: the disk of %s is too full for writes: make room there, or choose another voter", nodeID)
	}
	if nodeID != "" && n.raft.State() == raft.Leader && n.leadership.isBehind(nodeID) {
		return behindError(nodeID)
	}
	return n.leadership.transfer(ctx, nodeID)
}

func behindError(nodeID string) error {
	return fmt.Errorf("transfer leadership: %s is still being sent what it lacks: wait until it has it, or choose another voter", nodeID)
}

// reportsDiskFull reports that a voter says that it has no room.
func (l *leadership) reportsDiskFull(ctx context.Context, nodeID string) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	for _, s := range l.members().Servers {
		if string(s.ID) == nodeID && s.Suffrage == raft.Voter && nodeID != l.nodeID() {
			v := l.pollVoter(ctx, s)
			return v != nil && !v.reply.HasRoom
		}
	}
	return false
}

// transfer is TransferLeadership to whomever.
func (l *leadership) transfer(ctx context.Context, nodeID string) error {
	target, err := l.awaitTransferTarget(ctx, nodeID)
	if err != nil {
		return err
	}
	term := l.raft.CurrentTerm()
	if err := await(ctx, l.beginTransfer(target)); err != nil {
		if l.peers != nil && isMember(l.members(), target) {
			l.failedTransfers.Store(target, failedTransfer{term: term, last: l.raft.LastIndex(), at: time.Now()})
		}
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

// awaitTransferTarget waits until a voter is not behind: the one that is named, else the best of the moment.
func (l *leadership) awaitTransferTarget(ctx context.Context, nodeID string) (target string, err error) {
	for {
		if err := l.health.checkRunning(); err != nil {
			return "", err
		}
		if l.raft.State() != raft.Leader {
			return "", definite(NoLeader, errors.New("transfer leadership: this node does not lead"))
		}
		if l.peers != nil {
			l.peers.transport.BeginTransfer()
		}
		if target = cmp.Or(nodeID, l.bestTransferTarget()); !l.isBehind(target) {
			return target, nil
		}
		select {
		case <-time.After(transferRetryPause):
		case <-ctx.Done():
			return "", errors.Join(behindError(target), ctx.Err())
		}
	}
}

// A missedTransfer is one that a voter did not take, when the log ended with last. Raft has left an order for the goroutine that sends entries there. The next transfer of the term
// waits for that goroutine without an end, and no command is taken meanwhile (hashicorp/raft#696).
type failedTransfer struct {
	term, last uint64
	at         time.Time
}

const (
	// maxTransferLagBytes of entries cross the slowest link before a transfer counts as stuck.
	maxTransferLagBytes = 512 << 10
	// staleTransferWindow is how long that goroutine may prefer new entries to the order. It chooses by chance each time that it has sent all.
	staleTransferWindow = 5 * time.Minute
)

// wouldStall reports that a voter has missed a transfer, and lacks entries of that time, or more than few bytes while the order may still be there.
func (l *leadership) wouldStall(nodeID string) bool {
	value, _ := l.failedTransfers.Load(nodeID)
	failed, ok := value.(failedTransfer)
	if !ok || failed.term != l.raft.CurrentTerm() {
		return false
	}
	a, known := l.peers.transport.LastAck(raft.ServerID(nodeID), failed.term)
	if !known || a.Match < failed.last {
		return true
	}
	entries, _ := l.logs.Newest(maxTransferLagBytes)
	return time.Since(failed.at) < staleTransferWindow && a.Match+entries < l.raft.LastIndex()
}

func (l *leadership) beginTransfer(nodeID string) raft.Future {
	if nodeID == "" {
		return l.raft.LeadershipTransfer()
	}
	members := l.members()
	for _, s := range members.Servers {
		if string(s.ID) == nodeID && s.Suffrage == raft.Voter {
			return l.raft.LeadershipTransferToServer(s.ID, s.Address)
		}
	}
	return failedFuture{fmt.Errorf("%s is no voter: choose one of them", nodeID)}
}

// A candidate is a voter that could lead next.
type candidate struct {
	nodeID                                       string
	responsive, behind, nearlyCaughtUp, hasSpace bool
	match                                        uint64
}

// better orders candidates: one that has just answered, then one that need not be waited for, one that lacks little, then one that can write, then the furthest.
func (c candidate) better(o candidate) bool {
	switch {
	case c.responsive != o.responsive:
		return c.responsive
	case c.behind != o.behind:
		return o.behind
	case c.nearlyCaughtUp != o.nearlyCaughtUp:
		return c.nearlyCaughtUp
	case c.hasSpace != o.hasSpace:
		return c.hasSpace
	}
	return c.match > o.match
}

// isNearlyCaughtUp reports that a voter whose log ends there lacks so little that it can lead in a moment. Raft waits without an end for one that is being
// sent a snapshot (hashicorp/raft#696).
func (l *leadership) isNearlyCaughtUp(last uint64) bool {
	return last+membership.DefaultMaxTrailingLogs >= l.raft.LastIndex()
}

// isBehind reports that a member is being sent a snapshot, or what comes after it, or that another transfer to it would stall.
func (l *leadership) isBehind(nodeID string) bool {
	return l.peers != nil && (l.peers.transport.IsCatchingUp(raft.ServerID(nodeID), l.raft.LastIndex()) || l.wouldStall(nodeID))
}

// bestTransferTarget is the best of the other voters, empty when there is none. Raft itself takes the one that it has sent most to, which may
// have gone, and would take it again at the next try.
func (l *leadership) bestTransferTarget() string {
	if l.peers == nil {
		return ""
	}
	var best candidate
	term := l.raft.CurrentTerm()
	for _, s := range l.members().Servers {
		if s.Suffrage != raft.Voter || string(s.ID) == l.nodeID() {
			continue
		}
		a, known := l.peers.transport.LastAck(s.ID, term)
		if !known {
			a = transport.Ack{}
		}
		responsive := known && time.Since(a.SentAt) < l.config.Timing.Heartbeat
		if c := (candidate{string(s.ID), responsive, l.isBehind(string(s.ID)), l.isNearlyCaughtUp(a.Match), !l.peers.isFull(s.ID), a.Match}); best.nodeID == "" || c.better(best) {
			best = c
		}
	}
	return best.nodeID
}

// failedFuture is the future of what was never begun.
type failedFuture struct{ err error }

func (f failedFuture) Error() error { return f.err }

// HandOver is the first step of a node that is to stop: if it leads others that can, it hands leadership over, in up to three tries
// of two seconds. Everything goes on as before. It returns at once on a node that does not lead, or is the only voter.
func (n *Node) HandOver(ctx context.Context) error {
	n.life.stopping.Store(true)
	return n.leadership.transferWithRetries(ctx, "")
}

// transferWithRetries does it to a voter, to the best one when nodeID is empty.
func (l *leadership) transferWithRetries(ctx context.Context, nodeID string) error {
	var err error
	for try := range transferAttempts {
		if l.raft.State() != raft.Leader || l.health.checkRunning() != nil || l.otherVoters() == 0 {
			return nil
		}
		if try > 0 {
			select {
			case <-time.After(transferRetryPause):
			case <-ctx.Done():
				return errors.Join(err, ctx.Err())
			}
		}
		one, cancel := context.WithTimeout(ctx, transferTimeout)
		err = l.transfer(one, nodeID)
		cancel()
		if err == nil {
			return nil
		}
		l.logger.Warn("hand leadership over", "try", try+1, "error", err)
	}
	return err
}

// stuckTransferTimeout is how long a leader may answer that a transfer is in progress. Raft can forget to end one (hashicorp/raft#696), and such a
// leader takes no command any more, nor gives way.
const stuckTransferTimeout = 10 * time.Second

// maxRefusalGap is the longest time between two refusals of one transfer: who waits tries again sooner, unless this process was stopped.
const maxRefusalGap = 3 * time.Second

// detectStuckTransfer hears what this node's log answers, nil for success, and ends a node that does not come out of a transfer.
func (w *writePath) detectStuckTransfer(err error) {
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.transferSince.Store(0)
		return
	}
	now := int64(time.Since(w.life.startedAt))
	gap := now - w.transferRefusedAt.Swap(now)
	if w.transferSince.CompareAndSwap(0, now) {
		return
	}
	if gap > int64(maxRefusalGap) { // which does not count
		w.transferSince.Add(gap - int64(maxRefusalGap))
	}
	if since := time.Duration(now - w.transferSince.Load()); since > stuckTransferTimeout {
		w.fatal(fmt.Errorf("leadership transfer has been in progress for %v: this node would neither lead nor follow: %w", since, err))
	}
}
