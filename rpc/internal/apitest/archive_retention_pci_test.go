//test:norace-file

package apitest

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// startPCI returns a server that has the policy `cards` of level pci.
func startPCI(t *testing.T) *archiveRig {
	a := startArchiveRig(t, guarded(t, "mask"))
	set, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_SetPlugin{SetPlugin: &logpb.SetPlugin{Setting: &logpb.PluginSetting{
		Name: "pii_redactor", Digest: "1.0.0", Enabled: true, OnError: "refuse", Config: []byte("{}"),
	}}}})
	if err = errors.Join(err, a.log.Apply(set).Err); err != nil {
		t.Fatal(err)
	}
	a.policy(&pb.RetentionPolicy{Name: "cards", Level: "pci"})
	return a
}

func TestPCISessionsRefuseCheckpoints(t *testing.T) {
	t.Parallel()
	a := startPCI(t)
	refused := func(thread string, metadata map[string]string) {
		t.Helper()
		req := checkpointOf(thread, "2", testCard)
		req.SessionMetadata = metadata
		_, err := a.checkpoints().Put(a.ctx(), req)
		wantRefusal(t, err, codes.FailedPrecondition, txn.ReasonLevelUnmet, "refuses checkpoints")
	}
	unmet := func() string {
		return must[*pb.ListRetentionPoliciesResponse](t)(a.ListPolicies(a.ctx(), &pb.ListRetentionPoliciesRequest{})).Policies[0].Unmet
	}
	earlier := a.putCheckpoints(checkpointOf("earlier", "1", "text"))
	a.record(obj{"session_key": "calls", "session_metadata": obj{"retention_policy": "cards"}, "input": "a", "output": "b"})
	refused("calls", nil)
	refused("new", map[string]string{"retention_policy": "cards"})
	refused("earlier", map[string]string{"retention_policy": "cards"})
	if got := unmet(); got != "" {
		t.Errorf("without checkpoints the policy is unmet: %s", got)
	}
	a.policy(&pb.RetentionPolicy{Name: "cards", Level: "pci", IsDefault: true})
	refused("earlier", nil)
	if got := unmet(); !strings.Contains(got, earlier) {
		t.Errorf("with checkpoints in session %s: unmet is %q", earlier, got)
	}
	if n := a.logged(testCard); n > 0 {
		t.Errorf("%d commands have the card", n)
	}
}

func TestPCISessionsRefuseImportsThatPluginsDoNotRead(t *testing.T) {
	t.Parallel()
	source, a := start(t), startPCI(t)
	source.putCheckpoints(checkpointOf("t", "1", testCard))
	chunks, _, _ := source.export()
	plain := must[*pb.ImportResponse](t)(a.importChunks(&pb.ImportRequest{Nodes: chat("plain").Nodes, WithoutPlugins: true}))
	a.policy(&pb.RetentionPolicy{Name: "cards", Level: "pci", IsDefault: true})
	_, err := a.importChunks(chunks...)
	wantRefusal(t, err, codes.FailedPrecondition, txn.ReasonLevelUnmet, "refuses checkpoints")
	response := &pb.ResponseNode{PromptId: a.prompt(a.under("cards"), "a").Id, Content: testCard, TokenUsage: &pb.TokenUsage{}}
	_, err = a.importChunks(&pb.ImportRequest{WithoutPlugins: true, Nodes: []*pb.Node{
		{Id: "r", Type: pb.NodeType_NODE_TYPE_RESPONSE, NodeData: &pb.Node_Response{Response: response}},
	}})
	wantRefusal(t, err, codes.FailedPrecondition, txn.ReasonLevelUnmet, "refuses an import without plugins")
	again := must[*pb.ImportResponse](t)(a.importChunks(&pb.ImportRequest{Nodes: chat("plain").Nodes, WithoutPlugins: true}))
	if again.NodesUnchanged != plain.NodesCreated || a.logged(testCard) > 0 {
		t.Errorf("a repeated import: %v; %d commands have the card", again, a.logged(testCard))
	}
}

func TestPCISessionsStoreNoBinaryData(t *testing.T) {
	t.Parallel()
	a := startPCI(t)
	scan := base64.StdEncoding.EncodeToString([]byte("%PDF-1.4 " + testCard))
	input := say(obj{"role": "user", "content": []any{
		obj{"type": "text", "text": "see this"}, obj{"type": "file", "file": obj{"file_data": "data:application/pdf;base64," + scan}},
	}})
	reply := a.record(obj{"session_key": "pci", "session_metadata": obj{"retention_policy": "cards"}, "input": input, "output": "ok"})
	a.wantContext(reply.ResponseId, obj{"role": "user", "content": "see this", "changed": true})
	if len(reply.Refused) != 1 || reply.Refused[0].Field != "input[0].content" || a.logged(scan) > 0 {
		t.Errorf("refused %v; %d commands have the file", reply.Refused, a.logged(scan))
	}
	a.turn("other", input[0], "a:ok")
}
