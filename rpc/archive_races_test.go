package rpc

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// interleaver runs a function once: between listing archives and acting on them, or before records are restored.
type interleaver struct {
	archival.Graph
	happens func()
}

func (m *interleaver) now() {
	if do := m.happens; do != nil {
		m.happens = nil
		do()
	}
}

func (m *interleaver) Archives(ctx context.Context, behind graph.Position) ([]archival.Archived, graph.Position, error) {
	defer m.now()
	return m.Graph.Archives(ctx, behind)
}

func (m *interleaver) Restore(ctx context.Context, i *logpb.Import) (int64, error) {
	m.now()
	return m.Graph.Restore(ctx, i)
}

// deleteArchive deletes the archive of a session.
func (a *archiveRig) deleteArchive(id string) {
	a.t.Helper()
	must[*pb.DeleteArchiveResponse](a.t)(a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id}))
}

// Another caller finishes the deletion that Tidy is about to finish, and the session is archived again.
func TestTidyingUpTakesNoNewerArchive(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	before := a.graphNow()
	a.archiveNow(id)
	a.restoreNow(id)
	c := a.config
	c.Vault = deadVault{a.vault}
	if err := archival.New(c).Delete(t.Context(), id); err == nil {
		t.Fatal("a dead vault has deleted it")
	}
	c = a.config
	c.Graph = &interleaver{c.Graph, func() {
		a.deleteArchive(id)
		a.archiveNow(id)
	}}
	if err := archival.New(c).Tidy(t.Context()); err != nil {
		t.Error(err)
	}
	a.restoreNow(id)
	if !slices.Equal(before, a.graphNow()) {
		t.Error("the graph is another one")
	}
}

// The slow restore was abandoned, and a new one has begun.
func TestASlowRestoreLeavesTheNextOneAlone(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	a.archiveNow(id)
	c := a.config
	c.Graph = &interleaver{c.Graph, func() {
		for _, step := range []logpb.ArchiveStep{logpb.ArchiveStep_ARCHIVE_STEP_REMOVED, logpb.ArchiveStep_ARCHIVE_STEP_RESTORING} {
			state := must[archival.Session](t)(a.config.Graph.Look(t.Context(), id)).Archive
			state.Step = step
			if err := a.config.Graph.Step(t.Context(), &logpb.SetArchive{State: state}); err != nil {
				t.Fatal(err)
			}
		}
	}}
	_, err := archival.New(c).Restore(t.Context(), id)
	if now := must[*pb.SessionArchive](t)(a.Show(a.ctx(), &pb.ShowArchiveRequest{SessionId: id})); !errors.Is(err, graph.Stale) || now.State != "restoring" {
		t.Errorf("%v, and then %v", err, now)
	}
}

// After retention has listed a session, its policy changes or it is archived again.
func TestRetentionGoesByWhatHoldsNow(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		happens func(a *archiveRig, away string)
		deleted int
	}{
		"a longer policy": {func(a *archiveRig, _ string) {
			a.policy(&pb.RetentionPolicy{Name: "short", Days: 1000, AutoDelete: true, IsDefault: true})
		}, 1},
		"a policy of that name": {func(a *archiveRig, _ string) {
			a.policy(&pb.RetentionPolicy{Name: "named", Days: 1000, AutoDelete: true})
		}, 1},
		"another archive": {func(a *archiveRig, away string) {
			a.restoreNow(away)
			a.prompt(away, "still here")
			a.archiveNow(away)
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			a := startArchiveRig(t)
			a.policy(&pb.RetentionPolicy{Name: "short", Days: 1, AutoDelete: true, IsDefault: true})
			a.policy(&pb.RetentionPolicy{Name: "named", Days: 1, AutoDelete: true})
			first, second, away := a.session().Id, a.under("named"), a.under("named")
			a.archiveNow(away)
			must[*pb.RemoveRetentionPolicyResponse](t)(a.RemovePolicy(a.ctx(), &pb.RemoveRetentionPolicyRequest{Name: "named"}))
			a.log.set(func() { a.log.stamp += int64(25 * time.Hour) })
			calls := 0
			r := &archival.Retention{Sessions: racingWriter{a.server.Archives(), func() {
				if calls++; calls == 2 {
					c.happens(a, away)
				}
			}}, Archiver: archival.New(a.config), Logger: a.config.Logger}
			if deleted, failed, err := r.Sweep(t.Context()); deleted != c.deleted || failed != 3-c.deleted || err != nil {
				t.Errorf("%d are deleted, %d are not: %v; want %d", deleted, failed, err, c.deleted)
			}
			for id, there := range map[string]bool{first: false, second: c.deleted == 1, away: true} {
				if _, err := a.GetSession(a.ctx(), &pb.GetSessionRequest{SessionId: id}); there != (err == nil) {
					t.Errorf("session %s: %v", id, err)
				}
			}
			a.restoreNow(away)
		})
	}
}

// erase starts the only erasure, of one session, and deletes the session as the worker does.
func (f *forgetful) erase(id string) error {
	f.t.Helper()
	must[*pb.Erasure](f.t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))
	of := must[[]*logpb.Erasure](f.t)(f.worker.Graph.All())[0]
	return f.worker.Graph.Delete(f.t.Context(), of, of.Sessions[0])
}

// Just before a deletion commits, another deletion commits, and so does an import of a session with the same id.
func TestALaterSessionIsNotDeleted(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.policy(&pb.RetentionPolicy{Name: "person", Days: 1, Level: "gdpr"})
	for name, remove := range map[string]func(archival.Due) error{
		"retention":  func(d archival.Due) error { return f.server.Archives().Expire(t.Context(), d) },
		"an erasure": func(d archival.Due) error { return f.erase(d.SessionID) },
	} {
		id := f.under("person")
		due, _, err := f.server.Archives().Due(t.Context(), graph.Place{}, 48*time.Hour)
		if err != nil || due[len(due)-1].SessionID != id {
			t.Fatalf("due are %v, %v", due, err)
		}
		again := &pb.Session{Id: id, Metadata: map[string]string{"retention_policy": "person"}}
		f.log.set(func() {
			f.log.meddle = func(c *logpb.Command) {
				if c.GetDeleteSession() == nil {
					return
				}
				f.log.meddle = nil
				f.log.commit(t, &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: id}}})
				f.log.commit(t, &logpb.Command{Operation: &logpb.Command_Import{Import: &logpb.Import{Nodes: []*pb.Node{{Id: id, Type: sessionType, NodeData: &pb.Node_Session{Session: again}}}}}})
			}
		})
		if err := remove(due[len(due)-1]); !errors.Is(err, graph.NotFound) {
			t.Errorf("%s: %v", name, err)
		}
		must[*pb.Session](t)(f.GetSession(f.ctx(), &pb.GetSessionRequest{SessionId: id}))
	}
}

// commit applies a command while the log is locked.
func (l *memoryLog) commit(t *testing.T, c *logpb.Command) {
	t.Helper()
	c.Tenant = uint32(txn.TenantOf(t.Context()))
	encoded, err := fsm.EncodeCommand(c)
	if err != nil {
		t.Fatal(err)
	}
	if r := l.applyLocked(encoded); r.Err != nil {
		t.Fatal(r.Err)
	}
}

// overtakenArchiver lets another operation run first.
type overtakenArchiver struct {
	Archiver
	happens func()
}

func (s overtakenArchiver) Know(ctx context.Context) error {
	s.happens()
	return s.Archiver.Know(ctx)
}

// The archive that the erasure is about to delete is deleted, and a new session with the same id is archived.
func TestAnErasureLeavesLaterArchives(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id := f.session().Id
	f.archiveNow(id)
	f.server.SetArchiver(overtakenArchiver{archival.New(f.config), func() {
		f.server.SetArchiver(archival.New(f.config))
		f.deleteArchive(id)
		must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id}}}}}))
		f.archiveNow(id)
	}})
	if err := f.erase(id); !errors.Is(err, graph.Stale) {
		t.Errorf("got %v", err)
	}
	f.restoreNow(id)
}
