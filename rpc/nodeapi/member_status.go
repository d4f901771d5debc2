package nodeapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// memberStatusTimeout is how long a member may take to report its status.
	memberStatusTimeout = 2 * time.Second
	// A member is unhealthy if its last contact with the leader is older than maxLeaderSilence, or if it is more than
	// maxLag log entries behind.
	maxLeaderSilence = cluster.MaxLeaderSilence
	maxLag           = 20_000
	// maxCommitTimeLead is how far the commit timestamp may be ahead of the clocks without a warning.
	maxCommitTimeLead = time.Minute
)

// Status returns this node's view of the leader and the members. It works without a leader.
func (a *localAdmin) Status(ctx context.Context) (*pb.ClusterStatusResponse, error) {
	s, err := a.node.Status()
	if err != nil {
		return nil, err
	}
	sys := a.node.Machine().Store().System()
	return &pb.ClusterStatusResponse{
		ClusterId: s.ClusterID, Leader: s.Leader.NodeID, Term: s.Term, Revision: uint64(fsm.Revision(sys)),
		Members: a.listMembers(ctx, s), AnsweredBy: s.NodeID, IntendedVoters: a.intendedVoters(s.Members),
		Lineage: fmt.Sprintf("%08x", sys.Lineage), FeatureLevel: sys.FeatureLevel,
	}, nil
}

// Members returns the status of every member.
func (a *localAdmin) Members(ctx context.Context) (*pb.ClusterMembersResponse, error) {
	s, err := a.node.Status()
	if err != nil {
		return nil, err
	}
	return &pb.ClusterMembersResponse{Members: a.listMembers(ctx, s)}, nil
}

// Health returns the problems of the cluster and its failure tolerance.
func (a *localAdmin) Health(ctx context.Context) (*pb.ClusterHealthResponse, error) {
	s, err := a.node.Status()
	if err != nil {
		return nil, err
	}
	removalDelay := membership.DefaultGrace
	if a.members != nil {
		removalDelay = a.members.RemovalDelay()
		if why := a.members.Outside(); why != "" {
			return &pb.ClusterHealthResponse{Problems: []string{why}}, nil
		}
	}
	sys := a.node.Machine().Store().System() // before the members read their clocks
	members := a.listMembers(ctx, s)
	health := withIntendedSize(clusterHealth(s.Leader.NodeID, members, removalDelay), a.intendedVoters(s.Members))
	addFinalizeHint(health, members, sys.FeatureLevel)
	addCommitTimeWarning(health, members, time.Unix(0, sys.Instant))
	return health, nil
}

// addCommitTimeWarning warns if the latest commit timestamp is ahead of the clock of every member that has answered.
func addCommitTimeWarning(r *pb.ClusterHealthResponse, members []*pb.ClusterMember, committed time.Time) {
	var latest time.Time
	for _, m := range members {
		if m.Clock != nil && m.Clock.AsTime().After(latest) {
			latest = m.Clock.AsTime()
		}
	}
	if latest.IsZero() || committed.Sub(latest) <= maxCommitTimeLead {
		return
	}
	r.Warnings = append(r.Warnings, fmt.Sprintf("the commit time %s is ahead of the clock, which shows %s: check the clock; "+
		"until it reaches the commit time, new writes get that time and are retained longer",
		committed.UTC().Format(time.RFC3339), latest.UTC().Format(time.RFC3339)))
}

// addFinalizeHint warns if a healthy cluster's feature level is below the one that all of its members support.
func addFinalizeHint(r *pb.ClusterHealthResponse, members []*pb.ClusterMember, level uint32) {
	supported := uint32(fsm.FeatureLevel)
	for _, m := range members {
		supported = min(supported, m.MaxFeatureLevel)
	}
	isBehind := level > 0 && level < supported // 0 precedes the bootstrap
	if r.Healthy && isBehind {
		r.Warnings = append(r.Warnings, fmt.Sprintf("the feature level is %d, but every member supports %d: "+
			"once you need no rollback, run memory-graph cluster finalize", level, supported))
	}
}

// clusterHealth derives the cluster's health from the status of its members.
func clusterHealth(leader string, members []*pb.ClusterMember, removalDelay time.Duration) *pb.ClusterHealthResponse {
	r := &pb.ClusterHealthResponse{Leader: leader}
	for _, m := range members {
		healthy := m.Problem == ""
		if m.Role == pb.ClusterMember_ROLE_VOTER && m.State != pb.ClusterMember_STATE_JOINING {
			r.Voters++
			if healthy {
				r.VotersWell++
			}
		}
		if !healthy {
			r.Problems = append(r.Problems, memberProblem(m))
		} else if leader != "" {
			addFailedChecks(r, m)
		}
		addDataRisks(r, m)
	}
	r.FailureTolerance = r.VotersWell - (r.Voters/2 + 1)
	if leader != "" && r.FailureTolerance >= 0 && slices.ContainsFunc(members, isUnreachableVoter) {
		r.Problems = append(r.Problems, unreachableVoterAdvice(r, members, removalDelay)...)
	}
	if leader == "" {
		r.Problems = append([]string{"no leader: writes and linearizable reads are blocked"}, r.Problems...)
	}
	if r.FailureTolerance < 0 {
		noQuorum := fmt.Sprintf("%d of %s %s healthy, %d %s needed", r.VotersWell, plural.Count(r.Voters, "voter"),
			plural.Choose(r.VotersWell, "is", "are"), r.Voters/2+1, plural.Choose(r.Voters/2+1, "is", "are"))
		r.Problems = append([]string{noQuorum}, r.Problems...)
	}
	r.Healthy = len(r.Problems) == 0
	return r
}

// memberProblem names a member and its problem. A single node has no peer address.
func memberProblem(m *pb.ClusterMember) string {
	if m.Address == "" {
		return m.Id + ": " + m.Problem
	}
	return fmt.Sprintf("%s at %s: %s", m.Id, m.Address, m.Problem)
}

// addFailedChecks reports the failing checks of a member that replicates and votes, so they do not lower the failure
// tolerance. The write check adds nothing: it fails with the read check, or with a disk that is reported as full.
func addFailedChecks(r *pb.ClusterHealthResponse, m *pb.ClusterMember) {
	failed := map[string]string{}
	for _, c := range m.Checks {
		failed[c.Name] = c.Problem
	}
	add := func(to *[]string, problem string) {
		if problem != "" {
			*to = append(*to, m.Id+": "+problem)
		}
	}
	if read := failed[cluster.CheckRead]; read != "" {
		add(&r.Problems, "cannot read or write: "+cmp.Or(failed[cluster.CheckLeader], read))
	}
	add(&r.Problems, failed[cluster.CheckIndexes])
	add(&r.Problems, failed[cluster.CheckPlugins])
	if m.Id == r.Leader {
		add(&r.Problems, failed[cluster.CheckJobs])
	} else {
		add(&r.Warnings, failed[cluster.CheckJobs])
	}
}

// addDataRisks reports a corrupt store and a foreign cluster, even without a leader or beside another problem of the member.
func addDataRisks(r *pb.ClusterHealthResponse, m *pb.ClusterMember) {
	for _, c := range m.Checks {
		isRisk := c.Name == cluster.CheckStore || c.Name == cluster.CheckJoin
		if isRisk && c.Problem != "" {
			r.Problems = append(r.Problems, m.Id+": "+c.Problem)
		}
	}
}

// unreachableVoterAdvice says what to do about unreachable voters. Clusters have an odd size, so a replacement that
// already votes shows as an even number of voters with one unhealthy, or as a healthy voter with the lost one's name.
func unreachableVoterAdvice(r *pb.ClusterHealthResponse, members []*pb.ClusterMember, delay time.Duration) (advice []string) {
	oneExtraVoter := r.Voters%2 == 0 && r.VotersWell == r.Voters-1
	needsNode := false
	for _, lost := range members {
		if !isUnreachableVoter(lost) {
			continue
		}
		if replaced := oneExtraVoter || hasNamesake(lost, members); !replaced || r.VotersWell < membership.DefaultMinQuorum {
			needsNode = true
			continue
		}
		advice = append(advice, fmt.Sprintf("%s %s enough without %s; the leader removes a replaced voter "+
			"after %v of downtime, or remove it now: memory-graph cluster remove %[3]s",
			plural.Count(r.VotersWell, "healthy voter"), plural.Choose(r.VotersWell, "is", "are"), lost.Id, delay))
	}
	if needsNode {
		advice = append(advice, "if a voter is permanently lost, join a new node to replace it, "+
			"or remove it: memory-graph cluster remove NODE")
	}
	return advice
}

// hasNamesake reports whether exactly one other member has the name of lost, and is a healthy voter. More than one means
// that the nodes share a host, whose name is their default.
func hasNamesake(lost *pb.ClusterMember, members []*pb.ClusterMember) bool {
	same := slices.DeleteFunc(slices.Clone(members), func(m *pb.ClusterMember) bool {
		return m == lost || memberName(m.Id) != memberName(lost.Id)
	})
	return len(same) == 1 && same[0].Role == pb.ClusterMember_ROLE_VOTER && same[0].Problem == ""
}

// memberName returns a member id without its random suffix.
func memberName(id string) string {
	if at := strings.LastIndex(id, "-"); at > 0 {
		return id[:at]
	}
	return id
}

func isUnreachableVoter(m *pb.ClusterMember) bool {
	return m.Role == pb.ClusterMember_ROLE_VOTER && m.State == pb.ClusterMember_STATE_UNREACHABLE
}

// listMembers returns the members, and the nodes that gossip reports as joining, each with its current status.
func (a *localAdmin) listMembers(ctx context.Context, s cluster.Status) []*pb.ClusterMember {
	live := map[string]membership.Server{}
	if a.members != nil {
		for _, server := range a.members.Servers() {
			live[string(server.ID)] = server
		}
	}
	var members []*pb.ClusterMember
	for _, server := range s.Members.Servers {
		m := &pb.ClusterMember{
			Id: server.NodeID, Address: server.Address, Role: pb.ClusterMember_ROLE_NON_VOTER,
			ApiAddress: live[server.NodeID].API,
		}
		if server.Voter {
			m.Role = pb.ClusterMember_ROLE_VOTER
		}
		members = append(members, m)
	}
	for _, server := range live {
		ours := server.ClusterID == "" || server.ClusterID == s.ClusterID && server.Role != membership.RoleRemoved
		if _, member := s.Members.Find(string(server.ID)); !member && ours {
			members = append(members, &pb.ClusterMember{
				Id: string(server.ID), Address: server.Address, Role: pb.ClusterMember_ROLE_NON_VOTER,
				State: pb.ClusterMember_STATE_JOINING, ApiAddress: server.API,
			})
		}
	}
	slices.SortFunc(members, func(x, y *pb.ClusterMember) int { return cmp.Compare(x.Id, y.Id) })
	a.fillStatuses(ctx, s, members)
	return members
}

// fillStatuses queries all members concurrently and fills in their status.
func (a *localAdmin) fillStatuses(ctx context.Context, s cluster.Status, members []*pb.ClusterMember) {
	ctx, cancel := context.WithTimeout(ctx, memberStatusTimeout)
	defer cancel()
	replies := make([]*peerpb.StatusReply, len(members))
	problems := make([]error, len(members))
	var waiting panics.Group
	for i, m := range members {
		if m.Id == s.NodeID {
			replies[i] = a.node.OwnPeerStatus()
		} else {
			waiting.Go(func() { replies[i], problems[i] = a.node.PeerStatus(ctx, m.Id, m.Address) })
		}
	}
	waiting.Wait()
	committed, leader := s.Committed, s.Leader.NodeID
	for _, r := range replies {
		committed, leader = max(committed, r.GetCommitted()), cmp.Or(leader, r.GetLeaderId())
	}
	for i, m := range members {
		fillPeerStatus(m, replies[i], problems[i], leader)
		fillUsage(m, replies[i])
		if m.Id == s.NodeID {
			a.fillLocalStatus(m)
		}
		// An unreachable member reports no applied index, so its lag is the worst case.
		m.Lag = committed - min(committed, m.Applied)
		if m.Problem == "" && m.Lag > maxLag {
			m.Problem = fmt.Sprintf("lagging by %s", plural.Count(m.Lag, "log entry"))
		}
	}
}

// fillUsage fills in a member's clock, load and disk space from its reply, which is nil if it did not answer.
func fillUsage(m *pb.ClusterMember, r *peerpb.StatusReply) {
	if r != nil {
		m.Clock = timestamppb.New(time.Unix(0, r.WallClock))
	}
	if u := r.GetUsage(); u != nil {
		m.Usage = &pb.ClusterMemberUsage{
			Uptime: durationpb.New(time.Duration(r.RunningFor)), Requests: u.Requests, Errors: u.Errors, Writes: u.Writes,
			DiskFreeBytes: u.DiskFreeBytes, DiskReserveBytes: u.DiskReserveBytes,
		}
	}
}

// quarantinedPrefix begins the problem text of a quarantined member.
const quarantinedPrefix = "quarantined: "

// fillLocalStatus adds what only this node can report: other members do not list a node that has left their cluster.
func (a *localAdmin) fillLocalStatus(m *pb.ClusterMember) {
	m.Version = a.version
	if a.members == nil {
		m.Address = "" // the Raft address of a single node is a placeholder that is never dialled
	}
	switch why, notReady := a.node.Fenced(), a.node.Ready(); {
	case errors.Is(why, cluster.Quarantined):
		m.Problem = quarantinedPrefix + errors.Unwrap(why).Error()
	case why != nil:
		m.Problem = errors.Unwrap(why).Error()
	case errors.Is(notReady, cluster.ClusterMismatch):
		m.Problem = errors.Unwrap(notReady).Error()
	}
}

// fillPeerStatus fills in the status of a member from its reply, or marks it unreachable. leader is the leader according to
// any member, or empty. Without a leader, lack of contact is not a member's own problem: any member that responds can vote.
func fillPeerStatus(m *pb.ClusterMember, r *peerpb.StatusReply, err error, leader string) {
	if err != nil {
		m.State = pb.ClusterMember_STATE_UNREACHABLE
		m.Problem = "unreachable: " + trimGRPCPrefix(err)
		return
	}
	m.Applied = r.GetApplied()
	m.Version = r.GetVersion()
	m.ReadReplica = r.GetReadReplica()
	m.MaxFeatureLevel = r.GetMaxFeatureLevel()
	m.LastContact = lastContact(time.Duration(r.GetLastContact()))
	if m.State == pb.ClusterMember_STATE_JOINING {
		return
	}
	m.State = raftState(r.GetState())
	if r.Health != nil {
		for name := range (cluster.Health{}).Checks() {
			m.Checks = append(m.Checks, &pb.ClusterHealthCheck{Name: name, Problem: r.Health.Problems[name]})
		}
	}
	readProblem := r.GetHealth().GetProblems()[cluster.CheckRead]
	switch last := time.Duration(r.GetLastContact()); {
	case r.GetQuarantine() != "":
		m.Problem = quarantinedPrefix + r.GetQuarantine()
	case strings.HasPrefix(readProblem, cluster.DiskHung.Error()): // its Raft state is out of date
		m.Problem = readProblem
	case !r.GetHasRoom():
		m.Problem = "disk too full for writes"
	case leader == "":
	case m.Id != leader && last < 0:
		m.Problem = "no contact with the leader"
	case m.Id != leader && last > maxLeaderSilence:
		m.Problem = fmt.Sprintf("last contact with the leader %v ago", last.Round(time.Millisecond))
	case r.GetLeaderId() != "" && r.GetLeaderId() != leader:
		m.Problem = "follows a different leader: " + r.GetLeaderId()
	}
}

// trimGRPCPrefix returns the text of err without the one or two layers of prefixes that gRPC adds.
func trimGRPCPrefix(err error) string {
	text := err.Error()
	if at := strings.LastIndex(text, "desc = "); at >= 0 {
		text = strings.Trim(text[at+len("desc = "):], `"`)
	}
	return strings.TrimPrefix(text, "transport: Error while dialing: ")
}

func lastContact(since time.Duration) *durationpb.Duration {
	if since < 0 {
		return nil
	}
	return durationpb.New(since)
}

func raftState(raft string) pb.ClusterMember_State {
	switch raft {
	case "Leader":
		return pb.ClusterMember_STATE_LEADER
	case "Follower":
		return pb.ClusterMember_STATE_FOLLOWER
	case "Candidate":
		return pb.ClusterMember_STATE_CANDIDATE
	}
	return pb.ClusterMember_STATE_UNSPECIFIED
}
