package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// forgetfulTwin is twin with ErasureService.
func (f *forgetful) forgetfulTwin(name string) *forgetful {
	twin := *f
	twin.archiveRig = f.twin(name)
	twin.ErasureServiceClient = graphgrpc.NewErasureServiceClient(twin.conn)
	return &twin
}

// furnish gives a tenant one of everything, with the text "zebra" in it, and returns the session that is on hold.
func (f *forgetful) furnish() (held string) {
	f.t.Helper()
	own, _, held := f.subject()
	f.agent("zebra")
	f.remember("zebra/zebra", "zebra")
	must[*pb.TemplateNode](f.t)(f.CreateTemplate(f.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{Name: "zebra", TemplateText: "zebra"}}))
	var many []*pb.Node // more rows than one command deletes
	for range graph.MaxBatchNodes {
		many = append(many, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: own[0], Content: "zebra"}}})
	}
	must[*pb.BatchCreateNodesResponse](f.t)(f.BatchCreateNodes(f.ctx(), &pb.BatchCreateNodesRequest{Nodes: many}))
	for range erase.DeletionsAtOnce {
		f.session()
	}
	f.policy(&pb.RetentionPolicy{Name: "zebra"})
	must[*pb.CreateKeyResponse](f.t)(graphgrpc.NewKeyServiceClient(f.conn).Create(f.ctx(), &pb.CreateKeyRequest{Role: "reader", Description: "zebra"}))
	f.hold(held, "zebra v. lion")
	return held
}

// rowsOfTenant lists the rows of a tenant, apart from its own and those of its redacted events.
func (f *forgetful) rowsOfTenant(id uint32) (found []string) {
	f.t.Helper()
	snap := f.log.Machine.Store().Snapshot()
	defer snap.Close()
	err := snap.WalkRows(func(key, _ []byte) error {
		if text := store.Describe(key); strings.Contains(text, fmt.Sprintf("tenant %d, ", id)) && !strings.Contains(text, "feed") {
			found = append(found, text)
		}
		return nil
	})
	if err == nil {
		_, err = check.State(snap, check.Options{Report: func(finding store.Finding) { f.t.Errorf("check: %v", finding) }})
	}
	if err != nil {
		f.t.Fatal(err)
	}
	return found
}

func (f *forgetful) receiptOf(e *pb.Erasure) receipt.Receipt {
	f.t.Helper()
	r, _, err := receipt.Open(f.work(e.ErasureId, f.server.Erasures.Graph(), isDone).Receipt)
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

func TestAnErasureSparesOtherTenants(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id, _ := f.conversation()
	acme := f.forgetfulTwin("acme")
	f.archiveNow(id)
	acme.archiveNow(id)
	file := f.backUp()

	e := must[*pb.Erasure](t)(acme.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))
	issued := acme.receiptOf(e)
	if issued.Tenant != "acme" || issued.TenantDeleted || f.archives() != 1 {
		t.Errorf("receipt %+v; the vault has %d archives", issued, f.archives())
	}
	_, err := f.ErasureServiceClient.Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: e.ErasureId})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "not found")
	f.restoreNow(id)
	f.archiveNow(id)
	acme.archiveNow(acme.session().Id)
	if r := f.receiptOf(must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{SessionId: id}))); r.Tenant != "" || r.Version != 1 || f.archives() != 1 {
		t.Errorf("receipt %+v; the vault has %d archives", r, f.archives())
	}

	restored, _ := restoreWith(t, file, []receipt.Receipt{issued})
	must[*pb.Session](t)(restored.GetSession(f.ctx(), &pb.GetSessionRequest{SessionId: id}))
	_, err = restored.GetSession(f.ctx(keyTenant, "acme"), &pb.GetSessionRequest{SessionId: id})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "Session not found")
}

func TestDeletingATenantLeavesNothing(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	shared, _ := f.conversation()
	acme := f.forgetfulTwin("acme")
	f.archiveNow(shared)
	acme.archiveNow(shared)
	held := acme.furnish()
	erased := acme.session().Id
	earlier := acme.receiptOf(must[*pb.Erasure](t)(acme.Erase(f.ctx(), &pb.EraseRequest{SessionId: erased})))
	row := must[*logpb.Tenant](t)(f.server.Tenants.RowByName("acme"))
	file, before := f.backUp(), f.graphNow()

	request := &pb.DeleteTenantRequest{Name: "acme"}
	_, err := f.tenants().Delete(f.ctx(), request)
	wantRefusal(t, err, codes.FailedPrecondition, "LEGAL_HOLD", held)
	acme.hold(held, "")
	stream, _ := acme.events(&pb.StreamEventsRequest{})
	e := must[*pb.Erasure](t)(f.tenants().Delete(f.ctx(keyTenant, "acme"), request))
	_, err = stream.Recv()
	wantRefusal(t, err, codes.PermissionDenied, "TENANT_UNKNOWN", "deleted")
	wantRefusal(t, acme.listError(), codes.PermissionDenied, "TENANT_UNKNOWN", "deleted")
	wantRefusal(t, f.listError(keyTenant, "acme"), codes.FailedPrecondition, "TENANT_DELETING", e.ErasureId)
	if again := must[*pb.Erasure](t)(f.tenants().Delete(f.ctx(), request)); !proto.Equal(again, e) || e.DeletedTenant != "acme" {
		t.Errorf("the deletion is %v, and when repeated %v", e, again)
	}
	_, err = graphgrpc.NewErasureServiceClient(f.adminOf("default").conn).Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: e.ErasureId})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "not found")
	interrupted := f.backUp()

	issued := f.receiptOf(e)
	if !issued.TenantDeleted || issued.TenantID != row.Id || issued.TenantSessions != 2+4+erase.DeletionsAtOnce || len(issued.Members) != 3 ||
		issued.Memories != 1 {
		t.Errorf("receipt: %+v", issued)
	}
	// A replay does not use the vault. It leaves the row of the archive of a session that was not evicted to the worker.
	wantEmpty := func(when string, f *forgetful, archiveRows int) {
		t.Helper()
		left := append(f.rowsOfTenant(row.Id), f.remains("zebra", "@example", "of-ada", held)...)
		if len(left) != archiveRows || archiveRows > 0 && !strings.Contains(left[0], "archive of session") {
			t.Errorf("%s, these rows are left: %q", when, left[:min(len(left), 20)])
		}
		if after := f.graphNow(); !slices.Equal(after, before) {
			t.Errorf("%s, the graph of default has changed", when)
		}
	}
	wantEmpty("after the deletion", f, 0)
	if left := f.remains(erased); len(left) > 0 || f.archives() != 1 {
		t.Errorf("an earlier erasure is left in %v; the vault has %d archives", left, f.archives())
	}
	f.restoreNow(shared)
	if again := f.createTenant("acme", nil); again.Id == row.Id || must[*pb.MetricsResponse](t)(acme.GetMetrics(f.ctx(), &emptypb.Empty{})).TotalNodes != 0 {
		t.Errorf("the new tenant of that name is %v, or has records", again)
	}

	restored, done := restoreWith(t, file, []receipt.Receipt{earlier, issued})
	wantEmpty("after a restore with the receipt", restored, 1)
	if int64(done.Sessions) != issued.TenantSessions {
		t.Errorf("the replay reports %+v", done)
	}
	restored, _ = restoreWith(t, interrupted, nil)
	wantEmpty("after a restore of a backup that was taken meanwhile", restored, 1)
}

func TestATenantsReceiptOmitsBackupsFromBeforeIt(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	depot := &listedBackups{}
	f.worker.Depot = depot
	backUp := func(name string) {
		now := f.server.Erasures.Graph().Now()
		depot.backups = append(depot.backups, erasure.Backup{Name: name, Lineage: now.Lineage, Revision: now.Revision})
	}
	backUp("before")
	f.createTenant("acme", nil)
	f.adminOf("acme").session()
	backUp("after")
	r := f.receiptOf(must[*pb.Erasure](t)(f.tenants().Delete(f.ctx(), &pb.DeleteTenantRequest{Name: "acme"})))
	if !slices.Equal(r.Backups, []string{"after"}) {
		t.Errorf("the receipt lists the backups %v", r.Backups)
	}
}
