//go:build unix

package workflow_test

import (
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// TestCompleteLLMWorkflow: a prompt from a template, an answer, a tool, another agent; the registry hears of it; the session goes to the vault and comes
// back as it was.
func TestCompleteLLMWorkflow(t *testing.T) {
	const registryKey = "a-registry-key-for-tests-0123456789"
	t.Setenv("REGISTRY_API_KEY", registryKey)
	s := &stage{t: t, dir: t.TempDir()}
	s.prepare()
	s = newStage(t, "--registry-url", s.startSite("registry-server", "REGISTRY_API_KEY", registryKey))

	template := call(s, graphgrpc.MemoryGraphServiceClient.CreateTemplate, &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: "greeting", TemplateText: "Greet {{name}}"}})
	id, answer := s.conversation("ada", "of ada")
	made := call(s, graphgrpc.MemoryGraphServiceClient.InstantiateTemplate, &pb.InstantiateTemplateRequest{TemplateId: template.Id, SessionId: id, VariableValues: map[string]string{"name": "Ada"}})
	agent := call(s, graphgrpc.MemoryGraphServiceClient.CreateNode, &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "editor"}}}})
	for _, e := range []*pb.Edge{
		{FromNodeId: answer, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO}, {FromNodeId: made.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY},
	} {
		call(s, graphgrpc.MemoryGraphServiceClient.CreateEdge, &pb.CreateEdgeRequest{Edge: e})
	}
	s.until("the registry has counted the tokens", func() bool {
		out, err := s.cluster.Command(t.Context(), s.cluster.Nodes[1], "registry", "usage", id, "-o", "json")
		return err == nil && strings.Contains(string(out), "42")
	})

	before := exported(s.run("export"))
	if state := field(t, s.run("archive", "now", id, "-o", "json"), "state"); state != "removed" {
		t.Errorf("archived: %v", state)
	}
	if left := strings.Join(exported(s.run("export")), "\n"); strings.Contains(left, "of ada") || strings.Contains(left, "Greet Ada") {
		t.Errorf("the graph still has %s", left)
	}
	s.run("archive", "restore", id)
	if after := exported(s.run("export")); !slices.Equal(before, after) {
		t.Errorf("the graph was\n%s\nand is\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
}

// TestComplianceWorkflow: policies, a legal hold, and a subject who is forgotten: no byte of any disk has a text of hers afterwards.
func TestComplianceWorkflow(t *testing.T) {
	const planted = "a-planted-text"
	s := newStage(t)
	s.run("archive", "policy", "set", "support", "--days", "30", "--delete", "--default")
	var own []string
	for range 3 {
		id, _ := s.conversation("ada@example.com", planted)
		own = append(own, id)
	}
	other, _ := s.conversation("bob@example.com", "of somebody else")
	s.run("archive", "now", own[0])
	for _, n := range s.cluster.Nodes {
		if _, err := s.cluster.Command(t.Context(), n, "cluster", "snapshot"); err != nil {
			t.Fatal(err)
		}
	}
	if due := string(s.run("archive", "due", "--days-ahead", "31", "-o", "json")); !strings.Contains(due, own[1]) || !strings.Contains(due, other) || strings.Contains(string(s.run("archive", "due", "-o", "json")), other) {
		t.Errorf("due within 31 days are %s", due)
	}
	if len(s.stored()) != 1 {
		t.Errorf("the vault has %q", s.stored())
	}
	if len(having(t, s.path("nodes"), planted)) == 0 {
		t.Fatal("the text is in no file: this test shows nothing")
	}

	s.run("archive", "hold", own[1], "--reason", "case 12")
	if _, err := s.cluster.Command(t.Context(), s.cluster.Nodes[0], "erase", "subject", "user=ada@example.com"); err == nil || !strings.Contains(err.Error(), "case 12") {
		t.Errorf("a subject with a session under a hold is erased: %v", err)
	}
	s.run("archive", "release", own[1])
	receipt := s.path("receipt.json")
	s.run("erase", "subject", "user=ada@example.com", "--receipt", receipt)
	if said := string(s.run("erase", "verify", receipt, "--subject", "user=ada@example.com")); !strings.Contains(said, "valid") {
		t.Errorf("the receipt: %s", said)
	}
	s.bringBack("ada@example.com")
	if _, err := s.cluster.Command(t.Context(), s.cluster.Nodes[0], "erase", "verify", receipt, "--subject", "user=ada@example.com"); err == nil || !strings.Contains(err.Error(), "erase it again") {
		t.Errorf("a session that is older than the erasure is there: %v", err)
	}
	s.run("erase", "subject", "user=ada@example.com")
	call(s, graphgrpc.MemoryGraphServiceClient.GetSession, &pb.GetSessionRequest{SessionId: other})
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	if err := s.cluster.Stop(ctx); err != nil {
		t.Error(err)
	}
	if left := s.stored(); len(left) > 0 {
		t.Errorf("the vault still has %q", left)
	}
	for _, folder := range []string{"nodes", "vault"} {
		if found := having(t, s.path(folder), planted, "ada@example.com"); len(found) > 0 {
			t.Errorf("it is still there: %v", found)
		}
	}
}

// bringBack gives an erased user an old session, as a backup would. An import refuses that, so a new call adds the user.
func (s *stage) bringBack(user string) {
	s.t.Helper()
	old := &pb.Session{Id: uuid.NewString(), IsActive: true, CreatedAt: timestamppb.New(time.Now().Add(-time.Hour))}
	node := &pb.Node{Id: old.Id, CreatedAt: old.CreatedAt, NodeData: &pb.Node_Session{Session: old}}
	stream, err := graphgrpc.NewGraphTransferServiceClient(dial(s.t, s.cluster.Nodes[0])).Import(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	if err := stream.Send(&pb.ImportRequest{Nodes: []*pb.Node{node}}); err != nil {
		s.t.Fatal(err)
	}
	if _, err := stream.CloseAndRecv(); err != nil {
		s.t.Fatal(err)
	}
	named := &pb.RecordCallRequest{
		SessionId: old.Id, SessionMetadata: map[string]string{"user": user}, InputJson: `"Hello again"`, EndTime: timestamppb.Now(),
	}
	if _, err := graphgrpc.NewCallServiceClient(dial(s.t, s.cluster.Nodes[0])).RecordCall(s.t.Context(), named); err != nil {
		s.t.Fatal(err)
	}
}

// TestDisasterRecovery: all nodes are lost. The last backup and the archives bring everything back, but for what was erased since.
func TestDisasterRecovery(t *testing.T) {
	backups := "file://" + t.TempDir()
	s := newStage(t, "--backup-to", backups, "--backup-interval", "1s", "--backup-keep", "0")
	kept, _ := s.conversation("ada", "that stays")
	away, _ := s.conversation("ada", "that is archived")
	before := exported(s.run("export"))
	erased, _ := s.conversation("bob", "that is erased")
	s.run("archive", "now", away)
	revision := uint64(field(t, s.run("cluster", "status", "-o", "json"), "revision").(float64))
	chosen := ""
	s.until("there is a verified backup of all that", func() bool {
		for _, b := range s.backups(backups) {
			if b.Revision >= revision && b.State == "verified" {
				chosen = b.File
			}
		}
		return chosen != ""
	})
	s.run("erase", "session", erased)
	if err := s.cluster.Kill(); err != nil {
		t.Fatal(err)
	}
	for _, n := range s.cluster.Nodes {
		if err := n.Wipe(); err != nil {
			t.Fatal(err)
		}
	}

	restored := s.path("restored")
	if out, err := exec.CommandContext(t.Context(), s.binary, "backup", "restore", backups+"/"+chosen, "--data-dir", restored).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	node := s.alone("restored", "--backup-to", backups)
	conn := dial(t, node)
	graph := graphgrpc.NewMemoryGraphServiceClient(conn)
	s.until("what was erased is forgotten again", func() bool {
		_, err := graph.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: erased})
		return status.Code(err) == codes.NotFound
	})
	if _, err := graphgrpc.NewArchiveServiceClient(conn).Restore(t.Context(), &pb.RestoreSessionRequest{SessionId: away}); err != nil {
		t.Fatal(err)
	}
	if after := exported(s.command(node, "export")); !slices.Equal(before, after) {
		t.Errorf("without what was erased the graph was\n%s\nand is\n%s", strings.Join(before, "\n"), strings.Join(after, "\n"))
	}
	if _, err := graph.GetSession(t.Context(), &pb.GetSessionRequest{SessionId: kept}); err != nil {
		t.Error(err)
	}
	// For all that the restored graph knows, the old cluster may still run and have its archives in the same vault.
	remove := &pb.DeleteArchiveRequest{SessionId: away}
	if _, err := graphgrpc.NewArchiveServiceClient(conn).Delete(t.Context(), remove); status.Code(err) != codes.FailedPrecondition || len(s.stored()) != 1 {
		t.Errorf("an archive that may be another cluster's: %v, left are %q", err, s.stored())
	}
	s.command(node, "cluster", "jobs", "resume", "archive-deletion")
	if _, err := graphgrpc.NewArchiveServiceClient(conn).Delete(t.Context(), remove); err != nil || len(s.stored()) != 0 {
		t.Errorf("%v, left are %q", err, s.stored())
	}
}

// listed is one line of `backup list`.
type listed struct {
	File, State string
	Revision    uint64
}

func (s *stage) backups(where string) []listed {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), s.binary, "backup", "list", where, "-o", "json")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatal(err)
	}
	var list struct{ Files []listed }
	if err := json.Unmarshal(out, &list); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	return list.Files
}
