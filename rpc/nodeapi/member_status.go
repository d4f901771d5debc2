package nodeapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// memberStatusTimeout is how long a member may take to say how it is.
	memberStatusTimeout = 2 * time.Second
	// maxLeaderSilence is how long ago a voter that is well has heard from the leader at most, and behind how many log entries it lacks.
	maxLeaderSilence = 5 * time.Second
	maxLag           = 20_000
)

// Status tells who leads and who belongs to the cluster, as this node knows it, with or without a leader.
func (h *localAdmin) Status(ctx context.Context) (*pb.ClusterStatusResponse, error) {
	s, err := h.node.Status()
	if err != nil {
		return nil, err
	}
	sys := h.node.Machine().Store().System()
	return &pb.ClusterStatusResponse{
		ClusterId: s.ClusterID, Leader: s.Leader.NodeID, Term: s.Term, Revision: uint64(fsm.Revision(sys)),
		Members: h.listMembers(ctx, s), AnsweredBy: s.NodeID, Lineage: fmt.Sprintf("%08x", sys.Lineage), FeatureLevel: sys.FeatureLevel,
	}, nil
}

// Members tells all that is known of each member.
func (h *localAdmin) Members(ctx context.Context) (*pb.ClusterMembersResponse, error) {
	s, err := h.node.Status()
	if err != nil {
		return nil, err
	}
	return &pb.ClusterMembersResponse{Members: h.listMembers(ctx, s)}, nil
}

// Health says what is wrong with the cluster.
func (h *localAdmin) Health(ctx context.Context) (*pb.ClusterHealthResponse, error) {
	s, err := h.node.Status()
	if err != nil {
		return nil, err
	}
	if h.members != nil {
		if why := h.members.Outside(); why != "" {
			return &pb.ClusterHealthResponse{Problems: []string{why}}, nil
		}
	}
	return clusterHealth(s.Leader.NodeID, h.listMembers(ctx, s)), nil
}

// clusterHealth judges members.
func clusterHealth(leader string, members []*pb.ClusterMember) *pb.ClusterHealthResponse {
	r := &pb.ClusterHealthResponse{Leader: leader}
	for _, m := range members {
		well := m.Problem == ""
		if m.Role == pb.ClusterMember_ROLE_VOTER && m.State != pb.ClusterMember_STATE_JOINING {
			r.Voters++
			if well {
				r.VotersWell++
			}
		}
		if !well {
			r.Problems = append(r.Problems, fmt.Sprintf("%s at %s: %s", m.Id, m.Address, m.Problem))
		}
	}
	r.FailureTolerance = r.VotersWell - (r.Voters/2 + 1)
	if leader != "" && r.FailureTolerance >= 0 && slices.ContainsFunc(members, isUnreachableVoter) {
		r.Problems = append(r.Problems, "for a voter that does not come back start a new node that joins, or take it out: memory-graph cluster remove NODE")
	}
	if leader == "" {
		r.Problems = append([]string{"nobody leads: writes and linearizable reads wait"}, r.Problems...)
	}
	if r.FailureTolerance < 0 {
		r.Problems = append([]string{fmt.Sprintf("%d of %d voters are well, %d are needed", r.VotersWell, r.Voters, r.Voters/2+1)}, r.Problems...)
	}
	r.Healthy = len(r.Problems) == 0
	return r
}

func isUnreachableVoter(m *pb.ClusterMember) bool {
	return m.Role == pb.ClusterMember_ROLE_VOTER && m.State == pb.ClusterMember_STATE_UNREACHABLE
}

// listMembers asks every member, and every node that is about to become one, how it is.
func (h *localAdmin) listMembers(ctx context.Context, s cluster.Status) []*pb.ClusterMember {
	live := map[string]membership.Server{}
	if h.members != nil {
		for _, server := range h.members.Servers() {
			live[string(server.ID)] = server
		}
	}
	var members []*pb.ClusterMember
	for _, server := range s.Members.Servers {
		m := &pb.ClusterMember{Id: server.NodeID, Address: server.Address, Role: pb.ClusterMember_ROLE_NON_VOTER, ApiAddress: live[server.NodeID].API}
		if server.Voter {
			m.Role = pb.ClusterMember_ROLE_VOTER
		}
		members = append(members, m)
	}
	for _, server := range live {
		ours := server.ClusterID == "" || server.ClusterID == s.ClusterID && server.Role != membership.RoleRemoved
		if _, member := s.Members.Find(string(server.ID)); !member && ours {
			members = append(members, &pb.ClusterMember{
				Id: string(server.ID), Address: server.Address, Role: pb.ClusterMember_ROLE_NON_VOTER, State: pb.ClusterMember_STATE_JOINING, ApiAddress: server.API,
			})
		}
	}
	slices.SortFunc(members, func(a, b *pb.ClusterMember) int { return cmp.Compare(a.Id, b.Id) })
	h.fillStatuses(ctx, s, members)
	return members
}

// fillStatuses fills in what the members say of themselves.
func (h *localAdmin) fillStatuses(ctx context.Context, s cluster.Status, members []*pb.ClusterMember) {
	ctx, cancel := context.WithTimeout(ctx, memberStatusTimeout)
	defer cancel()
	replies := make([]*peerpb.StatusReply, len(members))
	problems := make([]error, len(members))
	var waiting sync.WaitGroup
	for i, m := range members {
		if m.Id != s.NodeID {
			waiting.Go(func() { replies[i], problems[i] = h.node.PeerStatus(ctx, m.Id, m.Address) })
		}
	}
	waiting.Wait()
	committed, leader := s.Committed, s.Leader.NodeID
	for _, r := range replies {
		committed, leader = max(committed, r.GetCommitted()), cmp.Or(leader, r.GetLeaderId())
	}
	for i, m := range members {
		if m.Id == s.NodeID {
			h.fillLocalStatus(s, m, leader)
		} else {
			fillPeerStatus(m, replies[i], problems[i], leader)
		}
		// Of one that says nothing nobody knows what it has: it may be nothing.
		m.Lag = committed - min(committed, m.Applied)
		if m.Problem == "" && m.Lag > maxLag {
			m.Problem = fmt.Sprintf("it lags %d log entries behind", m.Lag)
		}
	}
}

// quarantinedPrefix begins what is said of a member in quarantine.
const quarantinedPrefix = "it is in quarantine: "

// fillLocalStatus is what this node says of itself. leader is whom anybody follows, empty when nobody leads: then hearing from none is
// nobody's own problem, and whoever answers can vote.
func (h *localAdmin) fillLocalStatus(s cluster.Status, m *pb.ClusterMember, leader string) {
	m.State, m.Applied, m.Version, m.MaxFeatureLevel = raftState(s.State), s.Applied, h.version, fsm.FeatureLevel
	m.LastContact = lastContact(s.LastContact)
	if h.members == nil {
		m.Address = "" // Raft's name for a node that nobody dials
	}
	switch why := h.node.Unfit(); {
	case errors.Is(why, cluster.Quarantined):
		m.Problem = quarantinedPrefix + errors.Unwrap(why).Error()
	case why != nil:
		m.Problem = errors.Unwrap(why).Error()
	case s.Disk.Refusing:
		m.Problem = "its disk is too full for writes"
	case leader != "" && leader != s.NodeID && s.LastContact > maxLeaderSilence:
		m.Problem = fmt.Sprintf("it last heard from the leader %v ago", s.LastContact.Round(time.Millisecond))
	}
}

// fillPeerStatus is what another node says of itself, or that it says nothing.
func fillPeerStatus(m *pb.ClusterMember, r *peerpb.StatusReply, err error, leader string) {
	if err != nil {
		m.State, m.Problem = pb.ClusterMember_STATE_UNREACHABLE, "it does not answer: "+trimGRPCPrefix(err)
		return
	}
	m.Applied, m.Version, m.ReadReplica, m.MaxFeatureLevel = r.GetApplied(), r.GetVersion(), r.GetReadReplica(), r.GetMaxFeatureLevel()
	m.LastContact = lastContact(time.Duration(r.GetLastContact()))
	if m.State == pb.ClusterMember_STATE_JOINING {
		return
	}
	m.State = raftState(r.GetState())
	switch last := time.Duration(r.GetLastContact()); {
	case r.GetQuarantine() != "":
		m.Problem = quarantinedPrefix + r.GetQuarantine()
	case !r.GetHasRoom():
		m.Problem = "its disk is too full for writes"
	case leader == "":
	case m.Id != leader && last < 0:
		m.Problem = "it has not heard from the leader"
	case m.Id != leader && last > maxLeaderSilence:
		m.Problem = fmt.Sprintf("it last heard from the leader %v ago", last.Round(time.Millisecond))
	case r.GetLeaderId() != "" && r.GetLeaderId() != leader:
		m.Problem = "it follows " + r.GetLeaderId()
	}
}

// trimGRPCPrefix is an error without what gRPC puts around it, once or twice.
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
