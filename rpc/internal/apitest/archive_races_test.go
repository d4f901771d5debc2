package apitest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

// deleteArchive deletes the archive of a session.
func (a *archiveRig) deleteArchive(id string) {
	a.t.Helper()
	must[*pb.DeleteArchiveResponse](a.t)(a.ArchiveServiceClient.Delete(a.ctx(), &pb.DeleteArchiveRequest{SessionId: id}))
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
		"retention":  func(d archival.Due) error { return f.server.Archives.Graph().Expire(t.Context(), d) },
		"an erasure": func(d archival.Due) error { return f.erase(d.SessionID) },
	} {
		id := f.under("person")
		due, _, err := f.server.Archives.Graph().Due(t.Context(), graph.Place{}, 48*time.Hour)
		if err != nil || due[len(due)-1].SessionID != id {
			t.Fatalf("due are %v, %v", due, err)
		}
		again := &pb.Session{Id: id, Metadata: map[string]string{"retention_policy": "person"}}
		f.log.Set(func() {
			f.log.Meddle = func(c *logpb.Command) {
				if c.GetDeleteSession() == nil {
					return
				}
				f.log.Meddle = nil
				commitLocked(t, f.log, &logpb.Command{Operation: &logpb.Command_DeleteSession{DeleteSession: &logpb.DeleteSession{SessionId: id}}})
				commitLocked(t, f.log, &logpb.Command{Operation: &logpb.Command_Import{Import: &logpb.Import{Nodes: []*pb.Node{{Id: id, Type: sessionType, NodeData: &pb.Node_Session{Session: again}}}}}})
			}
		})
		if err := remove(due[len(due)-1]); !errors.Is(err, graph.NotFound) {
			t.Errorf("%s: %v", name, err)
		}
		must[*pb.Session](t)(f.GetSession(f.ctx(), &pb.GetSessionRequest{SessionId: id}))
	}
}

// commitLocked applies a command while the log is locked.
func commitLocked(t *testing.T, l *fixture.Log, c *logpb.Command) {
	t.Helper()
	c.Tenant = uint32(txn.TenantOf(t.Context()))
	encoded, err := fsm.EncodeCommand(c)
	if err != nil {
		t.Fatal(err)
	}
	if r := l.ApplyLocked(encoded); r.Err != nil {
		t.Fatal(r.Err)
	}
}

// overtakenArchiver lets another operation run first.
type overtakenArchiver struct {
	archives.Archiver
	happens func()
}

func (s overtakenArchiver) VerifyIdentity(ctx context.Context) error {
	s.happens()
	return s.Archiver.VerifyIdentity(ctx)
}

// The archive that the erasure is about to delete is deleted, and a new session with the same id is archived.
func TestAnErasureLeavesLaterArchives(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id := f.session().Id
	f.archiveNow(id)
	f.server.Archives.SetArchiver(overtakenArchiver{archival.New(f.config), func() {
		f.server.Archives.SetArchiver(archival.New(f.config))
		f.deleteArchive(id)
		must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id}}}}}))
		f.archiveNow(id)
	}})
	if err := f.erase(id); !errors.Is(err, graph.Stale) {
		t.Errorf("got %v", err)
	}
	f.restoreNow(id)
}
