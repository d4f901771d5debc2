//test:norace-file

package apitest

import (
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestOTLPSpansOfAThreadJoinTheSessionOfItsCheckpoints(t *testing.T) {
	t.Parallel()
	files := must[[]string](t)(filepath.Glob("testdata/otlp-threads/*.pb"))
	if len(files) == 0 {
		t.Fatal("no captures")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			whole := readRequests(t, []string{file})
			for _, requests := range [][]proto.Message{whole, singly(whole)} {
				r := startNodes(t, 1)[0]
				r.putCheckpoints(checkpointOf("t1", "1", "state"))
				thread := r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)[0].Id
				r.ingest(requests...)
				want := 1
				if strings.Contains(file, "openllmetry") { // it traces the construction of the agent, outside any thread
					want = 2
				}
				sessions := r.nodesOf(pb.NodeType_NODE_TYPE_SESSION)
				if len(sessions) != want || r.nodeByID(thread).GetSession().Metadata["user_id"] != "ada" {
					t.Fatalf("sessions: %v", sessions)
				}
				calls := 0
				for _, n := range r.nodesOf(pb.NodeType_NODE_TYPE_RESPONSE) {
					if n.Recording.Inferred || n.SessionId != thread {
						continue
					}
					calls++
					if strings.Contains(file, "langsmith-agents") { // only the name of a span has the agent
						continue
					}
					if id := n.Recording.Call.AgentId; id == "" || r.nodeByID(id).GetAgent().GetName() != "desk" {
						t.Errorf("the agent of a call is %q", id)
					}
				}
				if calls != 2 {
					t.Errorf("%d calls, want 2", calls)
				}
			}
		})
	}
}
