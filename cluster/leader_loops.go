package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// spaceCheckInterval is how often a leader with a full disk looks for a voter that has space.
const spaceCheckInterval = 5 * time.Second

// runLeaderLoops runs runLeaderTerm whenever this node is a ready leader.
func (l *leadership) runLeaderLoops(ctx context.Context) {
	for {
		term, changed := l.leaderReady.state()
		if term == 0 {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		l.runLeaderTerm(ctx, changed)
		if ctx.Err() != nil {
			return
		}
	}
}

// runLeaderTerm checks clocks and disk space periodically, until changed is closed.
func (l *leadership) runLeaderTerm(ctx context.Context, changed <-chan struct{}) {
	l.life.background.Go(func() { l.pollVoters(ctx, nil) }) // learn early which voters have space
	clocks, space := time.NewTicker(clockInterval), time.NewTicker(spaceCheckInterval)
	defer clocks.Stop()
	defer space.Stop()
	for {
		select {
		case <-changed:
			return
		case <-ctx.Done():
			return
		case <-clocks.C:
			l.handleClockSkew(ctx, l.checkClocks(ctx))
			l.closeNonMemberConnections()
		case <-l.clock.jumped:
			l.handleClockSkew(ctx, l.checkClocks(ctx))
		case <-l.spaceChanged:
			l.checkDiskSpace(ctx)
		case <-space.C:
			l.checkDiskSpace(ctx)
		}
	}
}

func (l *leadership) checkDiskSpace(ctx context.Context) {
	if l.health.space.Refusal() != nil {
		l.transferIfDiskFull(ctx, l.checkClocks(ctx))
	}
}

// transferIfDiskFull transfers leadership to a voter with free space if the local disk is full. It skips voters that
// would transfer it back because of their clock or state. It reports whether this node is no longer the leader.
func (l *leadership) transferIfDiskFull(ctx context.Context, c clockCheck) bool {
	if l.health.space.Refusal() == nil || l.otherVoters() == 0 {
		return false
	}
	target := mostUpToDate(c.voters, func(v voterStatus) bool { return l.canLead(v, c) })
	if target == nil {
		l.logger.Warn("disk is full and no other voter is known to have free space: this node stays leader and refuses writes")
		return false
	}
	err := l.transferWithRetries(ctx, string(target.server.ID))
	l.logger.Warn("disk is full: transferring leadership to a voter with free space", "to", target.server.ID, "error", err)
	return l.raft.State() != raft.Leader
}

func (n *raftNode) closeNonMemberConnections() {
	if err := n.peers.closeNonMembers(n.members()); err != nil {
		n.logger.Debug("closing connections to non-members failed", "error", err)
	}
}
