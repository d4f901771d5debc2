package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

func (r *rig) listError(pairs ...string) error {
	_, err := r.ListSessions(r.ctx(pairs...), &pb.ListSessionsRequest{})
	return err
}

func TestOnlyAnOperatorNamesAnotherTenant(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	r.createTenant("globex", nil)
	acme := r.adminOf("acme")
	s := acme.session()
	must[*pb.Session](t)(r.GetSession(r.ctx(keyTenant, "acme"), &pb.GetSessionRequest{SessionId: s.Id}))
	must[*pb.Session](t)(acme.GetSession(acme.ctx(keyTenant, "acme"), &pb.GetSessionRequest{SessionId: s.Id}))
	_, err := r.GetSession(r.ctx(), &pb.GetSessionRequest{SessionId: s.Id})
	wantRefusal(t, err, codes.NotFound, "NOT_FOUND", "Session not found")

	want := status.Convert(acme.listError(keyTenant, "globex"))
	wantRefusal(t, want.Err(), codes.PermissionDenied, "TENANT_DENIED", "operator")
	for _, name := range []string{"missing", "default", "ACME"} {
		_, usage := acme.tenants().Usage(acme.ctx(), &pb.TenantUsageRequest{Name: name})
		for _, err := range []error{acme.listError(keyTenant, name), usage} {
			if got := status.Convert(err); !proto.Equal(got.Proto(), want.Proto()) {
				t.Errorf("%s: got %v, want %v", name, got, want)
			}
		}
	}
	wantRefusal(t, r.listError(keyTenant, "missing"), codes.NotFound, "NOT_FOUND", `tenant "missing" not found`)
	wantRefusal(t, r.listError(keyTenant, ""), codes.InvalidArgument, "INVALID_ARGUMENT", "is empty")
	wantRefusal(t, r.listError(keyTenant, "acme", keyTenant, "globex"), codes.InvalidArgument, "INVALID_ARGUMENT", "2 times")
	wantRefusal(t, r.adminOf("missing").listError(), codes.PermissionDenied, "TENANT_UNKNOWN", "does not exist")
	_, err = r.tenants().Update(r.ctx(), &pb.UpdateTenantRequest{Name: "default", Suspended: proto.Bool(true)})
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "default cannot be suspended")
}

func TestSuspensionRefusesCallsAndEndsStreams(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	r.createTenant("globex", nil)
	acme, globex, operator := r.adminOf("acme"), r.adminOf("globex"), r.sending(keyTenant, "acme")
	s := acme.session()
	ended, _ := acme.events(&pb.StreamEventsRequest{})
	continues, _ := globex.events(&pb.StreamEventsRequest{})
	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: proto.Bool(true)})

	_, err := ended.Recv()
	wantRefusal(t, err, codes.PermissionDenied, "TENANT_SUSPENDED", "acme is suspended")
	wantRefusal(t, acme.listError(), codes.PermissionDenied, "TENANT_SUSPENDED", "acme is suspended")
	globex.session()
	take(t, continues, 1)
	if _, nodes, _ := operator.export(); nodes[s.Id] == nil {
		t.Errorf("the operator's export of a suspended tenant has %v", nodes)
	}
	_, err = operator.CreateSession(r.ctx(), &pb.CreateSessionRequest{})
	wantRefusal(t, err, codes.PermissionDenied, "TENANT_SUSPENDED", "acme is suspended")
	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Suspended: proto.Bool(false)})
	acme.prompt(s.Id, "back")
}

// A node that is behind learns of a change during the call's read index.
func TestALaggingNodeUsesTheCurrentTenant(t *testing.T) {
	t.Parallel()
	r := start(t)
	acme := r.adminOf("acme")
	duringBarrier := func(c *logpb.Command) {
		encoded := must[[]byte](t)(fsm.EncodeCommand(c))
		r.log.Set(func() {
			r.log.Fault = func() error {
				r.log.Fault = nil
				return r.log.ApplyLocked(encoded).Err
			}
		})
	}
	duringBarrier(&logpb.Command{Operation: &logpb.Command_CreateTenant{CreateTenant: &logpb.CreateTenant{Name: "acme"}}})
	if err := acme.listError(); err != nil {
		t.Fatalf("a tenant that was just created: %v", err)
	}
	id := must[*logpb.Tenant](t)(r.server.Tenants.RowByName("acme")).Id
	duringBarrier(&logpb.Command{Operation: &logpb.Command_UpdateTenant{UpdateTenant: &logpb.UpdateTenant{Id: id, Suspended: proto.Bool(true)}}})
	wantRefusal(t, acme.listError(), codes.PermissionDenied, "TENANT_SUSPENDED", "suspended")
}

func TestQuotasNameThemselvesAndSpareOtherTenants(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", &pb.TenantQuotas{StoredBytes: proto.Int64(10_000), Streams: proto.Int64(1)})
	acme := r.adminOf("acme")
	s := acme.session()
	p := acme.prompt(s.Id, strings.Repeat("x", 6000))
	_, err := acme.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: s.Id, Content: p.Content})
	wantRefusal(t, err, codes.ResourceExhausted, "QUOTA_STORED_BYTES", "quota stored_bytes")
	r.prompt(r.session().Id, p.Content)
	if u := must[*pb.TenantUsage](t)(r.tenants().Usage(r.ctx(), &pb.TenantUsageRequest{SkipScan: true})); u.StoredBytes != 0 || u.Nodes != 2 {
		t.Errorf("usage without a scan: %v", u)
	}
	own := must[*pb.TenantUsage](t)(acme.tenants().Usage(r.ctx(), &pb.TenantUsageRequest{SkipScan: true}))
	scanned := must[*pb.TenantUsage](t)(r.tenants().Usage(r.ctx(), &pb.TenantUsageRequest{}))
	for _, u := range []*pb.TenantUsage{own, scanned} {
		if u.StoredBytes < 6000 || u.StoredBytes > 7000 || u.Nodes != 2 || u.Sessions != 1 {
			t.Errorf("usage: %v", u)
		}
	}
	must[*emptypb.Empty](t)(acme.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: p.Id}))
	acme.prompt(s.Id, p.Content)

	acme.events(&pb.StreamEventsRequest{})
	_, err = must[grpc.ServerStreamingClient[pb.Event]](t)(acme.StreamEvents(r.ctx(), &pb.StreamEventsRequest{})).Recv()
	wantRefusal(t, err, codes.ResourceExhausted, "QUOTA_STREAMS", "quota streams")

	r.updateTenant(&pb.UpdateTenantRequest{Name: "acme", Quotas: &pb.TenantQuotas{RequestsPerSecond: proto.Int64(1)}})
	err = nil
	for i := 0; i < 100 && err == nil; i++ { // at least two of them are less than a second apart
		err = acme.listError()
	}
	wantRefusal(t, err, codes.ResourceExhausted, "QUOTA_REQUESTS_PER_SECOND", "quota requests_per_second")
	if fixture.RetryOf(err) == 0 || r.listError() != nil {
		t.Errorf("retry after %v; another tenant gets %v", fixture.RetryOf(err), r.listError())
	}
}

func TestTokensKeysAndEventsAreTheTenantsOwn(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	acme := r.adminOf("acme")
	theirs := must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, "k"), &pb.CreateSessionRequest{}))
	ours := must[*pb.Session](t)(acme.CreateSession(r.ctx(keyIdempotency, "k"), &pb.CreateSessionRequest{}))
	if ours.Id == theirs.Id {
		t.Error("an idempotency key returned another tenant's session")
	}
	r.session()
	page := must[*pb.ListSessionsResponse](t)(r.ListSessions(r.ctx(), &pb.ListSessionsRequest{Limit: 1}))
	_, err := acme.ListSessions(r.ctx(), &pb.ListSessionsRequest{Limit: 1, PageToken: page.NextPageToken})
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "page_token")

	resume := agentChunk("a")
	resume.ResumeToken = must[*pb.ImportResponse](t)(acme.importChunks(agentChunk("a"))).ResumeToken
	must[*pb.ImportResponse](t)(acme.importChunks(resume))
	_, err = r.importChunks(resume)
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", "resume_token")

	stream, _ := r.events(&pb.StreamEventsRequest{FromBeginning: true})
	stream, _ = acme.events(&pb.StreamEventsRequest{AfterEventId: take(t, stream, 1)[0].Id})
	if got := take(t, stream, 2); !strings.Contains(got[0].Payload, ours.Id) || got[1].Type != pb.EventType_EVENT_TYPE_NODE_CREATED {
		t.Errorf("after another tenant's event come %v", got)
	}
}

func TestGaugesAndMetricsCoverTenants(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	acme := r.adminOf("acme")
	acme.prompt(acme.session().Id, "hello")
	for range 200 {
		r.session()
	}
	if m := must[*pb.MetricsResponse](t)(acme.GetMetrics(r.ctx(), &emptypb.Empty{})); m.TotalNodes != 2 || m.RequestsPerSecond != 1 {
		t.Errorf("the tenant's metrics are %v", m)
	}
	families, err := r.server.Metrics().Registry().Gather()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range families {
		for _, m := range f.Metric {
			if name := strings.TrimPrefix(f.GetName(), "memory_graph_"); name == "total_nodes" || name == "tenant_nodes" {
				for _, label := range m.Label {
					name += " " + label.GetValue()
				}
				got = append(got, fmt.Sprint(name, "=", m.Gauge.GetValue()))
			}
		}
	}
	if want := []string{"tenant_nodes acme=2", "tenant_nodes default=200", "total_nodes=202"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
