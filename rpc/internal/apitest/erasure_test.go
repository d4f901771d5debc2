package apitest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// company are members that say what a test wants.
type company struct {
	ids    []string
	leader string
	down   map[string]bool
	purged []string
	padded uint64
	// catchUp updates the derived rows, which a real member's purge waits for.
	catchUp func() error
}

func (c *company) Members() (all []erasure.Member, err error) {
	for _, id := range c.ids {
		all = append(all, erasure.Member{ID: id, Leads: id == c.leader})
	}
	return all, nil
}

func (c *company) Pad(_ context.Context, index uint64) error {
	c.padded = max(c.padded, index)
	return nil
}

func (c *company) Purge(_ context.Context, m erasure.Member, index uint64) (bool, error) {
	if c.down[m.ID] {
		return false, errors.New("it does not answer")
	}
	if c.padded < index {
		return false, errors.New("the log is too short")
	}
	c.purged = append(c.purged, m.ID)
	return true, c.catchUp()
}

// forgetful is a server whose leader erases.
type forgetful struct {
	*archiveRig
	graphgrpc.ErasureServiceClient
	company *company
	worker  *erasure.Worker
}

// work has the leader work until an erasure is at a state, or something is wrong with it.
func (f *forgetful) work(id string, graph erasure.Graph, enough func(*pb.Erasure) bool) *pb.Erasure {
	f.t.Helper()
	var now *pb.Erasure
	f.lead(graph, func() bool {
		now = must[*pb.Erasure](f.t)(f.ErasureServiceClient.Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: id}))
		return enough(now)
	})
	return now
}

// lead has the leader work until something is so.
func (f *forgetful) lead(graph erasure.Graph, enough func() bool) {
	f.t.Helper()
	ctx, stop := context.WithCancel(f.t.Context())
	done, w := make(chan struct{}), *f.worker
	w.Graph = graph
	go func() { w.Run(ctx); close(done) }()
	defer func() { stop(); <-done }()
	f.await(func() bool {
		f.sweep()
		return enough()
	})
}

// remains are the rows of the store that have one of the texts.
func (f *forgetful) remains(texts ...string) (found []string) {
	f.t.Helper()
	if err := f.server.Engine.Indexer.CatchUp(); err != nil { // until then the journal has the previous rows
		f.t.Fatal(err)
	}
	snap := f.log.Machine.Store().Snapshot()
	defer snap.Close()
	err := snap.WalkRows(func(key, value []byte) error {
		for _, text := range texts {
			if bytes.Contains(key, []byte(text)) || bytes.Contains(value, []byte(text)) {
				found = append(found, store.Describe(key))
			}
		}
		return nil
	})
	if err != nil {
		f.t.Fatal(err)
	}
	return found
}

// subject has one session in the graph, one that is restored, one in the vault only, and a stranger that refers to them.
func (f *forgetful) subject() (own []string, texts []string, stranger string) {
	f.t.Helper()
	stranger = f.session().Id
	for i := range 3 {
		s := must[*pb.Session](f.t)(f.CreateSession(f.ctx("idempotency-key", string(rune('a'+i))), &pb.CreateSessionRequest{Metadata: map[string]string{"user": "ada@example.com"}}))
		node := must[*pb.Node](f.t)(f.CreateNode(f.ctx("idempotency-key", "of ada "+string(rune('a'+i))), &pb.CreateNodeRequest{Node: &pb.Node{
			Id: "question-of-ada-" + string(rune('a'+i)), NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "zebra asked"}},
		}}))
		f.response(node.Id, "zebra heard")
		own = append(own, s.Id)
	}
	f.archiveNow(own[1])
	f.restoreNow(own[1])
	f.archiveNow(own[2])
	f.prompt(stranger, "somebody else")
	return own, []string{"@example", "of-ada", "zebra"}, stranger
}

func TestASubjectIsForgotten(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	own, texts, stranger := f.subject()
	if len(f.remains(texts...)) == 0 {
		t.Fatal("there is nothing to forget: this test shows nothing")
	}
	f.company.down["n2"] = true
	e := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{MetadataKey: "user", MetadataValue: "ada@example.com"}))
	if e.Sessions != 3 || e.State != "deleting" {
		t.Errorf("begun: %v", e)
	}
	waiting := f.work(e.ErasureId, f.worker.Graph, func(e *pb.Erasure) bool { return e.Problem != "" })
	if waiting.State != "purging" || len(waiting.Members) != 2 || len(waiting.Receipt) != 0 {
		t.Errorf("while a member is down: %v", waiting)
	}
	f.company.down["n2"] = false
	e = f.work(e.ErasureId, f.worker.Graph, isDone)
	if found := f.remains(texts...); len(found) > 0 {
		t.Errorf("the store still tells of it: %v", found)
	}
	if f.archives() != 0 || len(e.Members) != 3 || e.Problem != "" {
		t.Errorf("%d archives are left, done: %v", f.archives(), e)
	}
	must[*pb.Session](t)(f.GetSession(f.ctx(), &pb.GetSessionRequest{SessionId: stranger}))
	f.checkReceipt(e, own)

	_, err := f.CreateSession(f.ctx("idempotency-key", "a"), &pb.CreateSessionRequest{Metadata: map[string]string{"user": "ada@example.com"}})
	if fixture.InfoOf(err).GetReason() != graph.ReasonResultDeleted {
		t.Errorf("a retry of what was erased: %v", err)
	}
	snap := f.log.Machine.Store().Snapshot()
	defer snap.Close()
	if _, err := check.State(snap, check.Options{Report: func(found store.Finding) { t.Errorf("the state is not whole: %v", found) }}); err != nil {
		t.Error(err)
	}
}

// shelfOfBackups is a place of backups in memory.
type shelfOfBackups struct{ receipts [][]byte }

func (*shelfOfBackups) Backups(context.Context) ([]erasure.Backup, error) {
	return []erasure.Backup{{Name: "backup-1", Lineage: "00000001"}}, nil
}

func (s *shelfOfBackups) PutReceipt(_ context.Context, _ string, text []byte) error {
	s.receipts = append(s.receipts, text)
	return nil
}

func (s *shelfOfBackups) Receipts(context.Context) ([][]byte, error) { return s.receipts, nil }

// restoredGraph is a graph that comes from a backup.
type restoredGraph struct{ erasure.Graph }

func (g restoredGraph) Now() erasure.State {
	now := g.Graph.Now()
	now.Before = 1 << 39
	return now
}

// TestARestoredGraphForgetsAgain: a graph that comes from a backup has another lineage, and what was erased since.
func TestARestoredGraphForgetsAgain(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	own, _, stranger := f.subject()
	backups := &shelfOfBackups{}
	f.worker.Depot = backups
	first := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: own[0]}))
	f.work(first.ErasureId, f.worker.Graph, isDone)
	if len(backups.receipts) != 2 || !bytes.Contains(backups.receipts[1], []byte("backup-1")) {
		t.Fatalf("kept are %q", backups.receipts)
	}

	restored := startForgetful(t)
	restored.worker.Depot = backups
	about := func(who string) string {
		return must[*pb.Session](t)(restored.CreateSession(restored.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"user": who}})).Id
	}
	back, deletedBefore, gone := restored.session().Id, about("eve"), restored.session().Id
	must[*emptypb.Empty](t)(restored.DeleteSession(restored.ctx(), &pb.DeleteSessionRequest{SessionId: gone}))
	r, _, err := receipt.Open(backups.receipts[1])
	if err != nil {
		t.Fatal(err)
	}
	r.BeganAt, r.Subject = restored.worker.Graph.Now().Revision, receipt.Subject(r.Salt, "subject user=eve")
	again, since := restored.session().Id, about("eve") // made after the erasure, the first by an import of what had been erased
	r.Lineage, r.Sessions = "00000001", []string{back, stranger, again, gone}
	text, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	key := restored.log.Machine.Store().System().Key
	r.BeganAt, r.Erasure = 1<<40+5, "of-a-drill" // of another graph that was restored from the same backup
	r.Sessions = []string{restored.session().Id}
	drill, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	backups.receipts = [][]byte{[]byte("{}"), erasure.Sealed(&logpb.Erasure{Receipt: drill, Signature: ed25519.Sign(receipt.Key(key[:]), drill)}, key[:]), erasure.Sealed(&logpb.Erasure{Receipt: text, Signature: ed25519.Sign(receipt.Key(key[:]), text)}, key[:])}
	kept := restored.session().Id
	never := restored.worker.Graph.Now()
	if never.Before != 0 {
		t.Errorf("a graph that was never restored says %+v", never)
	}
	restored.lead(restoredGraph{restored.worker.Graph}, func() bool {
		r := must[*pb.ListErasuresResponse](t)(restored.ErasureServiceClient.List(restored.ctx(), &pb.ListErasuresRequest{}))
		return len(r.Erasures) == 1 && r.Erasures[0].State == "done" && r.Erasures[0].Sessions == 3
	})
	if left := restored.remains(gone); slices.ContainsFunc(left, func(row string) bool { return strings.HasPrefix(row, "feed") }) {
		t.Errorf("events still tell of what was deleted: %q", left)
	}
	for id, want := range map[string]codes.Code{back: codes.NotFound, deletedBefore: codes.NotFound, kept: codes.OK, again: codes.OK, since: codes.OK} {
		if _, err := restored.GetSession(restored.ctx(), &pb.GetSessionRequest{SessionId: id}); status.Code(err) != want {
			t.Errorf("one of the sessions %v: %v, want %v", []string{back, deletedBefore, kept, again, since}, err, want)
		}
	}
}

// A restored graph does not know the sessions that its source archived after the backup.
func TestAUsersReceiptNamesTheVaultAfterARestore(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.worker.Listeners = []erasure.Listener{{Name: "vault", Forget: func(context.Context, string) (bool, error) { return true, nil }}}
	restored := restoredGraph{f.worker.Graph}
	for name, c := range map[string]struct {
		graph  erasure.Graph
		byUser bool
		want   []string
	}{
		"a user":                        {f.worker.Graph, true, nil},
		"a user of a restored graph":    {restored, true, []string{"vault"}},
		"a session of a restored graph": {restored, false, nil},
	} {
		session := must[*pb.Session](t)(f.CreateSession(f.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"user": name}}))
		req := &pb.EraseRequest{SessionId: session.Id}
		if c.byUser {
			req = &pb.EraseRequest{User: name}
		}
		e := must[*pb.Erasure](t)(f.Erase(f.ctx(), req))
		r, _, err := receipt.Open(f.work(e.ErasureId, c.graph, isDone).Receipt)
		if err != nil || !slices.Equal(r.Elsewhere, c.want) {
			t.Errorf("%s: the receipt lists %q, want %q; error %v", name, r.Elsewhere, c.want, err)
		}
	}
}

// TestWhoWasAwayDuringAnErasurePurgesLater: the leader had removed it, so the receipt did not wait for it, and its disk has all that it had.
func TestWhoWasAwayDuringAnErasurePurgesLater(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	own, _, _ := f.subject()
	f.company.ids = []string{"n1", "n2"}
	first := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: own[0]}))
	first = f.work(first.ErasureId, f.worker.Graph, isDone)

	purge := func(members int, want ...string) {
		t.Helper()
		f.company.purged = nil
		now := f.work(first.ErasureId, f.worker.Graph, func(e *pb.Erasure) bool { return len(e.Members) == members })
		if !slices.Equal(f.company.purged, want) {
			t.Errorf("%v have purged, want %v", f.company.purged, want)
		}
		if now.State != "done" || !bytes.Equal(now.Receipt, first.Receipt) || !now.FinishedAt.AsTime().Equal(first.FinishedAt.AsTime()) {
			t.Errorf("what was signed has changed: %v", now)
		}
	}
	f.company.ids, f.company.down["n0"] = []string{"n0", "n1", "n2", "n3"}, true
	purge(3, "n3")
	second := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: own[1]}))
	if e := f.work(second.ErasureId, f.worker.Graph, func(e *pb.Erasure) bool { return e.Problem != "" }); e.State != "purging" || len(e.Members) != 3 {
		t.Errorf("an erasure while a member is down that was none before: %v", e)
	}
	f.company.ids = f.company.ids[1:]
	f.work(second.ErasureId, f.worker.Graph, isDone)

	first = must[*pb.Erasure](t)(f.ErasureServiceClient.Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: second.ErasureId}))
	f.company.ids, f.company.leader = append(f.company.ids, "n4"), "n4"
	purge(4, "n4", "n1", "n2", "n3") // to whom it may have sent its files
}

// TestAnErasureOfAnotherLogIsNotTheNewest: a backup has brought it, and its entry is far ahead.
func TestAnErasureOfAnotherLogIsNotTheNewest(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	for name, index := range map[string]uint64{"of-a-backup": 1 << 40, "old": 1, "new": 2} {
		must[*logpb.Erasure](t)(f.worker.Graph.Save(t.Context(), &logpb.Erasure{
			Name: name, OfTenant: uint32(graph.DefaultTenant), Step: logpb.ErasureStep_ERASURE_STEP_DONE, AllDeleted: true, Index: index,
		}))
	}
	f.work("new", f.worker.Graph, func(e *pb.Erasure) bool { return len(e.Members) == 3 })
	if len(f.company.purged) != 3 || f.company.padded != 2 {
		t.Errorf("%v have purged up to entry %d", f.company.purged, f.company.padded)
	}
}

func (f *forgetful) checkReceipt(e *pb.Erasure, own []string) {
	f.t.Helper()
	r, signed, err := receipt.Open(e.Receipt)
	if err != nil {
		f.t.Fatal(err)
	}
	slices.Sort(own)
	slices.Sort(r.Sessions)
	if !slices.Equal(r.Sessions, own) || len(r.Members) != 3 || !bytes.Equal(r.Subject, receipt.Subject(r.Salt, "subject user=ada@example.com")) {
		f.t.Errorf("the receipt says %+v", r)
	}
	signed.Receipt[len(signed.Receipt)/2] ^= 1
	if key := f.log.Machine.Store().System().Key; !bytes.Equal(signed.PublicKey, receipt.PublicKey(key[:])) {
		f.t.Error("the receipt has another key than the cluster")
	}
	forged := bytes.Replace(e.Receipt, []byte(own[0]), []byte("00000000-0000-4000-8000-000000000000"), 1)
	if _, _, err := receipt.Open(forged); !errors.Is(err, receipt.ErrUnsigned) {
		f.t.Errorf("a receipt that was changed: %v", err)
	}
}

// mortal is a graph whose leader dies after some saves.
type mortal struct {
	erasure.Graph
	left int
}

func (m *mortal) Save(ctx context.Context, e *logpb.Erasure) (*logpb.Erasure, error) {
	m.left--
	if m.left < 0 {
		return nil, errDied
	}
	next, err := m.Graph.Save(ctx, e)
	if m.left == 0 {
		return nil, errDied
	}
	return next, err
}

// TestAnErasureSurvivesItsLeaders kills the leader after each change of the state.
func TestAnErasureSurvivesItsLeaders(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	own, texts, _ := f.subject()
	e := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: own[0]}))
	for done := false; !done; {
		m := &mortal{Graph: f.worker.Graph, left: 1}
		before := f.log.Machine.Store().ErasuresVersion()
		now := f.work(e.ErasureId, m, func(e *pb.Erasure) bool {
			return e.State == "done" || f.log.Machine.Store().ErasuresVersion() != before
		})
		done = now.State == "done"
	}
	if _, err := f.GetSession(f.ctx(), &pb.GetSessionRequest{SessionId: own[0]}); status.Code(err) != codes.NotFound {
		t.Errorf("got %v", err)
	}
	if len(f.remains(texts...)) == 0 {
		t.Error("the others of the subject are gone, too")
	}
}

// TestWhatWasDeletedBeforeIsErased: its ids are in the event feed, and its bytes in files.
func TestWhatWasDeletedBeforeIsErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	child := &pb.TemplateNode{Name: "child", TemplateText: "x", Metadata: map[string]string{"parent_id": f.template().Id}} // whose edge is of no session
	must[*pb.TemplateNode](t)(f.CreateTemplate(f.ctx(), &pb.CreateTemplateRequest{Template: child}))
	own, texts, _ := f.subject()
	for _, id := range own[:2] {
		must[*emptypb.Empty](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	}
	must[*pb.DeleteArchiveResponse](t)(f.ArchiveServiceClient.Delete(f.ctx(), &pb.DeleteArchiveRequest{SessionId: own[2]}))
	one := &pb.EraseRequest{SessionId: own[0]}
	if _, err := f.Erase(f.ctx(), one); status.Code(err) != codes.NotFound {
		t.Fatalf("without being asked for what was deleted: %v", err)
	}
	f.worker.Listeners = []erasure.Listener{{Name: "observatory"}, {Name: "registry", Forget: func(context.Context, string) (bool, error) { return true, nil }}}
	for i, req := range []*pb.EraseRequest{one, {MetadataKey: "user", MetadataValue: "ada@example.com"}} {
		elsewhere := []string{"observatory", "registry"}[:i+1] // which may know more of the subject than we do
		req.DeletedBefore, req.SessionId = true, strings.ToUpper(req.SessionId)
		e := must[*pb.Erasure](t)(f.Erase(f.ctx(), req))
		e = f.work(e.ErasureId, f.worker.Graph, isDone)
		r, _, err := receipt.Open(e.Receipt)
		if err != nil || len(r.Members) != 3 || !slices.Equal(r.Elsewhere, elsewhere) {
			t.Errorf("%v, receipt %+v", err, r)
		}
	}
	if _, err := f.Erase(f.ctx(), &pb.EraseRequest{SessionId: "00000000-0000-4000-8000-000000000000", DeletedBefore: true}); status.Code(err) != codes.NotFound {
		t.Errorf("a session that nobody has heard of: %v", err)
	}
	if left := f.remains(texts...); len(left) > 0 {
		t.Errorf("something is left in %q", left)
	}
	feed, _ := f.events(&pb.StreamEventsRequest{FromBeginning: true, EventTypes: []pb.EventType{pb.EventType_EVENT_TYPE_EDGE_CREATED}})
	if e := must[*pb.Event](t)(feed.Recv()); !strings.Contains(e.Payload, `"edge_id":"`) {
		t.Errorf("an edge that is there is told as %s", e.Payload)
	}
}

//test:norace
func TestWhatCannotBeErasedIsRefused(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	own, _, _ := f.subject()
	f.hold(own[0], "case 12")
	for name, c := range map[string]struct {
		req  *pb.EraseRequest
		want codes.Code
	}{
		"one that is held":    {&pb.EraseRequest{SessionId: own[0]}, codes.FailedPrecondition},
		"a subject with such": {&pb.EraseRequest{MetadataKey: "user", MetadataValue: "ada@example.com"}, codes.FailedPrecondition},
		"nobody":              {&pb.EraseRequest{MetadataKey: "user", MetadataValue: "bob"}, codes.NotFound},
		"nothing":             {&pb.EraseRequest{}, codes.InvalidArgument},
		"both":                {&pb.EraseRequest{SessionId: own[0], MetadataKey: "user"}, codes.InvalidArgument},
		"no session":          {&pb.EraseRequest{SessionId: "00000000-0000-4000-8000-000000000000"}, codes.NotFound},
	} {
		if _, err := f.Erase(f.ctx(), c.req); status.Code(err) != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
	if r := must[*pb.ListErasuresResponse](t)(f.ErasureServiceClient.List(f.ctx(), &pb.ListErasuresRequest{})); len(r.Erasures) != 0 {
		t.Errorf("begun all the same: %v", r)
	}
	if _, err := f.ErasureServiceClient.Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: "x"}); status.Code(err) != codes.NotFound {
		t.Errorf("got %v", err)
	}
}

// about opens a session of a user.
func (f *forgetful) about(user string) string {
	f.t.Helper()
	return must[*pb.Session](f.t)(f.CreateSession(f.ctx(), &pb.CreateSessionRequest{Metadata: map[string]string{"user": user}})).Id
}

// TestAnErasureLeavesLaterSessions: while a hold on one session keeps it open, another comes back by an import, and leaves for the vault.
func TestAnErasureLeavesLaterSessions(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.config.Vault = f.vault.Vault // which lists archives by the names that it was given
	f.server.Archives.SetArchiver(archival.New(f.config))
	first, held := f.about("eve"), f.about("eve")
	f.prompt(first, "what was erased")
	e := must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{MetadataKey: "user", MetadataValue: "eve"}))
	f.hold(held, "case 12")
	f.work(e.ErasureId, f.worker.Graph, func(e *pb.Erasure) bool { return e.Problem != "" })
	later := &pb.Session{Id: first, IsActive: true, CreatedAt: graph.Timestamp(time.Now().UnixNano())}
	must[*pb.ImportResponse](t)(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{{Id: first, NodeData: &pb.Node_Session{Session: later}}}}))
	f.prompt(first, "what came later")
	f.archiveNow(first)
	f.hold(held, "")
	f.work(e.ErasureId, f.worker.Graph, isDone)
	f.restoreNow(first)
	if now := strings.Join(f.graphNow(), ""); !strings.Contains(now, "what came later") || strings.Contains(now, held) {
		t.Errorf("the graph has %s", now)
	}
}

// lateVault is a folder that tells when it is given something.
type lateVault struct {
	vault.Vault
	store func(context.Context) error // before it stores, and what it answers then
	dead  bool                        // it deletes nothing
}

func (v *lateVault) Store(ctx context.Context, i vault.Item) (string, error) {
	answer := v.store(ctx)
	id, err := v.Vault.Store(context.WithoutCancel(ctx), i)
	return id, errors.Join(answer, err)
}

func (v *lateVault) Delete(ctx context.Context, id string) error {
	if v.dead {
		return errors.New("no route to the host")
	}
	return v.Vault.Delete(ctx, id)
}

// late has the server use a lateVault, by the clock of the log.
func (a *archiveRig) late() (*lateVault, *archival.Archiver) {
	v := &lateVault{Vault: a.vault.Vault}
	a.config.Vault = v
	a.config.Now = func() (now time.Time) {
		a.log.Set(func() { now = time.Unix(0, a.log.Stamp) })
		return now
	}
	archiver := archival.New(a.config)
	a.server.Archives.SetArchiver(archiver)
	return v, archiver
}

// looks counts how often it was asked whether all is gone.
type looks struct {
	erasure.Graph
	n atomic.Int64
}

func (l *looks) Gone(ctx context.Context, of *logpb.Erasure) (bool, error) {
	defer l.n.Add(1)
	return l.Graph.Gone(ctx, of)
}

// TestNoArchiveComesAfterTheReceipt: a session is erased while it is on its way into the vault, and nobody takes back what arrives.
func TestNoArchiveComesAfterTheReceipt(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id, _ := f.conversation()
	v, archiver := f.late()
	var e *pb.Erasure
	v.store = func(context.Context) error {
		e = must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))
		seen := &looks{Graph: f.worker.Graph}
		e = f.work(e.ErasureId, seen, func(e *pb.Erasure) bool { return e.State != "deleting" || seen.n.Load() > 20 })
		v.dead = true
		return nil
	}
	if err := archiver.Archive(t.Context(), id); err == nil || e.State != "deleting" {
		t.Errorf("archived: %v; the erasure is %v", err, e)
	}
	v.dead = false
	f.log.Set(func() { f.log.Stamp += int64(time.Minute) })
	if f.work(e.ErasureId, f.worker.Graph, isDone); f.archives() != 0 {
		t.Errorf("there is a receipt, and %d archives", f.archives())
	}
}

// TestWhatAVaultDeniesToHaveIsTakenBack when the session is gone: its answer was lost.
func TestWhatAVaultDeniesToHaveIsTakenBack(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	id, _ := a.conversation()
	v, archiver := a.late()
	v.store = func(context.Context) error {
		must[*emptypb.Empty](t)(a.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
		return errors.New("no answer")
	}
	if err := archiver.Archive(t.Context(), id); err == nil || a.archives() != 0 {
		t.Errorf("archived: %v; the vault has %d archives", err, a.archives())
	}
}

// TestNothingIsGivenToTheVaultForLongAfterADeletion, however long that takes.
func TestNothingIsGivenToTheVaultForLongAfterADeletion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := startArchiveRig(t)
		id, _ := a.conversation()
		v, archiver := a.late()
		var took time.Duration
		v.store = func(ctx context.Context) error {
			time.Sleep(time.Hour)
			if ctx.Err() != nil {
				t.Error("it is given up while the session is there")
			}
			must[*emptypb.Empty](t)(a.DeleteSession(a.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
			began := time.Now()
			select {
			case <-ctx.Done():
			case <-time.After(time.Hour):
			}
			took = time.Since(began)
			return ctx.Err()
		}
		if err := archiver.Archive(t.Context(), id); !errors.Is(err, graph.NotFound) || took > 30*time.Second {
			t.Errorf("given up after %v: %v", took, err)
		}
	})
}

var errDied = errors.New("killed")
