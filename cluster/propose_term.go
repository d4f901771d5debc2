package cluster

import (
	"context"
	"slices"
	"time"
)

// A write that depends on a read normally costs two round trips: a read index and a commit. On the leader, the commit
// can confirm the read instead, because an entry of term T commits only if no later leader had been elected when it was
// appended.

// UnconfirmedBarrier is [Node.Barrier] without the confirmation by a quorum. It returns the term in which this node
// believes that it is the leader, or 0 if the caller must use Barrier. A read that follows is linearizable only once
// [Node.ProposeInTerm] has succeeded in that term, or Barrier has succeeded and the term is unchanged.
func (n *Node) UnconfirmedBarrier(ctx context.Context) (term uint64) {
	term, _ = n.leaderReady.state()
	index := n.raft.CommitIndex()
	isReadyLeader := term != 0 && n.peers != nil && n.isLeaderIn(term)
	if !isReadyLeader || n.health.checkServing() != nil {
		return 0
	}
	// The zero time keeps bounded-staleness reads from relying on this index.
	if n.reads.waitApplied(ctx, index, time.Time{}) != nil {
		return 0
	}
	return term
}

// rejectOtherTerms rejects the commands that are bound to another term, and returns the rest.
func rejectOtherTerms(batch []*proposal, term uint64) []*proposal {
	return slices.DeleteFunc(batch, func(p *proposal) bool {
		ended := p.term != 0 && p.term != term
		if ended {
			p.reject(NoLeader, errNotLeader)
		}
		return ended
	})
}
