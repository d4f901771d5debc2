package console

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAJobThatIsNotConfiguredIsOff(t *testing.T) {
	const running = pb.ClusterJob_MODE_RUNNING
	for job, want := range map[*pb.ClusterJob]string{
		{NodeId: "n1", Mode: running, LacksSettings: true}:                          "off",
		{Mode: running, Due: true, Detail: "not configured on this node"}:           "off",
		{NodeId: "n1", Mode: pb.ClusterJob_MODE_OFF}:                                "off",
		{NodeId: "n1", Mode: running, Detail: "runs when there is work"}:            "enabled",
		{NodeId: "n1", Mode: running, Failure: "no endpoint; set --evaluation-url"}: "failing",
		{Mode: pb.ClusterJob_MODE_PAUSED}:                                           "paused",
		{NodeId: "n1", Due: true}:                                                   "due",
		{NodeId: "n1"}:                                                              "idle",
	} {
		if got := new(clusterView).StateOf(job); got != want {
			t.Errorf("%v: got %q, want %q", job, got, want)
		}
	}
}
