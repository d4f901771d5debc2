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

func TestAnImportFindsARecordThatLevel1StoredWithoutAnnotations(t *testing.T) {
	t.Parallel()
	r := start(t)
	chunk := annotatedPrompt("p", r.session().Id, "q")
	r.storeWithout(func() { must[*pb.ImportResponse](t)(r.importChunks(chunk)) }, "Node.recording")
	if got := must[*pb.ImportResponse](t)(r.importChunks(chunk)); got.NodesCreated != 0 {
		t.Errorf("the second import created %d nodes", got.NodesCreated)
	}
}
