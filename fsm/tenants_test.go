package fsm_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// goldenTenant is the id of the tenant that the fourth command of a golden log creates.
const goldenTenant = 35014897

func aTenant(name string) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_CreateTenant{CreateTenant: &logpb.CreateTenant{
		Name: name, MaxStoredBytes: 1 << 20, MaxRequestsPerSecond: 100, MaxStreams: 10,
	}}}
}

func updateTenant(u *logpb.UpdateTenant) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_UpdateTenant{UpdateTenant: u}}
}

func deleteTenant(id uint32, change uint64) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_DeleteTenant{DeleteTenant: &logpb.DeleteTenant{Change: change, Erasure: &logpb.Erasure{
		Name: "gone", OfTenant: id, Step: logpb.ErasureStep_ERASURE_STEP_DELETING, AllDeleted: true, TenantName: "acme", WholeTenant: true, TenantSessions: 1,
	}}}}
}

func ofTenant(id uint32, c *logpb.Command) *logpb.Command {
	c.Tenant = id
	return c
}

// tenantRow returns the row of the tenant with a name that is not deleted.
func (w *world) tenantRow(name string) *logpb.Tenant {
	w.t.Helper()
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	all, err := snap.Tenants()
	at := slices.IndexFunc(all, func(t *logpb.Tenant) bool { return t.Name == name && t.State != logpb.TenantState_TENANT_STATE_DELETED })
	if err != nil || at < 0 {
		w.t.Fatalf("tenant %s is not among %v: %v", name, all, err)
	}
	return all[at]
}

func (w *world) wantReason(c *logpb.Command, kind graph.Kind, reason string) {
	w.t.Helper()
	var refusal *graph.Error
	if err := w.do(c)[0].Err; !errors.As(err, &refusal) || refusal.Kind != kind || refusal.Reason != reason {
		w.t.Errorf("%T: got %v, want %v with reason %q", c.Operation, err, kind, reason)
	}
}

func (w *world) tenantFindings() (found []store.Finding) {
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	if _, err := check.State(snap, check.Options{Report: func(f store.Finding) { found = append(found, f) }}); err != nil {
		w.t.Fatalf("check: %v", err)
	}
	return found
}

func TestTenantNamesAreCheckedAndIDsNeverReused(t *testing.T) {
	w := newWorld(t)
	for _, name := range []string{"", "Acme", "-a", "a.b", "a/b", strings.Repeat("a", 65)} {
		w.wantReason(aTenant(name), graph.Invalid, "")
	}
	w.must(aTenant("acme"))
	w.wantReason(aTenant("acme"), graph.Exists, "")
	w.wantReason(aTenant("default"), graph.Exists, "")
	first := w.tenantRow("acme")
	w.wantReason(updateTenant(&logpb.UpdateTenant{Id: first.Id, MaxStreams: proto.Int64(-1)}), graph.Invalid, "")
	w.wantReason(updateTenant(&logpb.UpdateTenant{Id: 1, Suspended: proto.Bool(true)}), graph.NotFound, "")

	deletion := deleteTenant(first.Id, first.Change)
	w.must(deletion)
	w.wantReason(aTenant("acme"), graph.Precondition, "TENANT_DELETING")
	w.wantReason(updateTenant(&logpb.UpdateTenant{Id: first.Id, Suspended: proto.Bool(false)}), graph.Precondition, "TENANT_DELETING")
	done := deletion.GetDeleteTenant().Erasure
	done.Step, done.Change = logpb.ErasureStep_ERASURE_STEP_DONE, w.tenantRow("acme").Change
	w.must(&logpb.Command{Operation: &logpb.Command_SetErasure{SetErasure: &logpb.SetErasure{Erasure: done}}})
	w.must(aTenant("acme"))
	if second := w.tenantRow("acme"); second.Id == first.Id {
		t.Errorf("the new tenant has the id of the deleted one, %d", first.Id)
	}
	w.wantReason(ofTenant(first.Id, createSession("s1")), graph.Precondition, "TENANT_DELETING")
}

func TestAHoldPlacedAfterTheScanStopsATenantsDeletion(t *testing.T) {
	w := newWorld(t)
	w.must(aTenant("acme"))
	seen := w.tenantRow("acme")
	w.do(ofTenant(seen.Id, createSession("s1")), ofTenant(seen.Id, setHold("s1", "case 12")))
	w.wantReason(deleteTenant(seen.Id, seen.Change), graph.Stale, "")
	w.must(ofTenant(seen.Id, setHold("s1", "")))
	w.must(deleteTenant(seen.Id, w.tenantRow("acme").Change))
	w.wantReason(ofTenant(seen.Id, setHold("s1", "too late")), graph.Precondition, "TENANT_DELETING")
}

func TestStoredBytesAreCountedAndLimited(t *testing.T) {
	w := newWorld(t)
	w.must(aTenant("acme"))
	id := w.tenantRow("acme").Id
	prompt := func(name string, size int) *logpb.Command {
		n := aPrompt(name, "s1")
		n.GetPrompt().Content = strings.Repeat("x", size)
		return ofTenant(id, createNodes(n))
	}
	w.do(ofTenant(id, createSession("s1")), prompt("p1", 600_000), prompt("p2", 10), prompt("p3", 10))
	w.wantReason(keyed(prompt("p4", 600_000), "key", "p4"), graph.Exhausted, "QUOTA_STORED_BYTES")

	// Far above a lowered quota, whatever frees space still works. Deleting p2 also creates an edge.
	w.must(updateTenant(&logpb.UpdateTenant{Id: id, MaxStoredBytes: proto.Int64(1)}))
	w.wantReason(prompt("p5", 1), graph.Exhausted, "QUOTA_STORED_BYTES")
	w.must(ofTenant(id, deleteNode("p2", false)))
	w.must(ofTenant(id, updateNode(prompt("p1", 5).GetCreateNodes().Nodes[0], nil)))

	w.must(updateTenant(&logpb.UpdateTenant{Id: id, MaxStoredBytes: proto.Int64(1 << 20)}))
	w.must(keyed(prompt("p4", 600_000), "key", "p4")) // the refusal was not stored under the key
	if found := w.tenantFindings(); len(found) > 0 {
		t.Errorf("check: %v", found)
	}
	w.must(ofTenant(id, deleteSession("s1")))
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	if n, err := snap.View(graph.Tenant(id)).StoredBytes(); n != 0 || err != nil {
		t.Errorf("an empty tenant stores %d bytes: %v", n, err)
	}

	b := w.m.Store().Begin()
	_, err := b.AddStoredBytes(graph.Tenant(id), 7)
	if err := errors.Join(err, b.Commit()); err != nil {
		t.Fatal(err)
	}
	if found := w.tenantFindings(); len(found) != 1 || found[0].Fault != store.FaultCount {
		t.Errorf("check of a wrong counter: %v", found)
	}
}

func TestTenantsSurviveABackup(t *testing.T) {
	w := newWorld(t)
	w.must(aTenant("acme"))
	id := w.tenantRow("acme").Id
	w.must(ofTenant(id, createSession("s1")))
	w.must(setPolicy(&logpb.RetentionPolicy{Name: "a", Days: 1, Level: "standard"}))
	w.must(setPolicy(&logpb.RetentionPolicy{Name: "a", Days: 2, Level: "standard", Tenant: id}))
	before := w.digest()
	w.must(updateTenant(&logpb.UpdateTenant{Id: id, Suspended: proto.Bool(true)}))
	w.wantReason(ofTenant(id, createSession("s2")), graph.Precondition, "TENANT_SUSPENDED")

	restored := store.OpenMemory()
	load, err := restored.Load()
	if err != nil {
		t.Fatal(err)
	}
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	if err := errors.Join(snap.Records(load.Put), load.Commit()); err != nil {
		t.Fatal(err)
	}
	got, want := rows(t, restored)[1:], rows(t, w.m.Store())[1:] // the system row has the Raft term
	if !slices.Equal(got, want) || w.digest() == before || len(w.tenantFindings()) > 0 {
		t.Errorf("got rows %v, want %v; findings %v", got, want, w.tenantFindings())
	}
}
