package nodeapi

import (
	"errors"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestHealthOfMembers(t *testing.T) {
	voter := func(id, problem string) *pb.ClusterMember {
		return &pb.ClusterMember{Id: id, Role: pb.ClusterMember_ROLE_VOTER, Problem: problem}
	}
	tests := []struct {
		leader           string
		members          []*pb.ClusterMember
		healthy          bool
		well, tolerance  int32
		firstProblemSays string
	}{
		{"a", []*pb.ClusterMember{voter("a", ""), voter("b", ""), voter("c", "")}, true, 3, 1, ""},
		{"a", []*pb.ClusterMember{voter("a", ""), voter("b", ""), voter("c", "gone")}, false, 2, 0, "gone"},
		{"", []*pb.ClusterMember{voter("a", ""), voter("b", "gone"), voter("c", "gone")}, false, 1, -1, "1 of 3 voters is healthy, 2 are needed"},
		{"", []*pb.ClusterMember{voter("a", "")}, false, 1, 0, "no leader"},
		{"a", []*pb.ClusterMember{voter("a", ""), {Id: "r", Role: pb.ClusterMember_ROLE_NON_VOTER, Problem: "gone"}}, false, 1, 0, "gone"},
	}
	for i, tt := range tests {
		h := clusterHealth(tt.leader, tt.members, time.Minute)
		first := ""
		if len(h.Problems) > 0 {
			first = h.Problems[0]
		}
		if h.Healthy != tt.healthy || h.VotersWell != tt.well || h.FailureTolerance != tt.tolerance || !strings.Contains(first, tt.firstProblemSays) {
			t.Errorf("%d: %v", i, h)
		}
	}
}

// TestHealthExplainsHowToReplaceAVoter that is unreachable, as long as the others have a quorum.
func TestHealthExplainsHowToReplaceAVoter(t *testing.T) {
	members := []*pb.ClusterMember{
		{Id: "a", Role: pb.ClusterMember_ROLE_VOTER}, {Id: "b", Role: pb.ClusterMember_ROLE_VOTER},
		{Id: "c", Role: pb.ClusterMember_ROLE_VOTER, State: pb.ClusterMember_STATE_UNREACHABLE, Problem: "unreachable"},
	}
	tells := func(h *pb.ClusterHealthResponse) bool {
		return strings.Contains(strings.Join(h.Problems, "\n"), "cluster remove NODE")
	}
	if h := clusterHealth("a", members, time.Minute); !tells(h) {
		t.Errorf("got %v, want the command", h)
	}
	if h := clusterHealth("", members[1:], time.Minute); tells(h) {
		t.Errorf("without a leader the removal would be refused: got %v", h)
	}
}

func TestFillPeerStatus(t *testing.T) {
	good := func(change func(*peerpb.StatusReply)) *peerpb.StatusReply {
		r := &peerpb.StatusReply{State: "Follower", LeaderId: "a", HasRoom: true, LastContact: 1e6, Applied: 5, Version: "v1"}
		change(r)
		return r
	}
	tests := []struct {
		reply *peerpb.StatusReply
		err   error
		state pb.ClusterMember_State
		want  string
	}{
		{good(func(*peerpb.StatusReply) {}), nil, pb.ClusterMember_STATE_FOLLOWER, ""},
		{nil, status.Error(codes.Unavailable, "no route"), pb.ClusterMember_STATE_UNREACHABLE, "unreachable: no route"},
		{nil, errors.New("plain"), pb.ClusterMember_STATE_UNREACHABLE, "unreachable: plain"},
		{good(func(r *peerpb.StatusReply) { r.HasRoom = false }), nil, pb.ClusterMember_STATE_FOLLOWER, "disk too full"},
		{good(func(r *peerpb.StatusReply) { r.LastContact = -1 }), nil, pb.ClusterMember_STATE_FOLLOWER, "no contact with the leader"},
		{good(func(r *peerpb.StatusReply) { r.LastContact = 6e9 }), nil, pb.ClusterMember_STATE_FOLLOWER, "last contact with the leader 6s ago"},
		{good(func(r *peerpb.StatusReply) { r.LeaderId = "c" }), nil, pb.ClusterMember_STATE_FOLLOWER, "follows a different leader: c"},
		{good(func(r *peerpb.StatusReply) { r.State = "Candidate" }), nil, pb.ClusterMember_STATE_CANDIDATE, ""},
		{nil, errors.New(`rpc error: code = Unavailable desc = connection error: desc = "transport: Error while dialing: dial tcp 10.0.0.1:50052: refused"`),
			pb.ClusterMember_STATE_UNREACHABLE, "unreachable: dial tcp 10.0.0.1:50052: refused"},
		{good(func(r *peerpb.StatusReply) { r.State = "Shutdown" }), nil, pb.ClusterMember_STATE_UNSPECIFIED, ""},
	}
	for i, tt := range tests {
		m := &pb.ClusterMember{Id: "b"}
		fillPeerStatus(m, tt.reply, tt.err, "a")
		if m.State != tt.state || (tt.want == "") != (m.Problem == "") || !strings.Contains(m.Problem, tt.want) {
			t.Errorf("%d: %v", i, m)
		}
	}
	silent := &pb.ClusterMember{Id: "b"}
	if fillPeerStatus(silent, good(func(r *peerpb.StatusReply) { r.LeaderId, r.LastContact = "", 6e9 }), nil, ""); silent.Problem != "" {
		t.Errorf("without a leader, a member that responds can vote: %v", silent)
	}
}

func TestHealthAsksForANewNodeOnlyUntilTheReplacementVotes(t *testing.T) {
	for _, tt := range []struct {
		healthy, lost string
		asks          bool
	}{
		{"a-1 b-1", "c-1", true},
		{"a-1 b-1 d-1", "c-1", false},
		{"a-1 b-1 d-1 e-1", "c-1", true},
		{"h-1 h-2 h-3 h-4", "h-5", true},
		{"a-1 b-1 d-1 e-1 f-1", "c-1", false},
		{"a-1 b-1 d-1 e-2", "c-1 e-1", true},
		{"a-1 b-1 c-2 d-1 e-2", "c-1 e-1", false},
	} {
		var members []*pb.ClusterMember
		for _, id := range strings.Fields(tt.healthy) {
			members = append(members, &pb.ClusterMember{Id: id, Role: pb.ClusterMember_ROLE_VOTER})
		}
		for _, id := range strings.Fields(tt.lost) {
			members = append(members, &pb.ClusterMember{
				Id: id, Role: pb.ClusterMember_ROLE_VOTER, State: pb.ClusterMember_STATE_UNREACHABLE, Problem: "unreachable",
			})
		}
		got := strings.Join(clusterHealth("a-1", members, time.Minute).Problems, "\n")
		if strings.Contains(got, "new node") != tt.asks || !tt.asks && !strings.Contains(got, "cluster remove c-1") {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}

func TestFailedChecksAreReportedWithoutLoweringTheTolerance(t *testing.T) {
	for _, tt := range []struct {
		leader           string
		failed           map[string]string
		problem, warning string
	}{
		{"b", map[string]string{"read": "stale", "leader": "blocked"}, "a: cannot read or write: blocked", ""},
		{"b", map[string]string{"leader": "in an election"}, "", ""},
		{"b", map[string]string{"indexes": "building"}, "a: building", ""},
		{"b", map[string]string{"plugins": "no module"}, "a: no module", ""},
		{"b", map[string]string{"store": "corrupt"}, "a: corrupt", ""},
		{"b", map[string]string{"join": "another cluster"}, "a: another cluster", ""},
		{"a", map[string]string{"jobs": "no vault"}, "a: no vault", ""},
		{"b", map[string]string{"jobs": "no vault"}, "", "a: no vault"},
	} {
		const voter = pb.ClusterMember_ROLE_VOTER
		members := []*pb.ClusterMember{{Id: "a", Role: voter}, {Id: "b", Role: voter}, {Id: "c", Role: voter}}
		fillPeerStatus(members[0], &peerpb.StatusReply{HasRoom: true, Health: &peerpb.StatusReply_Health{Problems: tt.failed}}, nil, tt.leader)
		h := clusterHealth(tt.leader, members, time.Minute)
		if strings.Join(h.Problems, "|") != tt.problem || strings.Join(h.Warnings, "|") != tt.warning ||
			h.Healthy != (tt.problem == "") || h.FailureTolerance != 1 {
			t.Errorf("%+v: got %v", tt, h)
		}
	}
}

func TestCorruptionIsReportedBesideAFullDisk(t *testing.T) {
	m := &pb.ClusterMember{Id: "a", Role: pb.ClusterMember_ROLE_VOTER}
	health := &peerpb.StatusReply_Health{Problems: map[string]string{cluster.CheckStore: "its store is corrupt"}}
	fillPeerStatus(m, &peerpb.StatusReply{StoreCorrupt: true, Health: health}, nil, "")
	got := strings.Join(clusterHealth("", []*pb.ClusterMember{m}, time.Minute).Problems, "|")
	if !strings.Contains(got, "disk too full") || !strings.Contains(got, "a: its store is corrupt") {
		t.Errorf("got %s", got)
	}
}

func TestHealthOmitsAnEmptyAddress(t *testing.T) {
	for address, want := range map[string]string{"": "a: full", "n1:7000": "a at n1:7000: full"} {
		members := []*pb.ClusterMember{{Id: "a", Address: address, Role: pb.ClusterMember_ROLE_VOTER, Problem: "full"}}
		if got := clusterHealth("a", members, time.Minute).Problems; got[len(got)-1] != want {
			t.Errorf("got %q, want %q last", got, want)
		}
	}
}

func TestHealthSuggestsFinalizeOnceEveryMemberIsUpgraded(t *testing.T) {
	for _, tt := range []struct {
		level, oldestMember uint32
		want                bool
	}{{4, 5, true}, {4, 4, false}, {5, 5, false}, {0, 5, false}} {
		h := &pb.ClusterHealthResponse{Healthy: true}
		addFinalizeHint(h, []*pb.ClusterMember{{MaxFeatureLevel: 5}, {MaxFeatureLevel: tt.oldestMember}}, tt.level)
		if hinted := strings.Contains(strings.Join(h.Warnings, ""), "cluster finalize"); hinted != tt.want || !h.Healthy {
			t.Errorf("%+v: got %v", tt, h)
		}
	}
}

func TestAHungDiskIsTheProblemOfAFormerLeader(t *testing.T) {
	hung := LogError(&cluster.Error{Kind: cluster.DiskHung, Err: errTest}).Error()
	m := &pb.ClusterMember{Id: "n1"}
	health := &peerpb.StatusReply_Health{Problems: map[string]string{cluster.CheckRead: hung}}
	fillPeerStatus(m, &peerpb.StatusReply{State: "Leader", LeaderId: "n1", HasRoom: true, Health: health}, nil, "n2")
	if want := "disk hangs: disk failed"; m.Problem != want {
		t.Errorf("got %q, want %q", m.Problem, want)
	}
}

func TestACommitTimeAheadOfEveryClockIsOnlyAWarning(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	unreachable := &pb.ClusterMember{}
	members := []*pb.ClusterMember{{Clock: timestamppb.New(now.Add(-time.Hour))}, {Clock: timestamppb.New(now)}, unreachable}
	for committed, want := range map[time.Time]string{
		now.Add(-time.Hour):  "",
		now.Add(time.Minute): "",
		now.AddDate(2, 0, 0): "the commit time 2029-01-04T12:00:00Z is ahead of the clock, which shows 2027-01-04T12:00:00Z",
	} {
		h := &pb.ClusterHealthResponse{Healthy: true}
		addCommitTimeWarning(h, members, committed)
		got, _, _ := strings.Cut(strings.Join(h.Warnings, ""), ": ")
		if got != want || !h.Healthy || len(h.Problems) > 0 {
			t.Errorf("commit time %v: got %v, want the warning %q", committed, h, want)
		}
	}
}
