package render

import (
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestSessionTreeShowsAResentTurnOnce(t *testing.T) {
	s := &SessionTree{}
	for i, question := range []string{"Given the policy: how long?", "how long?"} {
		recording := &pb.Recording{Inferred: i > 0}
		s.nodes = append(s.nodes, &pb.Node{
			Id: question, Type: pb.NodeType_NODE_TYPE_PROMPT, Recording: recording,
			NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: question}},
		}, &pb.Node{
			Id: "answer to " + question, Type: pb.NodeType_NODE_TYPE_RESPONSE, Recording: recording,
			NodeData: &pb.Node_Response{Response: &pb.ResponseNode{PromptId: question, Content: "A year."}},
		})
	}
	if tree := DrawSessionTree(s, TreeOptions{Width: DefaultWidth}); !strings.Contains(tree, "prompt  how long?") {
		t.Errorf("the line of the prompt is not the question:\n%s", tree)
	}
	tree := DrawSessionTree(s, TreeOptions{Full: true})
	for _, text := range []string{"the policy", "how long?", "A year.", "2 resent messages", "1 prompt, 1 response"} {
		if n := strings.Count(tree, text); n != 1 {
			t.Errorf("%q appears %d times in\n%s", text, n, tree)
		}
	}
	if d, err := NewSessionDocument(s); err != nil || d.Totals.Prompts != 2 {
		t.Errorf("the document has %d prompts, want both: %v", d.Totals.Prompts, err)
	}
}

func TestSessionTreeLeavesOutCallsAboutTheConversation(t *testing.T) {
	s := &SessionTree{}
	for id, call := range map[string]*pb.ModelCall{"answer": {Service: "shop"}, "judge": {Aside: true}, "facts": {Service: "memory-extraction"}} {
		n := &pb.Node{Id: id, Type: pb.NodeType_NODE_TYPE_RESPONSE, Recording: &pb.Recording{Call: call}}
		s.add(&pb.ExportResponse{Nodes: []*pb.Node{n}})
	}
	if len(s.nodes) != 1 || s.nodes[0].Id != "answer" {
		t.Errorf("got %v, want only the answer", s.nodes)
	}
}
