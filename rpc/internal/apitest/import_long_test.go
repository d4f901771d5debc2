//test:norace-file

package apitest

import (
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func annotatedPrompt(id, session, text string) *pb.ImportRequest {
	return &pb.ImportRequest{Nodes: []*pb.Node{{
		Id: id, SessionId: session, Recording: &pb.Recording{Unstated: []string{"model"}},
		NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session, Content: text}},
	}}}
}

func TestImportKeepsLongTextsWholeAndShowsThemToPlugins(t *testing.T) {
	t.Parallel()
	r := start(t, with(plugged(t, masking("***"))))
	session := r.session().Id
	padding := strings.Repeat("x", 5*graph.MaxContentBytes-3) // the word after it spans two chunks
	for _, created := range []int64{1, 0} {
		if got := must[*pb.ImportResponse](t)(r.importChunks(annotatedPrompt("p", session, padding+"secret."))); got.NodesCreated != created {
			t.Errorf("got %v, want %d created", got, created)
		}
	}
	answer := must[*pb.ResponseNode](t)(r.AddResponse(r.ctx(), &pb.AddResponseRequest{PromptId: "p", Content: "a", TokenUsage: &pb.TokenUsage{}}))
	r.wantContext(answer.Id, obj{"role": "user", "content": padding + "***."})

	_, err := r.importChunks(annotatedPrompt("q", session, padding+"forbidden"))
	fixture.RefusedWith(t, err, codes.InvalidArgument, "refused by plugin guard: is forbidden", "nodes[0].prompt.content")
	_, err = r.importChunks(annotatedPrompt("p", session, padding+"other"))
	fixture.RefusedWith(t, err, codes.AlreadyExists, "", "")
	snap := r.log.Machine.Store().Snapshot()
	defer snap.Close()
	if n, err := snap.View(graph.DefaultTenant).CountNodes(0, pb.NodeType_NODE_TYPE_CHUNK); err != nil || n != 6 {
		t.Errorf("%d chunks, want 6; %v", n, err)
	}
}

func TestImportDropsAnnotationsAtLevel1(t *testing.T) {
	t.Parallel()
	r := startOtherCluster(t, 1)
	session := r.session().Id
	must[*pb.ImportResponse](t)(r.importChunks(annotatedPrompt("p", session, "q")))
	if n := r.nodeByID("p"); n.Recording != nil {
		t.Errorf("stored %v", n)
	}
	_, err := r.importChunks(annotatedPrompt("long", session, strings.Repeat("x", graph.MaxContentBytes+1)))
	wantRefusal(t, err, codes.FailedPrecondition, "FEATURE_LEVEL", "cluster finalize")
}
