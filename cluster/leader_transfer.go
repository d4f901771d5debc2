package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/internal/transport"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// A leader that steps down transfers leadership. That pauses writes for a few milliseconds; an election takes much
// longer.
const (
	transferAttempts   = 3
	transferTimeout    = 2 * time.Second
	transferRetryPause = 50 * time.Millisecond
	// targetStatusTimeout is the part of an attempt that may be spent on asking the target for its status.
	targetStatusTimeout = transferTimeout / 4
)

// TransferLeadership transfers leadership to a voter, or to the best candidate if nodeID is empty, and returns once
// this node is no longer the leader. Commands wait meanwhile. On a node that is not the leader, the error is an
// [*Error] of the kind NoLeader. A named voter is refused if it is quarantined or its disk is full, because it would
// transfer leadership straight back, or if it needs a snapshot, because Raft would wait for that without a timeout.
func (n *Node) TransferLeadership(ctx context.Context, nodeID string) error {
	if n.raft.State() == raft.Leader && n.health.space.Refusal() == nil && n.leadership.reportsDiskFull(ctx, nodeID) {
		return fmt.Errorf("transfer leadership: the disk of %s is too full for writes: free space there, or choose another voter",
			nodeID)
	}
	if nodeID != "" && n.raft.State() == raft.Leader && n.leadership.isBehind(nodeID) {
		return behindError(nodeID)
	}
	return n.leadership.transfer(ctx, nodeID)
}

func behindError(nodeID string) error {
	return fmt.Errorf("transfer leadership: %s is still catching up: wait until it has caught up, or choose another voter",
		nodeID)
}

// reportsDiskFull asks a voter and reports whether its disk is full.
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

var errTargetQuarantined = errors.New("it is quarantined, or its corrupt store is being refilled: wait, or choose another voter")

// reportsQuarantine asks a voter whether it is quarantined or suspended. Without a quick reply, its previous one counts.
func (l *leadership) reportsQuarantine(ctx context.Context, nodeID string) bool {
	id := raft.ServerID(nodeID)
	if nodeID == l.nodeID() || !slices.Contains(l.voterIDs(), id) || l.peers == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, targetStatusTimeout)
	defer cancel()
	l.pollVoter(ctx, raft.Server{ID: id})
	return l.peers.isQuarantined(id)
}

// transfer makes one attempt to transfer leadership, without checking the target's disk.
func (l *leadership) transfer(ctx context.Context, nodeID string) error {
	target, err := l.awaitTransferTarget(ctx, nodeID)
	if err != nil {
		return err
	}
	term := l.raft.CurrentTerm()
	if err := l.waitContext(ctx, l.beginTransfer(target)); err != nil {
		if l.peers != nil && isMember(l.members(), target) {
			l.failedTransfers.Store(target, failedTransfer{term: term, last: l.raft.LastIndex(), at: time.Now()})
		}
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

// awaitTransferTarget waits until the target is not behind. The target is the named voter, or else the current best.
func (l *leadership) awaitTransferTarget(ctx context.Context, nodeID string) (target string, err error) {
	for {
		if err := l.health.checkRunning(); err != nil {
			return "", err
		}
		if l.raft.State() != raft.Leader {
			return "", definite(NoLeader, errors.New("transfer leadership: this node is not the leader"))
		}
		if l.peers != nil {
			l.peers.transport.BeginTransfer()
		}
		target = cmp.Or(nodeID, l.bestTransferTarget())
		if l.reportsQuarantine(ctx, target) {
			if nodeID == "" && l.bestTransferTarget() != target { // the reply has changed the ranking
				continue
			}
			return "", fmt.Errorf("transfer leadership to %s: %w", target, errTargetQuarantined)
		}
		if !l.isBehind(target) {
			return target, nil
		}
		select {
		case <-time.After(transferRetryPause):
		case <-ctx.Done():
			return "", errors.Join(behindError(target), ctx.Err())
		}
	}
}

// A failedTransfer records a transfer that a voter did not complete; last is the leader's last log index at that time.
// Raft has left a request queued for that voter's replication goroutine. The next transfer in the term waits for that
// goroutine without a timeout, and Raft accepts no commands meanwhile (hashicorp/raft#696).
type failedTransfer struct {
	term, last uint64
	at         time.Time
}

const (
	// maxTransferLagBytes is how much the slowest supported link carries within stuckTransferTimeout.
	maxTransferLagBytes = 512 << 10
	// staleTransferWindow is how long the replication goroutine may prefer new entries to the queued request. It
	// chooses at random each time it has sent everything.
	staleTransferWindow = 5 * time.Minute
)

// wouldStall reports whether a voter failed a transfer in this term and either still lacks entries from that time, or
// lags by more than maxTransferLagBytes while the stale request may still be queued.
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
	return failedFuture{fmt.Errorf("%s is not a voter: choose a voter", nodeID)}
}

// A candidate is a possible transfer target.
type candidate struct {
	nodeID                                                             string
	responsive, quarantined, behind, nearlyCaughtUp, hasSpace, healthy bool
	match                                                              uint64
}

// better ranks candidates by, in order: responded recently, not quarantined, not behind, nearly caught up, has disk
// space, passes all health checks, longest log.
func (c candidate) better(o candidate) bool {
	switch {
	case c.responsive != o.responsive:
		return c.responsive
	case c.quarantined != o.quarantined:
		return o.quarantined
	case c.behind != o.behind:
		return o.behind
	case c.nearlyCaughtUp != o.nearlyCaughtUp:
		return c.nearlyCaughtUp
	case c.hasSpace != o.hasSpace:
		return c.hasSpace
	case c.healthy != o.healthy:
		return c.healthy
	}
	return c.match > o.match
}

// isNearlyCaughtUp reports whether a voter whose log ends at last could take over quickly. Raft waits without a timeout
// for a voter that is receiving a snapshot (hashicorp/raft#696).
func (l *leadership) isNearlyCaughtUp(last uint64) bool {
	return last+membership.DefaultMaxTrailingLogs >= l.raft.LastIndex()
}

// isBehind reports whether a member is catching up from a snapshot, or another transfer to it would stall.
func (l *leadership) isBehind(nodeID string) bool {
	return l.peers != nil && (l.peers.transport.IsCatchingUp(raft.ServerID(nodeID), l.raft.LastIndex()) || l.wouldStall(nodeID))
}

// bestTransferTarget returns the best other voter, or "" if there is none. Raft's own choice is the voter with the
// longest log, which may be down and would be chosen again on every attempt.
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
		c := candidate{
			nodeID: string(s.ID), responsive: responsive, behind: l.isBehind(string(s.ID)), match: a.Match,
			nearlyCaughtUp: l.isNearlyCaughtUp(a.Match), hasSpace: !l.peers.isFull(s.ID), quarantined: l.peers.isQuarantined(s.ID),
			healthy: len(l.peers.voters.get(s.ID).reply.GetHealth().GetProblems()) == 0,
		}
		if best.nodeID == "" || c.better(best) {
			best = c
		}
	}
	return best.nodeID
}

// failedFuture is the future of a transfer that was never started.
type failedFuture struct{ err error }

func (f failedFuture) Error() error { return f.err }

// HandOver is the first step of a graceful shutdown: a leader transfers leadership, in up to three attempts of two
// seconds each. The node keeps serving. HandOver returns at once on a node that is not the leader or is the only voter.
func (n *Node) HandOver(ctx context.Context) error {
	n.life.stopping.Store(true)
	return n.leadership.transferWithRetries(ctx, "")
}

// transferWithRetries transfers leadership to a voter, or to the best one if nodeID is empty.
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
		if errors.Is(err, errTargetQuarantined) {
			continue // nothing was attempted
		}
		l.logger.Warn("leadership transfer failed", "try", try+1, "error", err)
	}
	return err
}

// stuckTransferTimeout is how long Raft may report a transfer in progress. Raft can fail to end one
// (hashicorp/raft#696), and the leader then neither accepts commands nor steps down.
const stuckTransferTimeout = 10 * time.Second

// maxRefusalGap is the longest expected gap between two refusals during one transfer. Commands are retried sooner,
// unless the process was suspended.
const maxRefusalGap = 3 * time.Second

// detectStuckTransfer is given the error of each local proposal, or nil. It fails the node if a transfer never ends.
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
	if gap > int64(maxRefusalGap) { // time spent suspended does not count
		w.transferSince.Add(gap - int64(maxRefusalGap))
	}
	if since := time.Duration(now - w.transferSince.Load()); since > stuckTransferTimeout {
		w.fatal(fmt.Errorf("leadership transfer has been in progress for %v: this node can neither accept writes nor step down: %w",
			since, err))
	}
}
