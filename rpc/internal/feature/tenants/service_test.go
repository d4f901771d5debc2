package tenants

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func TestAnUpdateKeepsTheOtherQuotas(t *testing.T) {
	t.Parallel()
	s := &Service{Engine: txntest.New(t).Engine}
	txntest.Must(s.Create(t.Context(), &pb.CreateTenantRequest{Name: "acme", Quotas: &pb.TenantQuotas{Streams: new(int64(2))}}))(t)
	txntest.Must(s.Update(t.Context(), &pb.UpdateTenantRequest{Name: "acme", Quotas: &pb.TenantQuotas{StoredBytes: new(int64(9000))}}))(t)
	got := txntest.Must(s.List(t.Context(), &pb.ListTenantsRequest{}))(t).Tenants
	if len(got) != 2 || got[0].Name != "default" {
		t.Fatalf("the tenants are %v", got)
	}
	if q := got[1].Quotas; q.GetStreams() != 2 || q.GetStoredBytes() != 9000 {
		t.Errorf("the quotas are %v", q)
	}
}

func TestTheDefaultTenantCannotBeSuspendedOrDeleted(t *testing.T) {
	t.Parallel()
	g := txntest.New(t)
	s := &Service{Engine: g.Engine}
	_, err := s.Update(t.Context(), &pb.UpdateTenantRequest{Name: "default", Suspended: new(true)})
	g.WantRefusal(err, graph.Invalid, "name")
	_, err = s.Delete(t.Context(), &pb.DeleteTenantRequest{Name: "default"})
	g.WantRefusal(err, graph.Invalid, "name")
}
