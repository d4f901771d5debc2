package operate

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestHealthSuggestsRecoveryOnlyWithoutAMajority(t *testing.T) {
	full := &pb.ClusterMember{Role: pb.ClusterMember_ROLE_VOTER, State: pb.ClusterMember_STATE_FOLLOWER, Problem: "disk too full"}
	lost := &pb.ClusterMember{Role: pb.ClusterMember_ROLE_VOTER, State: pb.ClusterMember_STATE_UNREACHABLE, Problem: "unreachable"}
	replica := &pb.ClusterMember{Role: pb.ClusterMember_ROLE_NON_VOTER, State: pb.ClusterMember_STATE_FOLLOWER, Problem: "disk too full"}
	for _, c := range []struct {
		voters   int32
		members  []*pb.ClusterMember
		want     string
		recovery bool
	}{
		{1, []*pb.ClusterMember{full}, "a majority answers", false},
		{3, []*pb.ClusterMember{full, full, lost}, "a majority answers", false},
		{3, []*pb.ClusterMember{full, lost, lost, replica}, "1 must return", true},
		{3, nil, "2 must return", true},
	} {
		got := healthText(&pb.ClusterHealthResponse{Voters: c.voters, FailureTolerance: -(c.voters/2 + 1)}, c.members)
		if !strings.Contains(got, c.want) || strings.Contains(got, "cluster recover") != c.recovery {
			t.Errorf("%v: got %q, want %q and recovery %t", c.members, got, c.want, c.recovery)
		}
	}
}
