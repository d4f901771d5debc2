package rpc

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// archiveNow archives a session for the archiver of a test.
func (a *archiveRig) archiveNow(id string) *pb.SessionArchive {
	a.t.Helper()
	return must[*pb.SessionArchive](a.t)(a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}))
}

func (a *archiveRig) restoreNow(id string) *pb.RestoreSessionResponse {
	a.t.Helper()
	return must[*pb.RestoreSessionResponse](a.t)(a.Restore(a.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
}

// While the first archiver uploads, a template that the session uses changes, and a second archiver finishes with a
// different export.
func TestTwoThatArchiveOneSessionLoseNothing(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	tpl, id := a.template(), a.session().Id
	use := func(session string) {
		must[*pb.PromptNode](t)(a.InstantiateTemplate(a.ctx(), &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: session, VariableValues: map[string]string{"name": "Ada"}}))
	}
	use(id)
	a.vault.store = func(i vault.Item) (string, error) {
		a.vault.store = nil
		use(a.session().Id)
		a.archiveNow(id)
		return a.vault.keep(t.Context(), i)
	}
	_, _ = a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}) // the slower one may get a conflict
	if n := a.archives(); n != 1 {
		t.Errorf("the vault has %d archives", n)
	}
	if back := a.restoreNow(id); back.Archive.State != "restored" || !strings.Contains(strings.Join(a.graphNow(), ""), "Hey Ada") {
		t.Errorf("what came back: %v", back)
	}
}

func TestAnArchiveThatIsDeletedOnTheWayTakesNothingAlong(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	before := a.graphNow()
	a.vault.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
		a.vault.open = nil
		must[*pb.DeleteArchiveResponse](t)(a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id}))
		return m, p
	}
	if _, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}); err == nil {
		t.Error("a session is archived whose archive is deleted")
	}
	if !slices.Equal(before, a.graphNow()) || a.archives() != 0 {
		t.Errorf("the graph is another one, or there are %d archives", a.archives())
	}
}

func TestAnArchiveThatTheVaultHasSpoiltIsMadeAnew(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	before, spoilt := a.graphNow(), ""
	a.vault.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
		if spoilt == "" || spoilt == m.ArchiveID {
			spoilt, p[len(p)/2] = m.ArchiveID, p[len(p)/2]^1
		}
		return m, p
	}
	a.archiveNow(id)
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) || a.archives() != 1 {
		t.Errorf("the graph is another one, or there are %d archives", a.archives())
	}
}

// Each failed attempt leaves an archive to delete, and the list of those is bounded. The archive that a backup refers
// to is the oldest, and must not be dropped from the list in their favour.
func TestASessionIsArchivedHoweverOftenThatHasFailed(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]func(a *archiveRig, id string){
		"the vault spoils it": func(a *archiveRig, _ string) {
			a.vault.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
				p[len(p)/2] ^= 1
				return m, p
			}
		},
		"it is written to meanwhile": func(a *archiveRig, id string) {
			a.vault.store = func(i vault.Item) (string, error) {
				a.prompt(id, "late")
				return a.vault.keep(a.t.Context(), i)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := startArchiveRig(t)
			id, _ := a.conversation()
			a.config.KeepOld = time.Hour
			archiver := archival.New(a.config)
			if err := archiver.Archive(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			a.restoreNow(id)
			hinder(a, id)
			for range graph.MaxOldArchives + 2 {
				if err := archiver.Archive(t.Context(), id); err == nil {
					t.Fatal("the session has left the graph")
				}
			}
			a.vault.open, a.vault.store = nil, nil
			a.prompt(id, "so that the last try cannot be made again")
			before := a.graphNow()
			if err := archiver.Archive(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			a.restoreNow(id)
			if !slices.Equal(before, a.graphNow()) || a.archives() != 2 {
				t.Errorf("the graph is another one, or there are %d archives, not the newest and the one for backups", a.archives())
			}
		})
	}
}

// A session that is restored and archived repeatedly never fills its list of old archives.
func TestOnlyTheNewestOldArchivesStayForBackups(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	a.config.KeepOld = time.Hour
	archiver := archival.New(a.config)
	for range graph.MaxOldArchives + 2 {
		if err := archiver.Archive(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		a.restoreNow(id)
	}
	if want := 1 + graph.MaxOldArchives/2; a.archives() != want {
		t.Errorf("%d archives, want %d", a.archives(), want)
	}
}

// While archive deletion is paused, repeated restores and archivals fill the list of old archives.
func TestOldArchivesAreDeletedOnceDeletionResumes(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	kept := errors.New("kept")
	a.config.MayDelete = func() error { return kept }
	a.server.SetArchiver(archival.New(a.config))
	for range graph.MaxOldArchives + 1 {
		a.archiveNow(id)
		a.restoreNow(id)
	}
	if _, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}); status.Code(err) != codes.FailedPrecondition {
		t.Fatalf("without room: got %v", err)
	}
	kept = nil
	a.archiveNow(id)
	if n := a.archives(); n != 1 {
		t.Errorf("the vault has %d archives", n)
	}
}

// emptyVault is an empty directory, like a mount point with nothing mounted.
func emptyVault(t *testing.T) vault.Vault {
	t.Helper()
	folder, err := vault.Open("file://"+t.TempDir(), vault.Options{Spool: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := folder.Close(); err != nil {
			t.Error(err)
		}
	})
	return folder
}

// A directory that is not mounted looks empty, and archives stored there would be lost.
func TestAnotherVaultIsRefused(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, other := a.conversation()
	a.archiveNow(id)
	folder := emptyVault(t)
	right := a.vault.Vault
	a.vault.Vault = folder
	a.server.SetArchiver(archival.New(a.config)) // as on another node
	if _, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: other}); infoOf(err).GetReason() != graph.ReasonOtherVault {
		t.Errorf("got %v", err)
	}
	a.vault.Vault = right
	a.archiveNow(other)
}

// quiet is a graph with no recent archival.
type quiet struct{ archival.Graph }

func (q quiet) Away(ctx context.Context, lately time.Duration, most int) ([]*logpb.ArchiveState, error) {
	if lately != 0 {
		return nil, nil
	}
	return q.Graph.Away(ctx, lately, most)
}

// A directory vault keeps all archives, however old. Only a restored graph may use a different vault, and only until it
// is allowed to delete from it.
func TestAnEmptyVaultIsRefusedWithoutRecentArchives(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, other := a.conversation()
	a.archiveNow(id)
	folder := emptyVault(t)
	restored := errors.New("the archives may be those of another cluster")
	a.config.Graph, a.config.Lasting, a.vault.Vault = quiet{a.config.Graph}, true, folder
	for _, kept := range []error{nil, restored} {
		a.config.MayDelete = func() error { return kept }
		a.server.SetArchiver(archival.New(a.config))
		_, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: other})
		if refused := infoOf(err).GetReason() == graph.ReasonOtherVault; refused != (kept == nil) || !refused && err != nil {
			t.Errorf("archives may not be deleted because %v: got %v", kept, err)
		}
	}
}

// A test copy of production refers to archives in production's vault, and must not delete them.
func TestArchivesAreKeptWhileDeletionIsPaused(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	a.archiveNow(id)
	keep := a.config
	keep.MayDelete = func() error {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchivesKept, Message: "kept"}
	}
	a.server.SetArchiver(archival.New(keep))
	remove := func() error {
		_, err := a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id})
		return err
	}
	if err := remove(); infoOf(err).GetReason() != graph.ReasonArchivesKept || a.archives() != 1 {
		t.Errorf("%v, and %d archives", err, a.archives())
	}
	a.restoreNow(id)
	a.server.SetArchiver(archival.New(a.config))
	if err := remove(); err != nil || a.archives() != 0 {
		t.Errorf("%v, and %d archives", err, a.archives())
	}
}

// Only the first session's archive has the edge, and its other end is absent when that session is restored.
func TestEdgesBetweenArchivedSessionsComeBack(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, other := a.conversation()
	before := a.graphNow()
	a.archiveNow(id)
	a.archiveNow(other)
	if back := a.restoreNow(id); back.EdgesLeftOut != 2 || back.Archive.EdgesLeftOut != 2 {
		t.Errorf("the first: %v", back)
	}
	a.archiveNow(id) // the new archive has no such edges, and the old one stays for them
	if back := a.restoreNow(other); back.EdgesLeftOut != 0 {
		t.Errorf("the second: %v", back)
	}
	if back := a.restoreNow(id); back.EdgesLeftOut != 0 {
		t.Errorf("the first again: %v", back)
	}
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph is another one")
	}
}

// The edge is hidden until its session is fully restored, so the other session's archive would lack it.
func TestAnEdgeThatIsComingBackIsNotLost(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, other := a.conversation()
	before := a.graphNow()
	a.archiveNow(id)
	c := a.config
	c.Graph = &crashingGraph{Graph: c.Graph, at: 2}
	if _, err := archival.New(c).Restore(t.Context(), id); err == nil {
		t.Fatal("it did not die")
	}
	var refusal *graph.Error
	if err := archival.New(a.config).Archive(t.Context(), other); !errors.As(err, &refusal) || refusal.Reason != graph.ReasonSweeping {
		t.Errorf("got %v", err)
	}
	a.restoreNow(id)
	a.archiveNow(other)
	a.restoreNow(other)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph is another one")
	}
}

// refer makes an edge between two prompts.
func (a *archiveRig) refer(from, to *pb.PromptNode) *pb.Edge {
	a.t.Helper()
	return must[*pb.Edge](a.t)(a.CreateEdge(a.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: from.Id, ToNodeId: to.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}}))
}

// The archive that is read again for skipped edges also contains the deleted edge.
func TestADeletedEdgeIsNotRestored(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, there, away := a.session().Id, a.session().Id, a.session().Id
	question := a.prompt(id, "question")
	first, second := a.refer(question, a.prompt(there, "there")), a.refer(question, a.prompt(away, "away"))
	third := a.refer(question, a.prompt(there, "too"))
	a.archiveNow(id)
	a.archiveNow(away)
	see := func(when string, leftOut int64, want ...*pb.Edge) {
		t.Helper()
		back := a.restoreNow(id)
		now := strings.Join(a.graphNow(), "")
		for _, e := range []*pb.Edge{first, second, third} {
			if strings.Contains(now, e.Id) != slices.Contains(want, e) || back.EdgesLeftOut != leftOut {
				t.Errorf("%s: %v, and the graph has\n%s", when, back, now)
			}
		}
	}
	see("restored", 1, first, third)
	must[*emptypb.Empty](t)(a.DeleteEdge(a.ctx(), &pb.DeleteEdgeRequest{EdgeId: first.Id}))
	see("restored again", 1, third)
	a.archiveNow(id)
	see("archived and restored again", 1, third)
	must[*emptypb.Empty](t)(a.DeleteEdge(a.ctx(), &pb.DeleteEdgeRequest{EdgeId: third.Id}))
	a.restoreNow(away)
	see("when the other is back", 0, second)
}

// Eviction redacts a session's events, so it waits for the jobs to receive them.
func TestEvictionWaitsForFeedConsumers(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	job := func(mode logpb.JobMode, change uint64) {
		command, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_SetJob{SetJob: &logpb.SetJob{State: &logpb.JobState{Name: "registry", Mode: mode, Change: change}}}})
		if err != nil {
			t.Fatal(err)
		}
		if r := a.log.apply(command); r.Err != nil {
			t.Fatal(r.Err)
		}
	}
	job(logpb.JobMode_JOB_MODE_PAUSED, 0)
	change := a.log.machine.Store().System().Commands
	if _, err := a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id}); infoOf(err).GetReason() != graph.ReasonAwaited {
		t.Errorf("got %v", err)
	}
	if a.archives() != 0 {
		t.Error("it was given to the vault all the same")
	}
	job(logpb.JobMode_JOB_MODE_OFF, change)
	a.archiveNow(id)
}

func TestSessionsThatCannotBeArchivedKeepNoneBack(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	var ids []string
	for range 12 {
		ids = append(ids, a.session().Id)
	}
	a.vault.store = func(i vault.Item) (string, error) {
		if i.Manifest.SessionID == ids[11] {
			return a.vault.keep(t.Context(), i)
		}
		return "", vault.ErrConflict
	}
	c := a.config
	c.Idle = time.Nanosecond
	if p, err := archival.New(c).Sweep(t.Context(), c.Idle, silent); p.Archived != 1 || p.Failed != 11 || err != nil {
		t.Errorf("%+v: %v", p, err)
	}
	a.vault.store = func(vault.Item) (string, error) { return "", errors.New("the vault is on fire") }
	if p, err := archival.New(c).Sweep(t.Context(), c.Idle, silent); p.Archived != 0 || p.Failed != 10 || err == nil {
		t.Errorf("without a vault: %+v: %v", p, err)
	}
	stream := must[grpc.ServerStreamingClient[pb.ArchiveProgress]](t)(a.ArchiveIdle(a.ctx(), &pb.ArchiveIdleRequest{}))
	var err error
	for err == nil {
		_, err = stream.Recv()
	}
	if status.Code(err) != codes.Unavailable {
		t.Errorf("who asks for it is told %v", err)
	}
	a.vault.store = nil
	stream = must[grpc.ServerStreamingClient[pb.ArchiveProgress]](t)(a.ArchiveIdle(a.ctx(), &pb.ArchiveIdleRequest{}))
	last := &pb.ArchiveProgress{}
	for {
		p, err := stream.Recv()
		if err != nil {
			if !errors.Is(err, io.EOF) {
				t.Error(err)
			}
			break
		}
		last = p
	}
	if last.Archived != 11 || last.Failed != 0 {
		t.Errorf("in the end: %v", last)
	}
	must[*pb.SessionArchive](t)(a.Verify(a.ctx(), &pb.VerifyArchiveRequest{SessionId: ids[3]}))
	a.vault.open = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) { p[len(p)/2] ^= 1; return m, p }
	if _, err := a.Verify(a.ctx(), &pb.VerifyArchiveRequest{SessionId: ids[3]}); status.Code(err) != codes.Unavailable {
		t.Errorf("a damaged archive: %v", err)
	}
}

// After rekeying, the new key alone decrypts the archive.
func TestAnOldKeyMayGoWhenArchivesAreRekeyed(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	before := a.graphNow()
	first, second := archive.NewKey(), archive.NewKey()
	under := func(keys string) {
		ring, err := archive.ParseKeyring([]byte(keys))
		if err != nil {
			t.Fatal(err)
		}
		a.config.Keys = ring
		a.server.SetArchiver(archival.New(a.config))
	}
	under(first)
	a.archiveNow(id)
	under(second + "\n" + first)
	stream := must[grpc.ServerStreamingClient[pb.ArchiveProgress]](t)(a.Rekey(a.ctx(), &pb.RekeyArchivesRequest{}))
	last := &pb.ArchiveProgress{}
	for p, err := stream.Recv(); err == nil; p, err = stream.Recv() {
		last = p
	}
	if last.Archived != 1 || last.Failed != 0 {
		t.Errorf("rekeyed: %v", last)
	}
	under(second)
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph is another one")
	}
}

// An old archive is kept while a backup may refer to it. The archives of a deleted session are deleted from the vault.
func TestOldArchivesStayForBackups(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	c, now := a.config, time.Now()
	c.KeepOld, c.Now = time.Hour, func() time.Time { return now }
	archiver := archival.New(c)
	for range 2 {
		if err := archiver.Archive(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		a.restoreNow(id)
	}
	tidy := func(want int) {
		t.Helper()
		if err := archiver.Tidy(t.Context()); err != nil || a.archives() != want {
			t.Errorf("%d archives, want %d: %v", a.archives(), want, err)
		}
	}
	tidy(2)
	now = now.Add(2 * time.Hour)
	tidy(1)
	must[*emptypb.Empty](t)(a.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	if r := must[*pb.ListArchivesResponse](t)(a.ArchiveServiceClient.List(a.ctx(), &pb.ListArchivesRequest{})); len(r.Archives) != 1 || r.Archives[0].State != "deleting" {
		t.Errorf("the archive of what was deleted: %v", r)
	}
	tidy(0)
	if r := must[*pb.ListArchivesResponse](t)(a.ArchiveServiceClient.List(a.ctx(), &pb.ListArchivesRequest{})); len(r.Archives) != 0 {
		t.Errorf("afterwards: %v", r)
	}
}

func (a *archiveRig) hold(id, reason string) *pb.SessionArchive {
	a.t.Helper()
	return must[*pb.SessionArchive](a.t)(a.Hold(a.ctx(), &pb.HoldSessionRequest{SessionId: id, Reason: reason}))
}

func TestALegalHoldKeepsEverything(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	if h := a.hold(id, "case 12"); h.Hold != "case 12" || h.HeldSince == nil || h.State != "" {
		t.Errorf("held: %v", h)
	}
	refuse := func(what string, err error) {
		t.Helper()
		if infoOf(err).GetReason() != graph.ReasonHeld || status.Code(err) != codes.FailedPrecondition {
			t.Errorf("%s: %v", what, err)
		}
	}
	_, err := a.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: id})
	refuse("deleting it", err)
	_, err = a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id})
	refuse("archiving it", err)
	question := a.prompt(id, "what is new is taken")
	agent := a.agent("who answers")
	must[*pb.Edge](t)(a.CreateEdge(a.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: question.Id, ToNodeId: agent.Id, Type: pb.EdgeType_EDGE_TYPE_HANDLED_BY}}))
	_, err = a.DeleteNode(a.ctx(), &pb.DeleteNodeRequest{NodeId: agent.Id})
	refuse("deleting an agent that it refers to", err)
	a.hold(id, "")

	a.archiveNow(id)
	a.hold(id, "case 13")
	_, err = a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id})
	refuse("deleting its archive", err)
	held := must[*pb.ListArchivesResponse](t)(a.ArchiveServiceClient.List(a.ctx(), &pb.ListArchivesRequest{Held: true}))
	if len(held.Archives) != 1 || held.Archives[0].Hold != "case 13" {
		t.Errorf("held are %v", held)
	}
	vaultID := held.Archives[0].VaultId
	if err := a.vault.Delete(t.Context(), vaultID); !errors.Is(err, vault.ErrHeld) {
		t.Errorf("the vault deletes it: %v", err)
	}
	a.hold(id, "")
	must[*pb.DeleteArchiveResponse](t)(a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id}))
	if a.archives() != 0 {
		t.Error("it is still in the vault")
	}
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

func TestSessionsGoWhenTheirDaysAreOver(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true})
	a.policy(&pb.RetentionPolicy{Name: "kept", Days: 1, IsDefault: true})
	a.policy(&pb.RetentionPolicy{Name: "long", Days: 1000, AutoDelete: true})
	gone, away, held, kept, long := a.under("short"), a.under("short"), a.under("short"), a.session().Id, a.under("long")
	a.prompt(gone, "x")
	a.archiveNow(away)
	a.hold(held, "case 12")
	retention := &archival.Retention{Sessions: a.server.Archives(), Archiver: archival.New(a.config), Logger: a.config.Logger}
	sweep := func(want int) {
		t.Helper()
		if deleted, failed, err := retention.Sweep(t.Context()); deleted != want || failed != 0 || err != nil {
			t.Errorf("%d are deleted, %d are not: %v; want %d", deleted, failed, err, want)
		}
	}
	sweep(0)
	due := must[*pb.ListDueSessionsResponse](t)(a.ListDue(a.ctx(), &pb.ListDueSessionsRequest{DaysAhead: 1}))
	var ids, going []string
	for _, d := range due.Sessions {
		ids = append(ids, d.SessionId)
		if d.AutoDelete {
			going = append(going, d.SessionId)
		}
	}
	if !slices.Equal(ids, []string{gone, away, held, kept}) || !slices.Equal(going, []string{gone, away}) {
		t.Errorf("due are %v", due)
	}
	a.log.set(func() { a.log.stamp += int64(25 * time.Hour) })
	a.prompt(kept, "the clock of the log goes with its writes")
	sweep(2)
	for id, there := range map[string]bool{gone: false, away: false, held: true, kept: true, long: true} {
		if _, err := a.GetSession(a.ctx(), &pb.GetSessionRequest{SessionId: id}); there != (err == nil) {
			t.Errorf("session %s: %v", id, err)
		}
	}
	if a.archives() != 0 {
		t.Error("the vault still has what was due")
	}
}

func TestLevelsDemandWhatTheServerDoes(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	for field, p := range map[string]*pb.RetentionPolicy{
		"name": {Name: "A"}, "days": {Name: "a", Days: -1}, "level": {Name: "a", Level: "strict"},
	} {
		if _, err := a.SetPolicy(a.ctx(), p); status.Code(err) != codes.InvalidArgument || fieldOf(err) != field {
			t.Errorf("%v: %v", p, err)
		}
	}
	for _, level := range []string{"hipaa", "PCI"} {
		if _, err := a.SetPolicy(a.ctx(), &pb.RetentionPolicy{Name: "a", Level: level}); infoOf(err).GetReason() != reasonUnmet {
			t.Errorf("%s: %v", level, err)
		}
	}
	if p := a.policy(&pb.RetentionPolicy{Name: "a", Level: "gdpr"}); p.Days != 2555 || !p.AutoDelete {
		t.Errorf("gdpr is %v", p)
	}
	if p := a.policy(&pb.RetentionPolicy{Name: "a"}); p.Days != 365 || p.AutoDelete || p.Level != "standard" {
		t.Errorf("without more: %v", p)
	}
	if _, err := a.CreateSession(a.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": "b"}}); fieldOf(err) != "metadata.retention_policy" {
		t.Errorf("a session under no policy: %v", err)
	}
	keyed := &pb.CreateSessionRequest{Metadata: map[string]string{"retention_policy": "a"}}
	first := must[*pb.Session](t)(a.CreateSession(a.ctx(keyIdempotency, "k"), keyed))
	must[*pb.RemoveRetentionPolicyResponse](t)(a.RemovePolicy(a.ctx(), &pb.RemoveRetentionPolicyRequest{Name: "a"}))
	if again := must[*pb.Session](t)(a.CreateSession(a.ctx(keyIdempotency, "k"), keyed)); again.Id != first.Id {
		t.Errorf("a retry after the policy has gone made session %s, not %s", again.Id, first.Id)
	}
	if _, err := a.RemovePolicy(a.ctx(), &pb.RemoveRetentionPolicyRequest{Name: "a"}); status.Code(err) != codes.NotFound {
		t.Errorf("removed again: %v", err)
	}
	if r := must[*pb.ListRetentionPoliciesResponse](t)(a.ListPolicies(a.ctx(), &pb.ListRetentionPoliciesRequest{})); len(r.Policies) != 0 {
		t.Errorf("left are %v", r)
	}
}

// The policy's sessions would fall under the default policy, and the next sweep would delete them.
func TestAPolicyStaysWhileTheDefaultDeletesSooner(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	for _, c := range []struct {
		kept, otherwise *pb.RetentionPolicy
		refused         bool
	}{
		{&pb.RetentionPolicy{Days: 365}, &pb.RetentionPolicy{Days: 365, AutoDelete: true}, true},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 20, AutoDelete: true}, true},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 30, Level: "gdpr"}, true},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 31, Level: "gdpr"}, true},
		{&pb.RetentionPolicy{Days: 30, Level: "gdpr"}, &pb.RetentionPolicy{Days: 31, Level: "gdpr"}, false},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 30, AutoDelete: true}, false},
		{&pb.RetentionPolicy{Days: 30, AutoDelete: true}, &pb.RetentionPolicy{Days: 1}, false},
	} {
		c.kept.Name, c.otherwise.Name, c.otherwise.IsDefault = "kept", "everyone", true
		a.policy(c.kept)
		a.policy(c.otherwise)
		if _, err := a.RemovePolicy(a.ctx(), &pb.RemoveRetentionPolicyRequest{Name: "kept"}); (status.Code(err) == codes.FailedPrecondition) != c.refused {
			t.Errorf("%v, with the default %v: %v", c.kept, c.otherwise, err)
		}
	}
}

func TestPCINeedsThePluginThatMasksCards(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		p    *logpb.PluginSetting
		want bool
	}{
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "refuse"}, true},
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "refuse", Config: []byte(`{"kinds":["mail","card"]}`)}, true},
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "refuse", Config: []byte(`{"kinds":["mail"]}`)}, false},
		{&logpb.PluginSetting{Name: cardPlugin, Enabled: true, OnError: "allow"}, false},
		{&logpb.PluginSetting{Name: cardPlugin, OnError: "refuse"}, false},
		{&logpb.PluginSetting{Name: "secret_guard", Enabled: true, OnError: "refuse"}, false},
	} {
		if got := masksCards(c.p); got != c.want {
			t.Errorf("%v masks cards: %v", c.p, got)
		}
	}
	a := startArchiveRig(t)
	off, other := &logpb.PluginSetting{Name: cardPlugin}, &logpb.PluginSetting{Name: "secret_guard"}
	if err := PermitPlugin(a.log.machine.Store(), off); err != nil {
		t.Errorf("without a policy: %v", err)
	}
	command, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_SetPolicy{SetPolicy: &logpb.SetPolicy{Policy: &logpb.RetentionPolicy{Name: "cards", Level: "pci", Days: 3}}}})
	if err != nil {
		t.Fatal(err)
	}
	if r := a.log.apply(command); r.Err != nil {
		t.Fatal(r.Err)
	}
	if err := PermitPlugin(a.log.machine.Store(), off); !errors.Is(err, graph.Precondition) || !strings.Contains(err.Error(), "cards") {
		t.Errorf("a plugin that a policy needs may be disabled: %v", err)
	}
	if err := PermitPlugin(a.log.machine.Store(), other); err != nil {
		t.Errorf("another plugin: %v", err)
	}
}

// The vault has the policy before the session is evicted.
func TestAPolicyGoesWithTheArchive(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.policy(&pb.RetentionPolicy{Name: "short", Days: 3, AutoDelete: true})
	id := a.under("short")
	a.config.Vault = policylessVault{a.vault}
	if err := archival.New(a.config).Archive(t.Context(), id); err == nil {
		t.Error("it is archived under no policy")
	}
	if s := must[*pb.Session](t)(a.GetSession(a.ctx(), &pb.GetSessionRequest{SessionId: id})); !s.IsActive {
		t.Error("it has left the graph")
	}
	if got := a.archiveNow(id); got.Policy != "short" {
		t.Errorf("archived: %v", got)
	}
}

// policylessVault cannot create policies.
type policylessVault struct{ vault.Vault }

func (policylessVault) CreatePolicy(context.Context, vault.Policy) (string, error) {
	return "", vault.ErrUnsupported
}

func TestAnExportReportsArchivedSessions(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	a.archiveNow(id)
	stream := must[grpc.ServerStreamingClient[pb.ExportResponse]](t)(a.transfer.Export(a.ctx(), &pb.ExportRequest{}))
	last := &pb.ExportResponse{}
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		last = m
	}
	if last.SessionsArchived != 1 {
		t.Errorf("%d archived sessions, want 1", last.SessionsArchived)
	}
}

func TestALegalHoldKeepsOldArchivesToo(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	now := time.Now()
	a.config.KeepOld, a.config.Now = time.Hour, func() time.Time { return now }
	archiver := archival.New(a.config)
	a.server.SetArchiver(archiver)
	for range 2 {
		if err := archiver.Archive(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		a.restoreNow(id)
		a.prompt(id, "another word")
	}
	a.hold(id, "case 12")
	now = now.Add(2 * time.Hour)
	if err := archiver.Tidy(t.Context()); err != nil || a.archives() != 2 {
		t.Errorf("%d of two archives are there under the hold, %v", a.archives(), err)
	}
	a.hold(id, "")
	if err := archiver.Tidy(t.Context()); err != nil || a.archives() != 1 {
		t.Errorf("%d archives are there after it, %v", a.archives(), err)
	}
}

// The vault returns the id of one archive for another.
func TestAWrongIDFromTheVaultHarmsNoOtherSession(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	first, second := a.session().Id, a.session().Id
	a.prompt(first, "precious")
	there := a.archiveNow(first).VaultId
	a.vault.store = func(vault.Item) (string, error) {
		a.vault.store = nil
		return there, nil
	}
	a.archiveNow(second)
	a.restoreNow(first)
	if !strings.Contains(strings.Join(a.graphNow(), ""), "precious") {
		t.Error("the first session is not what it was")
	}
}

func TestEdgesSurviveRepeatedArchivalOfOneEnd(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.config.KeepOld = time.Hour
	a.server.SetArchiver(archival.New(a.config))
	id, other := a.conversation()
	before := a.graphNow()
	a.archiveNow(id)
	a.archiveNow(other)
	err := error(nil)
	for rounds := 0; err == nil; rounds++ {
		if rounds > graph.MaxOldArchives {
			t.Fatal("it forgets archives that are needed")
		}
		a.restoreNow(id)
		_, err = a.Archive(a.ctx(), &pb.ArchiveSessionRequest{SessionId: id})
	}
	if infoOf(err).GetReason() != graph.ReasonArchiveStep || !strings.Contains(err.Error(), "restore the archived sessions") {
		t.Errorf("when there are too many: %v", err)
	}
	a.restoreNow(other)
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph is another one")
	}
}

// deadVault deletes nothing.
type deadVault struct{ vault.Vault }

func (deadVault) Delete(context.Context, string) error { return errors.New("no route to the host") }

func TestSessionsGoWhateverKeepsOthers(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	a.policy(&pb.RetentionPolicy{Name: "person", Days: 1, Level: "gdpr"})
	for range 11 {
		a.archiveNow(a.under("person"))
	}
	busy := a.under("person")
	a.log.set(func() { a.log.stamp += int64(25 * time.Hour) }) // without any write
	c := a.config
	c.Vault = deadVault{a.vault}
	r := &archival.Retention{Sessions: racingWriter{a.server.Archives(), func() { a.prompt(busy, "still here") }}, Archiver: archival.New(c), Logger: a.config.Logger}
	if deleted, failed, err := r.Sweep(t.Context()); deleted != 1 || failed != 10 || err == nil {
		t.Errorf("with a dead vault %d are deleted, %d are not: %v", deleted, failed, err)
	}
	r.Archiver = archival.New(a.config)
	if deleted, failed, err := r.Sweep(t.Context()); deleted != 11 || failed != 0 || err != nil || a.archives() != 0 {
		t.Errorf("then %d are deleted, %d are not: %v; %d archives", deleted, failed, err, a.archives())
	}
}

// racingWriter writes to a session just before it expires.
type racingWriter struct {
	Archives
	write func()
}

func (s racingWriter) Expire(ctx context.Context, d archival.Due) error {
	s.write()
	return s.Archives.Expire(ctx, d)
}
