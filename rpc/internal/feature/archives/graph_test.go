package archives

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/vaulttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

// While the first archiver uploads, a template that the session uses changes, and a second archiver finishes with a
// different export.
func TestConcurrentArchivalsLoseNothing(t *testing.T) {
	t.Parallel()
	a := start(t)
	tpl, id := a.Template(), a.Session().Id
	use := func(session string) {
		txntest.Must(a.InstantiateTemplate(t.Context(), &pb.InstantiateTemplateRequest{TemplateId: tpl.Id, SessionId: session, VariableValues: map[string]string{"name": "Ada"}}))(t)
	}
	use(id)
	a.vault.OnStore = func(i vault.Item) (string, error) {
		a.vault.OnStore = nil
		use(a.Session().Id)
		a.archiveNow(id)
		return a.vault.Keep(t.Context(), i)
	}
	_, _ = a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id}) // the slower one may get a conflict
	if n := a.archives(); n != 1 {
		t.Errorf("the vault has %d archives", n)
	}
	if back := a.restoreNow(id); back.Archive.State != "restored" || !strings.Contains(strings.Join(a.graphNow(), ""), "Hey Ada") {
		t.Errorf("what came back: %v", back)
	}
}

func TestDeletingAnUnfinishedArchiveKeepsTheSession(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	before := a.graphNow()
	a.vault.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
		a.vault.OnOpen = nil
		txntest.Must(a.Delete(t.Context(), &pb.DeleteArchiveRequest{SessionId: id}))(t)
		return m, p
	}
	if _, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id}); err == nil {
		t.Error("a session is archived whose archive is deleted")
	}
	if !slices.Equal(before, a.graphNow()) || a.archives() != 0 {
		t.Errorf("the graph has changed, or there are %d archives", a.archives())
	}
}

func TestACorruptArchiveIsUploadedAgain(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	before, spoilt := a.graphNow(), ""
	a.vault.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
		if spoilt == "" || spoilt == m.ArchiveID {
			spoilt, p[len(p)/2] = m.ArchiveID, p[len(p)/2]^1
		}
		return m, p
	}
	a.archiveNow(id)
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) || a.archives() != 1 {
		t.Errorf("the graph has changed, or there are %d archives", a.archives())
	}
}

// Each failed attempt leaves an archive to delete, and the list of those is bounded. The archive that a backup refers
// to is the oldest, and must not be dropped from the list in their favour.
func TestASessionIsArchivedHoweverOftenThatHasFailed(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]func(a *rig, id string){
		"the vault spoils it": func(a *rig, _ string) {
			a.vault.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) {
				p[len(p)/2] ^= 1
				return m, p
			}
		},
		"it is written to meanwhile": func(a *rig, id string) {
			a.vault.OnStore = func(i vault.Item) (string, error) {
				a.Prompt(id, "late")
				return a.vault.Keep(a.T.Context(), i)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			a := start(t)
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
			a.vault.OnOpen, a.vault.OnStore = nil, nil
			a.Prompt(id, "so that the last try cannot be made again")
			before := a.graphNow()
			if err := archiver.Archive(t.Context(), id); err != nil {
				t.Fatal(err)
			}
			a.restoreNow(id)
			if !slices.Equal(before, a.graphNow()) || a.archives() != 2 {
				t.Errorf("the graph has changed, or there are %d archives, not the newest and the one for backups", a.archives())
			}
		})
	}
}

// A session that is restored and archived repeatedly never fills its list of old archives.
func TestOnlyTheNewestOldArchivesStayForBackups(t *testing.T) {
	t.Parallel()
	a := start(t)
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
	a := start(t)
	id, _ := a.conversation()
	kept := errors.New("kept")
	a.config.MayDelete = func() error { return kept }
	a.SetArchiver(archival.New(a.config))
	for range graph.MaxOldArchives + 1 {
		a.archiveNow(id)
		a.restoreNow(id)
	}
	if _, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id}); !errors.Is(err, graph.Precondition) {
		t.Fatalf("with a full list: got %v", err)
	}
	kept = nil
	a.archiveNow(id)
	if n := a.archives(); n != 1 {
		t.Errorf("the vault has %d archives", n)
	}
}

// A directory that is not mounted looks empty, and archives stored there would be lost.
func TestAnotherVaultIsRefused(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, other := a.conversation()
	a.archiveNow(id)
	folder := vaulttest.Empty(t)
	right := a.vault.Vault
	a.vault.Vault = folder
	a.SetArchiver(archival.New(a.config)) // as on another node
	if _, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: other}); graphtest.Refusal(err).Reason != graph.ReasonOtherVault {
		t.Errorf("got %v", err)
	}
	a.vault.Vault = right
	a.archiveNow(other)
}

// quiet is a graph with no recent archival.
type quiet struct{ archival.Graph }

func (q quiet) Evicted(ctx context.Context, lately time.Duration, most int) ([]*logpb.ArchiveState, error) {
	if lately != 0 {
		return nil, nil
	}
	return q.Graph.Evicted(ctx, lately, most)
}

// A directory vault keeps all archives, however old. Only a restored graph may use a different vault, and only until it
// is allowed to delete from it.
func TestAnEmptyVaultIsRefusedWithoutRecentArchives(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, other := a.conversation()
	a.archiveNow(id)
	folder := vaulttest.Empty(t)
	restored := errors.New("the archives may be those of another cluster")
	a.config.Graph, a.config.NeverExpires, a.vault.Vault = quiet{a.config.Graph}, true, folder
	for _, kept := range []error{nil, restored} {
		a.config.MayDelete = func() error { return kept }
		a.SetArchiver(archival.New(a.config))
		_, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: other})
		if refused := graphtest.Refusal(err).Reason == graph.ReasonOtherVault; refused != (kept == nil) || !refused && err != nil {
			t.Errorf("archives may not be deleted because %v: got %v", kept, err)
		}
	}
}

// A test copy of production refers to archives in production's vault, and must not delete them.
func TestArchivesAreKeptWhileDeletionIsPaused(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	a.archiveNow(id)
	keep := a.config
	keep.MayDelete = func() error {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchivesKept, Message: "kept"}
	}
	a.SetArchiver(archival.New(keep))
	remove := func() error {
		_, err := a.Delete(t.Context(), &pb.DeleteArchiveRequest{SessionId: id})
		return err
	}
	if err := remove(); graphtest.Refusal(err).Reason != graph.ReasonArchivesKept || a.archives() != 1 {
		t.Errorf("%v, and %d archives", err, a.archives())
	}
	a.restoreNow(id)
	a.SetArchiver(archival.New(a.config))
	if err := remove(); err != nil || a.archives() != 0 {
		t.Errorf("%v, and %d archives", err, a.archives())
	}
}

// Only the first session's archive has the edge, and its other end is absent when that session is restored.
func TestEdgesBetweenArchivedSessionsComeBack(t *testing.T) {
	t.Parallel()
	a := start(t)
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
		t.Error("the graph has changed")
	}
}

// The edge is hidden until its session is fully restored, so the other session's archive would lack it.
func TestAnEdgeThatIsComingBackIsNotLost(t *testing.T) {
	t.Parallel()
	a := start(t)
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
		t.Error("the graph has changed")
	}
}

// refer makes an edge between two prompts.
func (a *rig) refer(from, to *pb.PromptNode) *pb.Edge {
	a.T.Helper()
	return txntest.Must(a.CreateEdge(a.T.Context(), &pb.CreateEdgeRequest{Edge: &pb.Edge{FromNodeId: from.Id, ToNodeId: to.Id, Type: pb.EdgeType_EDGE_TYPE_REFERENCES}}))(a.T)
}

// The archive that is read again for skipped edges also contains the deleted edge.
func TestADeletedEdgeIsNotRestored(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, there, away := a.Session().Id, a.Session().Id, a.Session().Id
	question := a.Prompt(id, "question")
	first, second := a.refer(question, a.Prompt(there, "there")), a.refer(question, a.Prompt(away, "away"))
	third := a.refer(question, a.Prompt(there, "too"))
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
	txntest.Must(a.DeleteEdge(t.Context(), &pb.DeleteEdgeRequest{EdgeId: first.Id}))(t)
	see("restored again", 1, third)
	a.archiveNow(id)
	see("archived and restored again", 1, third)
	txntest.Must(a.DeleteEdge(t.Context(), &pb.DeleteEdgeRequest{EdgeId: third.Id}))(t)
	a.restoreNow(away)
	see("when the other is back", 0, second)
}

// Eviction redacts a session's events, so it waits for the jobs to receive them.
func TestEvictionWaitsForFeedConsumers(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	job := func(mode logpb.JobMode, change uint64) {
		a.Apply(&logpb.Command{Operation: &logpb.Command_SetJob{SetJob: &logpb.SetJob{State: &logpb.JobState{Name: "registry", Mode: mode, Change: change}}}})
	}
	job(logpb.JobMode_JOB_MODE_PAUSED, 0)
	change := a.Machine.Store().System().Commands
	if _, err := a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id}); graphtest.Refusal(err).Reason != graph.ReasonAwaited {
		t.Errorf("got %v", err)
	}
	if a.archives() != 0 {
		t.Error("the archive was uploaded")
	}
	job(logpb.JobMode_JOB_MODE_OFF, change)
	a.archiveNow(id)
}

func TestAFailedArchivalDoesNotBlockOthers(t *testing.T) {
	t.Parallel()
	a := start(t)
	var ids []string
	for range 12 {
		ids = append(ids, a.Session().Id)
	}
	a.vault.OnStore = func(i vault.Item) (string, error) {
		if i.Manifest.SessionID == ids[11] {
			return a.vault.Keep(t.Context(), i)
		}
		return "", vault.ErrConflict
	}
	c := a.config
	c.Idle = time.Nanosecond
	if p, err := archival.New(c).Sweep(t.Context(), c.Idle, silent); p.Archived != 1 || p.Failed != 11 || err != nil {
		t.Errorf("%+v: %v", p, err)
	}
	a.vault.OnStore = func(vault.Item) (string, error) { return "", errors.New("the vault is on fire") }
	if p, err := archival.New(c).Sweep(t.Context(), c.Idle, silent); p.Archived != 0 || p.Failed != 10 || err == nil {
		t.Errorf("without a vault: %+v: %v", p, err)
	}
	_, err := graphtest.Collect(t.Context(), a.ArchiveIdle, &pb.ArchiveIdleRequest{})
	if !errors.Is(err, ErrVault) {
		t.Errorf("ArchiveIdle returned %v", err)
	}
	a.vault.OnStore = nil
	progress := txntest.Must(graphtest.Collect(t.Context(), a.ArchiveIdle, &pb.ArchiveIdleRequest{}))(t)
	last := progress[len(progress)-1]
	if last.Archived != 11 || last.Failed != 0 {
		t.Errorf("in the end: %v", last)
	}
	txntest.Must(a.Verify(t.Context(), &pb.VerifyArchiveRequest{SessionId: ids[3]}))(t)
	a.vault.OnOpen = func(m archive.Manifest, p []byte) (archive.Manifest, []byte) { p[len(p)/2] ^= 1; return m, p }
	if _, err := a.Verify(t.Context(), &pb.VerifyArchiveRequest{SessionId: ids[3]}); !errors.Is(err, ErrVault) {
		t.Errorf("a damaged archive: %v", err)
	}
}

// After rekeying, the new key alone decrypts the archive.
func TestAnOldKeyMayGoWhenArchivesAreRekeyed(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	before := a.graphNow()
	first, second := archive.NewKey(), archive.NewKey()
	under := func(keys string) {
		ring, err := archive.ParseKeyring([]byte(keys))
		if err != nil {
			t.Fatal(err)
		}
		a.config.Keys = ring
		a.SetArchiver(archival.New(a.config))
	}
	under(first)
	a.archiveNow(id)
	under(second + "\n" + first)
	progress := txntest.Must(graphtest.Collect(a.As(auth.Operator), a.Rekey, &pb.RekeyArchivesRequest{}))(t)
	last := progress[len(progress)-1]
	if last.Archived != 1 || last.Failed != 0 {
		t.Errorf("rekeyed: %v", last)
	}
	under(second)
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph has changed")
	}
}

// An old archive is kept while a backup may refer to it. The archives of a deleted session are deleted from the vault.
func TestOldArchivesStayForBackups(t *testing.T) {
	t.Parallel()
	a := start(t)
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
	txntest.Must(a.DeleteSession(t.Context(), &pb.DeleteSessionRequest{SessionId: id}))(t)
	if r := txntest.Must(a.List(t.Context(), &pb.ListArchivesRequest{}))(t); len(r.Archives) != 1 || r.Archives[0].State != "deleting" {
		t.Errorf("the archive of what was deleted: %v", r)
	}
	tidy(0)
	if r := txntest.Must(a.List(t.Context(), &pb.ListArchivesRequest{}))(t); len(r.Archives) != 0 {
		t.Errorf("afterwards: %v", r)
	}
}

func TestAnExportReportsArchivedSessions(t *testing.T) {
	t.Parallel()
	a := start(t)
	id, _ := a.conversation()
	a.archiveNow(id)
	messages := a.export()
	last := messages[len(messages)-1]
	if last.SessionsArchived != 1 {
		t.Errorf("%d archived sessions, want 1", last.SessionsArchived)
	}
}

// The vault returns the id of one archive for another.
func TestAWrongIDFromTheVaultHarmsNoOtherSession(t *testing.T) {
	t.Parallel()
	a := start(t)
	first, second := a.Session().Id, a.Session().Id
	a.Prompt(first, "precious")
	there := a.archiveNow(first).VaultId
	a.vault.OnStore = func(vault.Item) (string, error) {
		a.vault.OnStore = nil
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
	a := start(t)
	a.config.KeepOld = time.Hour
	a.SetArchiver(archival.New(a.config))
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
		_, err = a.Archive(t.Context(), &pb.ArchiveSessionRequest{SessionId: id})
	}
	if graphtest.Refusal(err).Reason != graph.ReasonArchiveStep || !strings.Contains(err.Error(), "restore the archived sessions") {
		t.Errorf("when there are too many: %v", err)
	}
	a.restoreNow(other)
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph has changed")
	}
}
