package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// faultyVault is a directory vault with injectable faults. It assigns its own archive ids.
type faultyVault struct {
	vault.Vault
	store func(vault.Item) (id string, err error)                   // instead of storing, when set
	open  func(archive.Manifest, []byte) (archive.Manifest, []byte) // what it returns, when set
	calls atomic.Int64
}

func (v *faultyVault) Store(ctx context.Context, i vault.Item) (string, error) {
	v.calls.Add(1)
	if v.store != nil {
		return v.store(i)
	}
	return v.keep(ctx, i)
}

// ownName is the prefix of this vault's ids.
const ownName = "v-"

func (v *faultyVault) keep(ctx context.Context, i vault.Item) (string, error) {
	id, err := v.Vault.Store(ctx, i)
	return ownName + id, err
}

// named returns the directory's id for an archive, or an id that does not exist.
func named(id string) string {
	if own, ok := strings.CutPrefix(id, ownName); ok {
		return own
	}
	return "unknown-" + id
}

func (v *faultyVault) Delete(ctx context.Context, id string) error {
	return v.Vault.Delete(ctx, named(id))
}

func (v *faultyVault) Stat(ctx context.Context, id string) (archive.Manifest, error) {
	return v.Vault.Stat(ctx, named(id))
}

func (v *faultyVault) SetManifest(ctx context.Context, id string, m archive.Manifest) error {
	return v.Vault.SetManifest(ctx, named(id), m)
}

func (v *faultyVault) ApplyPolicy(ctx context.Context, id, policy string) error {
	return v.Vault.ApplyPolicy(ctx, named(id), policy)
}

func (v *faultyVault) Open(ctx context.Context, id string) (archive.Manifest, io.ReadCloser, error) {
	m, payload, err := v.Vault.Open(ctx, named(id))
	if err != nil || v.open == nil {
		return m, payload, err
	}
	defer payload.Close()
	text, err := io.ReadAll(payload)
	m, text = v.open(m, text)
	return m, io.NopCloser(bytes.NewReader(text)), err
}

// archiveRig is a server with a vault.
type archiveRig struct {
	*rig
	graphgrpc.ArchiveServiceClient
	vault  *faultyVault
	config archival.Config
}

func startArchiveRig(t *testing.T, configure ...func(*Config)) *archiveRig {
	t.Helper()
	return startArchiveRigOn(t, newMemoryLog(t), configure...)
}

func startArchiveRigOn(t *testing.T, log *memoryLog, configure ...func(*Config)) *archiveRig {
	t.Helper()
	r := startOn(t, log, configure...)
	folder, err := vault.Open("file://"+t.TempDir(), vault.Options{Spool: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := folder.Close(); err != nil {
			t.Error(err)
		}
	})
	keys, err := archive.ParseKeyring([]byte(archive.NewKey()))
	if err != nil {
		t.Fatal(err)
	}
	a := &archiveRig{rig: r, ArchiveServiceClient: graphgrpc.NewArchiveServiceClient(r.conn), vault: &faultyVault{Vault: folder}}
	a.config = archival.Config{Graph: r.server.Archives(), Vault: a.vault, Keys: keys, Spool: t.TempDir(), Logger: hclog.NewNullLogger()}
	r.server.SetArchiver(archival.New(a.config))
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
	for name, lie := range map[string]func(*faultyVault){
		"stores nothing": func(v *faultyVault) {
			v.store = func(i vault.Item) (string, error) { return ownName + i.Manifest.ArchiveID, nil }
		},
		"is down": func(v *faultyVault) { v.store = func(vault.Item) (string, error) { return "", errors.New("503") } },
		"cuts off": func(v *faultyVault) {
			v.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) { return m, p[:len(p)-1] }
		},
		"flips a bit": func(v *faultyVault) {
			v.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) { p[len(p)/2] ^= 1; return m, p }
		},
		"gives another": func(v *faultyVault) {
			v.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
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
			a.vault.store, a.vault.open = nil, nil
			must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
			must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
			if !slices.Equal(before, a.graphNow()) || a.archives() != 1 {
				t.Errorf("afterwards the graph is another one, or there are %d archives", a.archives())
			}
		})
	}
}

func TestASessionThatIsWrittenToMeanwhileStays(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	a.vault.store = func(i vault.Item) (string, error) {
		a.vault.store = nil
		a.prompt(id, "late")
		return a.vault.keep(t.Context(), i)
	}
	_, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "written to") {
		t.Errorf("got %v", err)
	}
	if !strings.Contains(strings.Join(a.graphNow(), ""), "late") {
		t.Error("what was written is gone")
	}
	must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
	must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
	if all := strings.Join(a.graphNow(), ""); !strings.Contains(all, "late") || a.archives() != 1 {
		t.Errorf("what was written late did not come back, or there are %d archives", a.archives())
	}
}

// crashingGraph simulates a crash of the archiver at a step, before or after the step commits.
type crashingGraph struct {
	archival.Graph
	at, steps int
	after     bool
}

var errDied = errors.New("killed")

func (d *crashingGraph) Step(ctx context.Context, s *logpb.SetArchive) error {
	d.steps++
	if d.steps < d.at {
		return d.Graph.Step(ctx, s)
	}
	if d.steps == d.at && d.after {
		_ = d.Graph.Step(ctx, s)
	}
	return errDied
}

func (d *crashingGraph) Restore(ctx context.Context, i *logpb.Import) (int64, error) {
	if d.steps >= d.at {
		return 0, errDied
	}
	return d.Graph.Restore(ctx, i)
}

// Archival and restore are interrupted at each step.
func TestACrashAtAnyArchivalStepLosesNothing(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	before := a.graphNow()
	for at := 1; at <= 6; at++ {
		for _, after := range []bool{false, true} {
			c := a.config
			c.Graph = &crashingGraph{Graph: c.Graph, at: at, after: after}
			_ = archival.New(c).Archive(t.Context(), id) // there is no sixth step
			must[*pb.SessionArchive](t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
			if err := archival.New(a.config).Tidy(t.Context()); err != nil {
				t.Error(err)
			}
			if n := a.archives(); n != 1 {
				t.Errorf("killed at step %d: the vault has %d archives", at, n)
			}
			c.Graph = &crashingGraph{Graph: a.config.Graph, at: at, after: after}
			_, _ = archival.New(c).Restore(t.Context(), id)
			a.await(func() bool { // the rows of an abandoned restore are collected first
				a.sweep()
				_, err := a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id})
				return err == nil
			})
			if !slices.Equal(before, a.graphNow()) {
				t.Fatalf("killed at step %d: the graph is another one", at)
			}
		}
	}
}

// sweep garbage-collects tombstoned rows, as the leader does.
func (a *archiveRig) sweep() {
	for {
		chore, err := a.log.machine.Chore(fsm.Retention{})
		if err != nil {
			a.t.Fatal(err)
		}
		if chore == nil {
			return
		}
		a.log.apply(chore)
	}
}

// silent discards progress reports.
func silent(archival.Progress) error { return nil }

func TestIdleSessionsAreArchivedOldestFirst(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	var ids []string
	for range 3 {
		ids = append(ids, a.session().Id)
	}
	a.prompt(ids[1], "still at it") // each write advances the log's clock by a second
	c := a.config
	c.Idle = 3 * time.Second / 2 // and one more for the sweep
	archiver := archival.New(c)
	if p, err := archiver.Sweep(t.Context(), c.Idle, silent); p.Archived != 2 || p.Failed != 0 || err != nil {
		t.Errorf("%+v: %v", p, err)
	}
	r := must[*pb.ListArchivesResponse](t)(a.ArchiveServiceClient.List(a.ctx(), &pb.ListArchivesRequest{Limit: 1}))
	if len(r.Archives) != 1 || r.Archives[0].SessionId != ids[0] || r.NextPageToken == "" {
		t.Errorf("first page: %v", r)
	}
	r = must[*pb.ListArchivesResponse](t)(a.ArchiveServiceClient.List(a.ctx(), &pb.ListArchivesRequest{PageToken: r.NextPageToken}))
	if len(r.Archives) != 1 || r.Archives[0].SessionId != ids[2] || r.NextPageToken != "" {
		t.Errorf("second page: %v", r)
	}
	must[*pb.RestoreSessionResponse](t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: ids[0]}))
	if p, err := archiver.Sweep(t.Context(), c.Idle, silent); p.Archived+p.Failed != 1 || err != nil { // the session that was still in use, but not the one just restored
		t.Errorf("then %+v: %v", p, err)
	}
	if _, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: "x"}); status.Code(err) != codes.InvalidArgument {
		t.Errorf("got %v", err)
	}
}
