package apitest

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives/archival"
)

// An outageVault fails to open archives while it has a fault. Its other requests succeed.
type outageVault struct {
	vault.Vault
	fault atomic.Pointer[func(context.Context) error]
}

func (v *outageVault) Open(ctx context.Context, id string) (archive.Manifest, io.ReadCloser, error) {
	if fault := v.fault.Load(); fault != nil {
		return archive.Manifest{}, nil, (*fault)(ctx)
	}
	return v.Vault.Open(ctx, id)
}

func (v *outageVault) failWith(err error) {
	fault := func(context.Context) error { return err }
	v.fault.Store(&fault)
}

// An outage has a user with a live and an archived session. Her words begin with "zebra", and those that only an archive
// leads to with "zebra late".
type outage struct {
	*forgetful
	vault    *outageVault
	web      *webClient
	archived string
}

func startOutage(t *testing.T) *outage {
	f := startForgetful(t)
	o := &outage{forgetful: f, vault: &outageVault{Vault: f.vault.Vault}, web: f.web(nil)}
	f.config.Vault = o.vault
	f.server.Archives.SetArchiver(archival.New(f.config))
	const trace = "0af7651916cd43dd8448eb211c80319c"
	ada := obj{"user": "ada"}
	o.archived = f.record(obj{"session_key": "old", "session_metadata": ada, "trace_id": trace, "input": "Hello.", "output": "Hi."}).SessionId
	f.archiveNow(o.archived)
	f.record(obj{"trace_id": trace, "input": "zebra late call", "output": "Noted."})
	o.post("/v1/scores", `{"name":"helpful","value":0,"trace_id":"`+trace+`","comment":"zebra late score"}`)
	live := f.record(obj{"session_key": "new", "session_metadata": ada, "input": "zebra now call", "output": "Noted."})
	o.post("/v1/memories", `{"text":"zebra now memory","source_ids":["`+live.PromptId+`"]}`)

	o.post("/v1/datasets", `{"name":"d"}`)
	o.post("/v1/dataset-items", `{"dataset":"d","id":"i","source_response_id":"`+live.ResponseId+`"}`)
	experiment := f.record(obj{"session_key": "run", "call_id": "task", "input": "Hello?", "output": "Hi."}).SessionId
	o.post("/v1/dataset-runs", `{"run":{"dataset":"d","name":"r"},"items":[{"item_id":"i","call_ids":["task"]}]}`)
	f.archiveNow(experiment)
	return o
}

func (o *outage) post(path, body string) {
	o.t.Helper()
	o.web.call("POST "+path, body).want(200)
}

// beginErasure returns once the erasure has deleted what needs no vault, and reports a problem.
func (o *outage) beginErasure() string {
	o.t.Helper()
	id := must[*pb.Erasure](o.t)(o.Erase(o.ctx(), eraseUser("ada"))).ErasureId
	e := o.work(id, o.worker.Graph, func(e *pb.Erasure) bool { return e.Problem != "" || isDone(e) })
	if e.State != "deleting" || e.RecordsToReview != 1 || o.archives() != 2 {
		o.t.Fatalf("during the outage: %v, with %d archives", e, o.archives())
	}
	if export := strings.Join(o.graphNow(), ""); strings.Contains(export, "zebra now") || !strings.Contains(export, "zebra late") {
		o.t.Errorf("during the outage the graph has %s", export)
	}
	o.web.call("GET /v1/dataset-runs?dataset=d", "").want(200)
	return id
}

func (o *outage) receiptOf(id string) receipt.Receipt {
	o.t.Helper()
	r, _, err := receipt.Open(o.work(id, o.worker.Graph, isDone).Receipt)
	if err != nil {
		o.t.Fatal(err)
	}
	return r
}

// Each call of work is a new leader, so these erasures also survive a restart during the wait.
func TestAVaultOutageDoesNotShortenAnErasure(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(context.Context) error{
		"refused": func(context.Context) error { return errors.New("access denied") },
		"hung": func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := startOutage(t)
			o.prompt(o.about("bob"), "giraffe")
			o.vault.fault.Store(&fault)
			id := o.beginErasure()
			o.eraseNow(eraseUser("bob"))
			o.vault.fault.Store(nil)
			r := o.receiptOf(id)
			if left := o.remains("zebra", "giraffe"); len(left) > 0 || o.archives() != 0 {
				t.Errorf("%d archives and the rows %q remain", o.archives(), left)
			}
			if r.DigestsIncomplete || len(r.ToReview) > 0 || len(r.Sessions) != 4 {
				t.Errorf("the receipt: %+v", r)
			}
		})
	}
}

func TestAnErasureDoesNotWaitForALostArchive(t *testing.T) {
	t.Parallel()
	for _, err := range []error{archive.ErrDamaged, archive.ErrFormat, archive.ErrKey, vault.ErrNotFound} {
		o := startOutage(t)
		o.vault.failWith(err)
		if r := o.eraseNow(eraseUser("ada")); !r.DigestsIncomplete || !slices.Contains(r.Sessions, o.archived) {
			t.Errorf("%v: the receipt is %+v", err, r)
		}
	}
}

func TestAnArchiveThatIsDeletedDuringTheWaitMakesTheReceiptIncomplete(t *testing.T) {
	t.Parallel()
	o := startOutage(t)
	o.vault.failWith(errors.New("access denied"))
	id := o.beginErasure()
	must[*pb.DeleteArchiveResponse](t)(o.ArchiveServiceClient.Delete(o.ctx(), &pb.DeleteArchiveRequest{SessionId: o.archived}))
	o.vault.fault.Store(nil)
	if r := o.receiptOf(id); !r.DigestsIncomplete {
		t.Errorf("the receipt: %+v", r)
	}
}

func TestABackupFromTheWaitIsErasedByTheFinalReceipt(t *testing.T) {
	t.Parallel()
	o := startOutage(t)
	repository := &shelfOfBackups{}
	o.worker.Depot = repository
	o.vault.failWith(errors.New("access denied"))
	id := o.beginErasure()
	if r, _, err := receipt.Open(repository.receipts[0]); err != nil || !r.DigestsIncomplete {
		t.Errorf("the provisional receipt: %+v, %v", r, err)
	}
	file := o.backUp()
	o.vault.fault.Store(nil)
	restored, _ := restoreWith(t, file, []receipt.Receipt{o.receiptOf(id)})
	if left := restored.remains("zebra"); len(left) > 0 {
		t.Errorf("the rows %q remain", left)
	}
}

func TestAnErasureKeepsItsReviewListThroughTheWait(t *testing.T) {
	t.Parallel()
	o := startOutage(t)
	closed := o.turn("k", "q", "a:a").SessionId
	must[*pb.Session](t)(o.CloseSession(o.ctx(), &pb.CloseSessionRequest{SessionId: closed}))
	o.record(obj{"session_key": "k", "input": "r", "output": "b", "session_metadata": obj{"user": "ada"}})
	o.vault.failWith(errors.New("access denied"))
	id := must[*pb.Erasure](t)(o.Erase(o.ctx(), eraseUser("ada"))).ErasureId
	if e := o.work(id, o.worker.Graph, func(e *pb.Erasure) bool { return e.Problem != "" }); e.RecordsToReview != 2 {
		t.Errorf("the closed session and the unread experiment are not both to review: %v", e)
	}
	o.vault.fault.Store(nil)
	if r := o.receiptOf(id); r.ToReviewCount != 1 || len(r.ToReview) != 1 || r.ToReview[0].ID != closed {
		t.Errorf("to review: %d, %+v", r.ToReviewCount, r.ToReview)
	}
}
