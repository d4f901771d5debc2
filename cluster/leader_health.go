package cluster

import (
	"context"
	"slices"
	"time"

	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// Raft uses only the connections that the leader opens, so it does not replace a leader that followers cannot connect
// to. Such a leader transfers leadership, and so does one that is not configured for a job. The target must be strictly
// better: connected to more voters, or to at least as many and able to run every job. So a persistent fault cannot
// cause a cycle of transfers, and these intervals limit the rate of transfers under an intermittent one.
const (
	// healthTransferInterval is the minimum time between two attempts by one node.
	healthTransferInterval = 30 * time.Second
	// A node leads at least this long before it transfers leadership because it is unreachable, or lacks a job.
	unreachableTransferDelay = readyWithin
	jobsTransferDelay        = time.Minute
)

// transferIfUnhealthy transfers leadership if this node is the leader and a poll shows a better one.
func (l *leadership) transferIfUnhealthy(ctx context.Context, poll clockCheck) {
	if !l.leaderReady.isReady() || l.ledSince.Load() == nil || time.Since(l.lastHealthTransfer) < healthTransferInterval {
		return
	}
	target, cause := l.healthierVoter(poll, time.Since(*l.ledSince.Load()))
	if target == nil {
		return
	}
	l.lastHealthTransfer = time.Now()
	err := l.transferWithRetries(ctx, string(target.server.ID))
	l.logger.Warn("transferring leadership: "+cause, "to", target.server.ID, "error", err)
}

// healthierVoter returns the voter that should replace this leader and the reason, or nil.
func (l *leadership) healthierVoter(poll clockCheck, ledFor time.Duration) (target *voterStatus, cause string) {
	self := &peerpb.StatusReply{NodeId: l.nodeID()}
	all := []*peerpb.StatusReply{self}
	for _, v := range poll.voters {
		all = append(all, v.reply)
	}
	own := connectedVoters(self, all)
	quorum := len(l.voterIDs())/2 + 1
	eligible := func(v voterStatus, connected int) bool {
		return l.canLead(v, poll) && connectedVoters(v.reply, all) >= max(connected, quorum)
	}
	if ledFor >= unreachableTransferDelay && slices.ContainsFunc(all, l.cannotForward) {
		target = mostUpToDate(poll.voters, func(v voterStatus) bool { return eligible(v, own+1) })
		return target, "followers cannot reach the peer port of this node"
	}
	if missing := l.checkJobs(); missing != nil && ledFor >= jobsTransferDelay {
		target = mostUpToDate(poll.voters, func(v voterStatus) bool {
			health := v.reply.GetHealth()
			return eligible(v, own) && len(health.GetProblems()) == 0 && len(l.missingJobs(health.GetConfiguredJobs())) == 0
		})
		return target, "this node " + missing.Error()
	}
	return nil, ""
}

// cannotForward reports whether a voter follows this node and has been unable to call it for some time.
func (l *leadership) cannotForward(r *peerpb.StatusReply) bool {
	return r.LeaderId == l.nodeID() && r.GetHealth().GetProblems()[CheckLeader] != "" &&
		slices.Contains(r.UnreachableVoters, l.nodeID())
}

// connectedVoters counts the voters that would serve under a leader, itself included: each must be able to call the other.
func connectedVoters(leader *peerpb.StatusReply, voters []*peerpb.StatusReply) (count int) {
	for _, v := range voters {
		if !slices.Contains(v.UnreachableVoters, leader.NodeId) && !slices.Contains(leader.UnreachableVoters, v.NodeId) {
			count++
		}
	}
	return count
}

// canLead reports whether a voter could take over quickly, and would not transfer leadership back.
func (l *leadership) canLead(v voterStatus, poll clockCheck) bool {
	isHealthy := v.reply.HasRoom && v.reply.Quarantine == "" && !v.reply.StoreCorrupt
	if !isHealthy || v.reply.Stopping {
		return false
	}
	return l.isNearlyCaughtUp(v.reply.LastLogIndex) && poll.isInSync(v)
}
