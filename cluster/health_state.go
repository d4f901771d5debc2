package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
)

// Health is the health state of a node. Probes, metrics, the cluster's health report and the choice of a leader all read
// it. Each field is nil if its check passes, and otherwise the cause, which never quotes stored data.
type Health struct {
	// Read: the node serves linearizable reads.
	Read error
	// Write: it commits writes, or forwards them to the leader.
	Write error
	// Leader: it is the leader, or it receives the leader's messages and can reach its peer port.
	Leader error
	// Indexes: its indexes are built.
	Indexes error
	// Jobs: as a voter, it is configured for every job that another voter is configured for. Its shared settings are the
	// leader's.
	Jobs error
	// Store: its store is not known to be corrupt.
	Store error
	// Join: none of its join addresses answers for another cluster.
	Join error
	// Plugins: it runs every enabled plugin without which calls are refused.
	Plugins error
}

// The names of the checks, in the API and in metrics.
const (
	CheckRead    = "read"
	CheckWrite   = "write"
	CheckLeader  = "leader"
	CheckIndexes = "indexes"
	CheckJobs    = "jobs"
	CheckStore   = "store"
	CheckJoin    = "join"
	CheckPlugins = "plugins"
)

// Checks yields the name and the result of each check.
func (h Health) Checks() iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		results := []error{h.Read, h.Write, h.Leader, h.Indexes, h.Jobs, h.Store, h.Join, h.Plugins}
		for i, name := range []string{CheckRead, CheckWrite, CheckLeader, CheckIndexes, CheckJobs, CheckStore, CheckJoin, CheckPlugins} {
			if !yield(name, results[i]) {
				return
			}
		}
	}
}

// ServiceChecks returns the checks that depend on the API server. read replaces [Node.Ready], which it must include.
type ServiceChecks = func() (read, indexes error)

// SetServiceChecks adds the checks of the API server to the health state. The node runs them every second.
func (n *Node) SetServiceChecks(checks ServiceChecks) { n.health.service.Store(&checks) }

// Health returns the current health state. It calls no other node.
func (n *Node) Health() Health {
	h := Health{Leader: n.checkLeaderReachable(), Jobs: n.checkJobs(), Store: n.checkStoreIntact(), Join: n.health.joinCheck.foreignCluster()}
	if service := n.health.service.Load(); service != nil {
		h.Read, h.Indexes = (*service)()
	} else {
		h.Read = n.Ready()
	}
	if n.config.CheckPlugins != nil {
		h.Plugins = n.config.CheckPlugins()
	}
	h.Write = cmp.Or(n.health.writeRefusal(), h.Read)
	if h.Write == nil && n.health.leaderIsFull() {
		h.Write = errors.New("the leader's disk is too full for writes")
	}
	return h
}

// MaxLeaderSilence is how long a healthy follower may go without a message from the leader.
const MaxLeaderSilence = 5 * time.Second

func (n *Node) checkLeaderReachable() error {
	leader, _ := n.knownLeader.get()
	switch {
	case leader.NodeID == "":
		return errNoLeader
	case leader.NodeID == n.nodeID() || n.peers == nil:
		return nil
	case n.sinceContact() > MaxLeaderSilence:
		return fmt.Errorf("last contact with the leader %v ago", n.sinceContact().Round(time.Millisecond))
	case n.peers.voters.get(raft.ServerID(leader.NodeID)).misses >= unreachableAfterPolls && !n.reads.freshness.within(readyWithin):
		return fmt.Errorf("cannot reach the peer port of the leader %s at %s", leader.NodeID, leader.Address)
	}
	return nil
}

// checkStoreIntact names known corruption and its remedy.
func (n *Node) checkStoreIntact() error {
	switch {
	case !n.Integrity().Corrupt:
		return nil
	case n.repair.hasReplicas():
		return errors.New("its store is corrupt and awaits a copy from a peer: if that lasts, see its log or memory-graph cluster jobs")
	}
	return errors.New("its store is corrupt and no other member has a copy: restore a backup, " +
		"or stop it and run memory-graph check --data-dir OLD --salvage NEW")
}

// checkJobs names the jobs that would stop or change while this node is the leader.
func (n *raftNode) checkJobs() error {
	problems := n.differingSettings()
	for _, job := range n.missingJobs(n.configuredJobs()) {
		cause := cmp.Or(n.config.OptionalJobs[job], "this release lacks it")
		problems = append(problems, fmt.Sprintf("cannot run the job %s, unlike another voter (%s)", job, cause))
	}
	if len(problems) == 0 {
		return nil
	}
	return errors.New(strings.Join(problems, ", and "))
}

// differingSettings describes the shared settings for which this node and the leader have different values.
func (n *raftNode) differingSettings() (problems []string) {
	if n.peers == nil {
		return nil
	}
	leader, _ := n.knownLeader.get()
	leaders := n.peers.voters.get(raft.ServerID(leader.NodeID)).reply.GetHealth().GetSharedSettings()
	for _, name := range slices.Sorted(maps.Keys(n.config.SharedSettings)) {
		own := n.config.SharedSettings[name]
		if other, ok := leaders[name]; ok && other != own {
			problems = append(problems, fmt.Sprintf("its %s is %s, but that of the leader %s is %s (set the same on all nodes)",
				name, own, leader.NodeID, other))
		}
	}
	return problems
}

func (n *raftNode) configuredJobs() []string {
	all := slices.Sorted(maps.Keys(n.config.OptionalJobs))
	return slices.DeleteFunc(all, func(job string) bool { return n.config.OptionalJobs[job] != "" })
}

// missingJobs returns the jobs that some voter is configured for, and that are neither in configured nor paused or off.
// It returns none on a non-voter, which runs no jobs.
func (n *raftNode) missingJobs(configured []string) []string {
	if n.peers == nil || !slices.Contains(n.voterIDs(), raft.ServerID(n.nodeID())) {
		return nil
	}
	missing := n.configuredJobs()
	for _, v := range n.peers.voters.all() {
		missing = append(missing, v.reply.GetHealth().GetConfiguredJobs()...)
	}
	missing = slices.DeleteFunc(missing, func(job string) bool { return slices.Contains(configured, job) || n.isJobStopped(job) })
	slices.Sort(missing)
	return slices.Compact(missing)
}

func (n *raftNode) isJobStopped(name string) bool {
	snap := n.machine.Store().Snapshot()
	defer snap.Close()
	states, _ := snap.Jobs() // the job runner reports an unreadable state
	return slices.ContainsFunc(states, func(s *logpb.JobState) bool {
		return s.Name == name && s.Mode != logpb.JobMode_JOB_MODE_RUNNING
	})
}

// healthReply returns the health state for other nodes.
func (n *Node) healthReply() *peerpb.StatusReply_Health {
	reply := &peerpb.StatusReply_Health{
		Problems: map[string]string{}, ConfiguredJobs: n.configuredJobs(), SharedSettings: n.config.SharedSettings,
	}
	for name, err := range n.Health().Checks() {
		if err != nil {
			reply.Problems[name] = strings.ToValidUTF8(err.Error(), "?")
		}
	}
	return reply
}

const (
	healthInterval = time.Second
	// logAfterFailures keeps ordinary starts and elections out of the log.
	logAfterFailures = 10
)

// watchHealth computes the health state continuously, so that grace periods begin with a failure and not with the first
// probe after it. It logs the checks that keep failing.
func (n *Node) watchHealth(ctx context.Context) {
	failures := map[string]int{}
	repeat(ctx, healthInterval, func() {
		for name, err := range n.Health().Checks() {
			if err == nil {
				if failures[name] >= logAfterFailures {
					n.logger.Info("health check passes again", "check", name)
				}
				delete(failures, name)
				continue
			}
			failures[name]++
			if failures[name] == logAfterFailures {
				n.logger.Warn("health check fails", "check", name, "error", err)
			}
		}
	})
}

// repeat calls step after each interval, until ctx is done.
func repeat(ctx context.Context, interval time.Duration, step func()) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			step()
		case <-ctx.Done():
			return
		}
	}
}
