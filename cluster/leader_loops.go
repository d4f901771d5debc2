package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// spaceCheckInterval is how often a leader without room looks for a voter that has some.
const spaceCheckInterval = 5 * time.Second

// runLeaderLoops does what a leader among others owes them, for as long as this node leads.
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

// runLeaderTerm compares clocks now and then, and gives way when this node has no room, until the gate moves.
func (l *leadership) runLeaderTerm(ctx context.Context, changed <-chan struct{}) {
	l.life.background.Go(func() { l.pollVoters(ctx, nil) }) // who has room: the takeover has not waited for all, and a hand-over may come soon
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

// transferIfDiskFull hands leadership to a voter that has room, when this node has none (DECISIONS.md D11): to none that would hand it back for
// its clock or its state, or the two would pass it to and fro. It reports whether this node no longer leads.
func (l *leadership) transferIfDiskFull(ctx context.Context, c clockCheck) bool {
	if l.health.space.Refusal() == nil || l.otherVoters() == 0 {
		return false
	}
	target := mostUpToDate(c.voters, func(v voterStatus) bool {
		return v.reply.HasRoom && !v.reply.Stopping && v.reply.Quarantine == "" && l.isNearlyCaughtUp(v.reply.LastLogIndex) && c.isInSync(v)
	})
	if target == nil {
		l.logger.Warn("disk is full, and no other voter is known to have room: this node goes on leading, without writes")
		return false
	}
	err := l.transferWithRetries(ctx, string(target.server.ID))
	l.logger.Warn("disk is full: leadership goes to a voter with room", "to", target.server.ID, "error", err)
	return l.raft.State() != raft.Leader
}

func (n *raftNode) closeNonMemberConnections() {
	if err := n.peers.closeNonMembers(n.members()); err != nil {
		n.logger.Debug("connections to nodes that are no members", "error", err)
	}
}
