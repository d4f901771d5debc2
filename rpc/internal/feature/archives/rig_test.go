package archives

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/jsonl"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/vaulttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/retention"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// A rig is the service with an archiver and a vault.
type rig struct {
	*graphtest.Graph
	*Service
	policies *retention.Service
	vault    *vaulttest.Faulty
	config   archival.Config
}

func start(t *testing.T) *rig {
	g := graphtest.New(t, usage.Consumer(nil))
	s := &Service{Engine: g.Engine, KeepQuarantined: g.KeepQuarantined, KeepSubjects: g.KeepSubjects, AroundDeletion: g.AroundDeletion}
	a := &rig{Graph: g, Service: s, policies: &retention.Service{Engine: g.Engine}, vault: &vaulttest.Faulty{Vault: vaulttest.Empty(t)}}
	s.PreviewPolicy = a.policies.Preview
	keys := txntest.Must(archive.ParseKeyring([]byte(archive.NewKey())))(t)
	a.config = archival.Config{Graph: s.Graph(), Vault: a.vault, Keys: keys, Spool: t.TempDir(), Logger: g.Logger}
	s.SetArchiver(archival.New(a.config))
	return a
}

func (a *rig) export() []*pb.ExportResponse {
	exporter := &transfer.Service{Engine: a.Service.Engine}
	return txntest.Must(graphtest.Collect(a.T.Context(), exporter.Export, &pb.ExportRequest{}))(a.T)
}

// graphNow returns all records, in an order that does not depend on when they were written.
func (a *rig) graphNow() []string {
	var text []byte
	for _, m := range a.export() {
		text = jsonl.AppendRecords(text, m.Nodes, m.Edges)
	}
	return slices.Sorted(strings.Lines(string(text)))
}

// conversation creates a session with two prompts, tools and an agent, and edges from and to another session.
func (a *rig) conversation() (id, other string) {
	a.T.Helper()
	s, o := a.Session(), a.Session()
	first := a.Prompt(s.Id, "first")
	answer := a.Response(first.Id, "answer")
	txntest.Must(a.AddToolInvocation(a.T.Context(), &pb.AddToolInvocationRequest{ToolInvocation: &pb.ToolInvocationNode{ResponseId: answer.Id, ToolName: "search"}}))(a.T)
	second := a.Prompt(s.Id, "second")
	elsewhere := a.Prompt(o.Id, "elsewhere")
	agent := a.Agent("ada")
	for _, e := range []*pb.Edge{
		{FromNodeId: second.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY},
		{FromNodeId: second.Id, ToNodeId: elsewhere.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES},
		{FromNodeId: elsewhere.Id, ToNodeId: first.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES},
	} {
		txntest.Must(a.CreateEdge(a.T.Context(), &pb.CreateEdgeRequest{Edge: e}))(a.T)
	}
	return s.Id, o.Id
}

func (a *rig) archives() (n int) {
	for _, err := range a.vault.List(a.T.Context()) {
		if err != nil {
			a.T.Fatal(err)
		}
		n++
	}
	return n
}

// sweep garbage-collects tombstoned rows, as the leader does.
func (a *rig) sweep() {
	for {
		chore, err := a.Machine.GC(fsm.Retention{})
		if err != nil {
			a.T.Fatal(err)
		}
		if chore == nil {
			return
		}
		txntest.Must(a.Log.Propose(a.T.Context(), chore))(a.T)
	}
}

// silent discards progress reports.
func silent(archival.Progress) error { return nil }

// archiveNow archives a session for the archiver of a test.
func (a *rig) archiveNow(id string) *pb.SessionArchive {
	a.T.Helper()
	return txntest.Must(a.Archive(a.T.Context(), &pb.ArchiveSessionRequest{SessionId: id}))(a.T)
}

func (a *rig) restoreNow(id string) *pb.RestoreSessionResponse {
	a.T.Helper()
	return txntest.Must(a.Restore(a.T.Context(), &pb.RestoreSessionRequest{SessionId: id}))(a.T)
}

func (a *rig) hold(id, reason string) *pb.SessionArchive {
	a.T.Helper()
	return txntest.Must(a.Hold(a.T.Context(), &pb.HoldSessionRequest{SessionId: id, Reason: reason}))(a.T)
}

func (a *rig) policy(p *pb.RetentionPolicy) *pb.RetentionPolicy {
	a.T.Helper()
	return txntest.Must(a.policies.SetPolicy(a.T.Context(), p))(a.T)
}

// under opens a session under a policy.
func (a *rig) under(policy string) string {
	a.T.Helper()
	return txntest.Must(a.CreateSession(a.T.Context(), &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": policy}}))(a.T).Id
}

// deadVault deletes nothing.
type deadVault struct{ vault.Vault }

func (deadVault) Delete(context.Context, string) error { return errors.New("no route to the host") }
