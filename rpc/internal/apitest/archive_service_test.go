//test:norace-file

package apitest

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/vaulttest"
)

// archiveRig is a server with a vault.
type archiveRig struct {
	*rig
	graphgrpc.ArchiveServiceClient
	vault  *vaulttest.Faulty
	config archival.Config
}

func startArchiveRigOn(t *testing.T, log *fixture.Log, configure ...func(*rpc.Config)) *archiveRig {
	t.Helper()
	r := startOn(t, log, configure...)
	keys, err := archive.ParseKeyring([]byte(archive.NewKey()))
	if err != nil {
		t.Fatal(err)
	}
	a := &archiveRig{rig: r, ArchiveServiceClient: graphgrpc.NewArchiveServiceClient(r.conn), vault: &vaulttest.Faulty{Vault: vaulttest.Empty(t)}}
	a.config = archival.Config{Graph: r.server.Archives.Graph(), Vault: a.vault, Keys: keys, Spool: t.TempDir(), Logger: hclog.NewNullLogger()}
	r.server.Archives.SetArchiver(archival.New(a.config))
	return a
}

// conversation creates a session with two prompts, tools and an agent, and edges from and to another session.
func (a *archiveRig) conversation() (id, other string) {
	a.t.Helper()
	s, o := a.session(), a.session()
	first := a.prompt(s.Id, "first")
	answer := a.response(first.Id, "answer")
	must[*pb.ToolInvocationNode](a.t)(a.AddToolInvocation(a.ctx(), &pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{ResponseId: answer.Id, ToolName: "search"}}))
	second := a.prompt(s.Id, "second")
	elsewhere := a.prompt(o.Id, "elsewhere")
	agent := a.agent("ada")
	for _, e := range []*pb.Edge{
		{FromNodeId: second.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY},
		{FromNodeId: second.Id, ToNodeId: elsewhere.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES},
		{FromNodeId: elsewhere.Id, ToNodeId: first.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES},
	} {
		must[*pb.Edge](a.t)(a.CreateEdge(a.ctx(), &pb.CreateEdgeRequest{Edge: e}))
	}
	return s.Id, o.Id
}

// graphNow returns all records, in an order that does not depend on when they were written.
func (a *archiveRig) graphNow() []string {
	a.t.Helper()
	lines := a.lines()
	lines = slices.DeleteFunc(lines, func(l string) bool { return strings.Contains(l, "memory_graph_export") })
	slices.Sort(lines)
	return lines
}

func (a *archiveRig) archives() (n int) {
	for _, err := range a.vault.List(a.t.Context()) {
		if err != nil {
			a.t.Fatal(err)
		}
		n++
	}
	return n
}

func TestWhatIsArchivedComesBackAsItWas(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, other := a.conversation()
	ada, bob := a.agent("ada"), a.agent("bob")
	friends := must[*pb.Edge](t)(a.CreateEdge(a.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: ada.Id, ToNodeId: bob.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}}))
	must[*pb.Edge](t)(a.CreateEdge(a.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: id, ToNodeId: ada.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}}))
	before := a.graphNow()
	gone := must[*pb.SessionArchive](t)(a.Archive(a.ctx("idempotency-key", "k"), &pb.ArchiveSessionRequest{SessionId: id}))
	if gone.State != "removed" || gone.Nodes != 5 || len(gone.Sha256) != 64 || gone.Problem != "" {
		t.Errorf("archived: %v", gone)
	}
	stub := must[*pb.Session](t)(a.GetSession(a.ctx(), &pb.GetSessionRequest{SessionId: id}))
	if stub.IsActive || stub.Metadata["archive_id"] != gone.ArchiveId {
		t.Errorf("the session is now %v", stub)
	}
	if _, err := a.AddPrompt(a.ctx(), &pb.AddPromptRequest{SessionId: id, Content: "x"}); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "archive restore") {
		t.Errorf("a prompt for an archived session: %v", err)
	}
	if left := strings.Join(a.graphNow(), ""); strings.Contains(left, "second") || !strings.Contains(left, "elsewhere") {
		t.Errorf("the graph has %s", left)
	}
	if again := must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id})); again.ChangedAt.AsTime() != gone.ChangedAt.AsTime() {
		t.Errorf("archived again: %v", again)
	}
	back := must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
	if back.Archive.State != "restored" || back.EdgesLeftOut != 0 {
		t.Errorf("restored: %v", back)
	}
	if after := a.graphNow(); !slices.Equal(before, after) {
		t.Errorf("the graph was\n%s\nand is\n%s", strings.Join(before, ""), strings.Join(after, ""))
	}

	must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
	if n := a.archives(); n != 1 {
		t.Errorf("the vault has %d archives of one session", n)
	}
	must[*emptypb.Empty](t)(a.DeleteEdge(a.ctx(), &pb.DeleteEdgeRequest{EdgeId: friends.Id}))
	must[*emptypb.Empty](t)(a.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: other}))
	if back := must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id})); back.EdgesLeftOut != 2 {
		t.Errorf("restored without what it refers to: %v", back)
	}
	if strings.Contains(strings.Join(a.graphNow(), ""), friends.Id) {
		t.Error("an edge that was deleted meanwhile and is not of the session has come back")
	}
	must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
	must[*pb.DeleteArchiveResponse](t)(a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id}))
	if _, err := a.GetSession(a.ctx(), &pb.GetSessionRequest{SessionId: id}); status.Code(err) != codes.NotFound || a.archives() != 0 {
		t.Errorf("after its archive was deleted: %v, %d archives", err, a.archives())
	}
}

func TestAVaultThatLiesRemovesNothing(t *testing.T) {
	t.Parallel()
	for name, lie := range map[string]func(*vaulttest.Faulty){
		"stores nothing": func(v *vaulttest.Faulty) {
			v.OnStore = func(i vault.Item) (string, error) { return vaulttest.Prefix + i.Manifest.ArchiveID, nil }
		},
		"is down": func(v *vaulttest.Faulty) {
			v.OnStore = func(vault.Item) (string, error) { return "", errors.New("503") }
		},
		"cuts off": func(v *vaulttest.Faulty) {
			v.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) { return m, p[:len(p)-1] }
		},
		"flips a bit": func(v *vaulttest.Faulty) {
			v.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) { p[len(p)/2] ^= 1; return m, p }
		},
		"gives another": func(v *vaulttest.Faulty) {
			v.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
				m.SessionID = "other"
				m.ArchiveID += "0"
				return m, p
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := startArchiveRig(t)
			id, _ := a.conversation()
			before := a.graphNow()
			lie(a.vault)
			if _, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}); status.Code(err) != codes.Unavailable {
				t.Errorf("got %v", err)
			}
			if !slices.Equal(before, a.graphNow()) {
				t.Error("the graph is another one")
			}
			if told := must[*pb.SessionArchive](t)(a.Show(a.ctx(), &pb.ShowArchiveRequest{SessionId: id})); told.Problem == "" {
				t.Errorf("nobody is told why: %v", told)
			}
			a.vault.OnStore, a.vault.OnOpen = nil, nil
			must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
			must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
			if !slices.Equal(before, a.graphNow()) || a.archives() != 1 {
				t.Errorf("afterwards the graph is another one, or there are %d archives", a.archives())
			}
		})
	}
}

// sweep garbage-collects tombstoned rows, as the leader does.
func (a *archiveRig) sweep() {
	for {
		chore, err := a.log.Machine.GC(fsm.Retention{})
		if err != nil {
			a.t.Fatal(err)
		}
		if chore == nil {
			return
		}
		a.log.Apply(chore)
	}
}

// archiveNow archives a session for the archiver of a test.
func (a *archiveRig) archiveNow(id string) *pb.SessionArchive {
	a.t.Helper()
	return must[*pb.SessionArchive](a.t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
}

func (a *archiveRig) restoreNow(id string) *pb.RestoreSessionResponse {
	a.t.Helper()
	return must[*pb.RestoreSessionResponse](a.t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
}

func (a *archiveRig) hold(id, reason string) *pb.SessionArchive {
	a.t.Helper()
	return must[*pb.SessionArchive](a.t)(a.Hold(a.ctx(), &pb.HoldSessionRequest{SessionId: id, Reason: reason}))
}

func (a *archiveRig) policy(p *pb.RetentionPolicy) *pb.RetentionPolicy {
	a.t.Helper()
	return must[*pb.RetentionPolicy](a.t)(a.SetPolicy(a.ctx(), p))
}

// under opens a session under a policy.
func (a *archiveRig) under(policy string) string {
	a.t.Helper()
	return must[*pb.Session](a.t)(a.CreateSession(a.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": policy}})).Id
}
