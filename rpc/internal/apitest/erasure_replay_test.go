package apitest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

func (f *forgetful) backUp() []byte {
	f.t.Helper()
	snap := f.log.Machine.Store().Snapshot()
	defer snap.Close()
	var file bytes.Buffer
	must[*pb.BackupTrailer](f.t)(backup.Full(&file, snap, backup.About{}))
	return file.Bytes()
}

//test:norace
func TestARestoreErasesSessionsInEveryState(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.changeUser(maskUser)
	live, large, archived, held, deletedLater, other := f.about(dave), f.about(dave), f.about(dave), f.about(dave), f.about(dave), f.about("eve")
	for _, id := range []string{live, archived, held, deletedLater} {
		f.prompt(id, "zebra")
	}
	var many []*pb.Node // more rows than one command deletes
	for range graph.MaxBatchNodes {
		many = append(many, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: large, Content: "zebra"}}})
	}
	must[*pb.BatchCreateNodesResponse](t)(f.BatchCreateNodes(f.ctx(), &pb.BatchCreateNodesRequest{Nodes: many}))
	f.archiveNow(archived)
	f.hold(held, "case 12")
	file := f.backUp()
	f.hold(held, "")
	must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: deletedLater}))
	issued := f.eraseNow(eraseUser(dave))

	unerased, _ := restoreWith(t, file, nil)
	if got, _ := unerased.exportSubject("user", dave); len(got) != 5 {
		t.Errorf("without the receipt the subject has %q, want 5 sessions", got)
	}
	restored, done := restoreWith(t, file, []receipt.Receipt{issued, issued})
	if got, _ := restored.exportSubject("user", dave); len(got) > 0 || done.Sessions != 5 || len(restored.remains("zebra")) > 0 {
		t.Errorf("%+v: the subject has %q, and text is in %q", done, got, restored.remains("zebra"))
	}
	for _, row := range restored.remains(live, large, archived, held, deletedLater) {
		if !strings.Contains(row, "erasure") {
			t.Errorf("a session id is left in %s", row)
		}
	}
	must[*pb.Session](t)(restored.GetSession(restored.ctx(), &pb.GetSessionRequest{SessionId: other}))

	// A request that never finished does not prove that the hold was released.
	issued.Finished = time.Time{}
	if _, done := restoreWith(t, file, []receipt.Receipt{issued}); !slices.Equal(done.Held, []string{held}) || done.Sessions != 4 {
		t.Errorf("with an unfinished erasure: %+v", done)
	}
}

func TestARestoreContinuesAnErasureThatItsBackupInterrupted(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.prompt(f.about(dave), "zebra")
	must[*pb.Erasure](t)(f.Erase(f.ctx(), eraseUser(dave)))
	if restored, _ := restoreWith(t, f.backUp(), nil); len(restored.remains("zebra", dave)) > 0 {
		t.Errorf("left in %q", restored.remains("zebra", dave))
	}
}

func TestARestoreOfABackupWithoutTheSubjectRefusesLateWrites(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.record(obj{"session_metadata": asUser(otherUser), "input": numbered(1), "output": "a"})
	file := f.backUp()
	f.runOf(erasedUser, "own")
	f.record(obj{"session_key": "newer", "session_metadata": asUser(erasedUser), "input": "q", "output": "a"})
	issued := f.eraseNow(&pb.EraseRequest{User: erasedUser})

	restored, _ := restoreWith(t, file, []receipt.Receipt{issued})
	restored.ErasureServiceClient = graphgrpc.NewErasureServiceClient(restored.conn)
	restored.worker = f.worker
	restored.work(issued.Erasure, restored.server.Erasures.Graph(), isDone)
	_, err := restored.tryRecord(obj{"call_id": "own", "input": numbered(2), "output": "a"})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "the call with this id")
	_, err = restored.tryRecord(obj{"session_key": "newer", "input": numbered(3), "output": "a", "start_time": "2020-03-01T09:00:00Z"})
	wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "the session with this key")
	if _, _, err := restored.tryExport(spans(sharedJob(false)[1:]...)); err != nil {
		t.Fatal(err)
	}
	restored.record(obj{"session_metadata": asUser(erasedUser), "input": numbered(7), "output": "a"})
	restored.wantExport("", 1, 4, 5, 6, 7)

	issued.Started = issued.Started.Add(-25 * time.Hour)
	if _, done := restoreWith(t, file, []receipt.Receipt{issued}); done.Erasures != 0 {
		t.Errorf("an erasure whose marks have expired was replayed: %+v", done)
	}
}

func TestAReplayKeepsTheMemoriesOfASessionThatWasImportedAgain(t *testing.T) {
	t.Parallel()
	source := startForgetful(t)
	source.ingest(spans(chatSpan(1, 2, 1, "q", "a:r"), keySpan(1, 1, 0, "k")))
	issued := source.eraseNow(&pb.EraseRequest{User: "ann"})

	// This graph has a waiting span of the erased trace, and no record of the erasure.
	f := startForgetful(t)
	f.ingest(spans(testSpan(1, 1, 0, obj{"user.id": "ann"})))
	for f.worker.Graph.Now().Revision <= issued.Began() {
		f.session()
	}
	id := issued.Sessions[0]
	session := &pb.Node{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id}}}
	must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{session}}))
	f.remember("k", "learned after the erasure", id)
	if f.pendingNodes() == 0 {
		t.Fatal("no span waits")
	}

	restored, _ := restoreWith(t, f.backUp(), []receipt.Receipt{issued})
	restored.wantMemories(&pb.ListMemoriesRequest{}, "learned after the erasure")
	if n := restored.pendingNodes(); n > 0 {
		t.Errorf("%d parts of the erased trace still wait", n)
	}
}

//test:norace
func TestARestoreAppliesMoreErasuresThanItCanRecord(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	var receipts []receipt.Receipt
	for i := range graph.MaxErasures + 1 {
		receipts = append(receipts, receipt.Receipt{Erasure: fmt.Sprint("e", i), BeganAt: 1 << 20, Sessions: []string{f.about(dave)}})
	}
	restored, done := restoreWith(t, f.backUp(), receipts)
	if left := restored.remains(dave); len(left) > 0 || done.Sessions != len(receipts) {
		t.Errorf("%+v: left in %q", done, left)
	}
}

func TestARestoredServerHoldsCallsUntilTheReplayEnds(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id := f.session().Id
	restored, _ := restoreWith(t, f.backUp(), nil, func(c *rpc.Config) { c.AwaitErasureReplay, c.LeaderTimeout = true, time.Millisecond })
	_, read := restored.GetSession(restored.ctx(keyConsistency, "local"), &pb.GetSessionRequest{SessionId: id})
	_, write := restored.CloseSession(restored.ctx(), &pb.CloseSessionRequest{SessionId: id})
	_, feed := must[grpc.ServerStreamingClient[pb.Event]](t)(restored.StreamEvents(restored.ctx(), &pb.StreamEventsRequest{FromBeginning: true})).Recv()
	_, full := must[grpc.ServerStreamingClient[pb.CreateBackupResponse]](t)(graphgrpc.NewBackupServiceClient(restored.conn).Create(restored.ctx(), &pb.CreateBackupRequest{})).Recv()
	for name, err := range map[string]error{"read": read, "write": write, "feed": feed, "backup": full} {
		if status.Code(err) != codes.Unavailable || fixture.InfoOf(err).GetReason() != "ERASURE_REPLAY" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if h := must[*pb.HealthResponse](t)(restored.Health(restored.ctx(), &emptypb.Empty{})); h.Status != pb.HealthResponse_NOT_SERVING {
		t.Errorf("health: %v", h)
	}
	runner := jobs.New(jobs.Config{Machine: restored.log.Machine, Log: restored.log})
	if err := runner.SetMode(t.Context(), jobs.ErasureReplay, logpb.JobMode_JOB_MODE_OFF, false); err != nil {
		t.Fatal(err)
	}
	must[*pb.Session](t)(restored.GetSession(restored.ctx(), &pb.GetSessionRequest{SessionId: id}))
}

// listedBackups is a backup repository that records the names under which receipts are stored.
type listedBackups struct {
	shelfOfBackups
	backups []erasure.Backup
	stored  []string
}

func (l *listedBackups) Backups(context.Context) ([]erasure.Backup, error) { return l.backups, nil }

func (l *listedBackups) PutReceipt(ctx context.Context, name string, text []byte) error {
	l.stored = append(l.stored, name)
	return l.shelfOfBackups.PutReceipt(ctx, name, text)
}

func TestAReceiptListsOnlyBackupsThatCanHoldTheData(t *testing.T) {
	t.Parallel()
	f, repository := startForgetful(t), &listedBackups{}
	f.worker.Depot = repository
	take := func(name string) {
		now := f.worker.Graph.Now()
		repository.backups = append(repository.backups, erasure.Backup{Name: name, Lineage: now.Lineage, Revision: now.Revision})
	}
	take("before the session")
	f.about(dave)
	take("with the session")
	file := f.backUp()
	issued := f.eraseNow(eraseUser(dave))
	take("after the erasure")
	if want := []string{"with the session"}; !slices.Equal(issued.Backups, want) {
		t.Errorf("the receipt lists %q, want %q", issued.Backups, want)
	}

	restored, _ := restoreWith(t, file, []receipt.Receipt{issued})
	restored.ErasureServiceClient = graphgrpc.NewErasureServiceClient(restored.conn)
	restored.worker, repository.stored = f.worker, nil
	batch := restored.log.Machine.Store().Begin()
	batch.System().Lineage, batch.System().Base = 2, fsm.RevisionLeap
	if err := batch.Commit(); err != nil {
		t.Fatal(err)
	}
	f.worker.Graph = restored.server.Erasures.Graph()
	take("first of the restored cluster")
	again, _, err := receipt.Open(restored.work(issued.Erasure, f.worker.Graph, isDone).Receipt)
	if want := []string{"with the session"}; err != nil || !slices.Equal(again.Backups, want) {
		t.Errorf("the receipt of the replay lists %q (%v), want %q", again.Backups, err, want)
	}
	if len(repository.stored) == 0 || slices.Contains(repository.stored, issued.Erasure) {
		t.Errorf("the replay stored %q: the original receipt must stay", repository.stored)
	}
}
