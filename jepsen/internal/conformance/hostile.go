package conformance

import (
	"os"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/malformed"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func hostileCases() []Case {
	return []Case{
		{Name: "hostile_fields_get_a_precise_answer_and_change_nothing", Section: "errors", Run: hostileFields},
		{Name: "requests_over_4_MiB_are_refused", Section: "limits", Run: hostileSizes, Calls: []string{batchCreateNodes}},
		{Name: "unknown_fields_are_dropped", Section: "encoding", Run: unknownFields, Calls: []string{addPrompt, getNode}},
	}
}

// hostileFields sends every method a sample of the malformed requests, or all of them in the long form.
func hostileFields(t *testing.T, e *Env) {
	sample := 20
	if os.Getenv("MEMORY_GRAPH_FAULTS") == "long" {
		sample = 0
	}
	var except []string
	if e.target.Size > 1 { // an empty request is valid, and would change the roles that the target names
		except = []string{"Cluster/TransferLeader"}
	}
	malformed.Sweep(budget.Part(budget.Context(t), 8), t, e.own(t).Raw, 1, sample, except...)
}

func hostileSizes(t *testing.T, e *Env) {
	own := e.own(t)
	session := own.session(t).GetId()
	nodes := repeat(6, func(int) *graphpb.Node { return promptNode("", session, strings.Repeat("y", 900_000)) })
	_, err := own.unchecked().BatchCreateNodes(t.Context(), &graphpb.BatchCreateNodesRequest{Nodes: nodes})
	wantStatus(t, err, codes.ResourceExhausted)
	wantEqual(t, "nodes after the refusal", int64(1), own.metrics(t).GetTotalNodes())
	must(own.Graph.BatchCreateNodes(t.Context(), &graphpb.BatchCreateNodesRequest{Nodes: nodes[:4]}))(t)
}

func unknownFields(t *testing.T, e *Env) {
	request := &graphpb.AddPromptRequest{SessionId: e.session(t).GetId(), Content: "q"}
	request.ProtoReflect().SetUnknown([]byte{0xfa, 0x7f, 0x03, 'n', 'e', 'w', 0xf8, 0x3f, 0x01})
	prompt := must(e.Graph.AddPrompt(t.Context(), request))(t)
	got := e.node(t, prompt.GetId())
	if unknown := append(got.ProtoReflect().GetUnknown(), got.GetPrompt().ProtoReflect().GetUnknown()...); len(unknown) > 0 {
		t.Errorf("the record has unknown fields %x", unknown)
	}
}
