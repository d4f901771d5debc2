// Package tenants creates, changes and deletes tenants, and reports their usage.
//
// It enforces no quota: the request chain and the state machine do.
package tenants

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// Service implements TenantService.
type Service struct {
	graphgrpc.UnimplementedTenantServiceServer
	Engine   *txn.Engine
	Erasures Erasures
}

// Erasures starts and reports the erasure that deletes the data of a tenant.
type Erasures interface {
	DeleteTenant(ctx context.Context, t *logpb.Tenant, erasureID string) error
	Show(context.Context, *pb.ShowErasureRequest) (*pb.Erasure, error)
}

func (s *Service) Create(ctx context.Context, req *pb.CreateTenantRequest) (*pb.Tenant, error) {
	q := req.GetQuotas()
	create := &logpb.CreateTenant{
		Name: req.GetName(), MaxStoredBytes: q.GetStoredBytes(), MaxRequestsPerSecond: q.GetRequestsPerSecond(), MaxStreams: q.GetStreams(),
	}
	if err := fsm.CheckTenant(&logpb.Tenant{Name: create.Name, State: tenancy.Active}); err != nil { // keeps long names out of the log
		return nil, err
	}
	create.CreatedAfter = uint64(fsm.Revision(s.Engine.Machine.Store().System()))
	return s.commitTenant(ctx, create.Name, &logpb.Command{Operation: &logpb.Command_CreateTenant{CreateTenant: create}})
}

func (s *Service) Update(ctx context.Context, req *pb.UpdateTenantRequest) (*pb.Tenant, error) {
	t, err := s.managedTenant(ctx, req.GetName(), "suspended or given quotas")
	if err != nil {
		return nil, err
	}
	q := cmp.Or(req.GetQuotas(), &pb.TenantQuotas{})
	update := &logpb.UpdateTenant{
		Id: t.Id, Suspended: req.Suspended, MaxStoredBytes: q.StoredBytes, MaxRequestsPerSecond: q.RequestsPerSecond, MaxStreams: q.Streams,
	}
	return s.commitTenant(ctx, t.Name, &logpb.Command{Operation: &logpb.Command_UpdateTenant{UpdateTenant: update}})
}

// managedTenant returns the current row of a tenant other than `default`. action completes "cannot be".
func (s *Service) managedTenant(ctx context.Context, name, action string) (*logpb.Tenant, error) {
	switch name {
	case "":
		return nil, graph.Invalidf("name", "is required")
	case graph.DefaultTenantName:
		return nil, graph.Invalidf("name", "the tenant default cannot be %s", action)
	}
	if err := s.Engine.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	return s.Engine.Tenants.RowByName(name)
}

// commitTenant commits a command and returns the tenant as it then is.
func (s *Service) commitTenant(ctx context.Context, name string, c *logpb.Command) (*pb.Tenant, error) {
	if _, err := s.Engine.ProposeInternal(ctx, 0, c); err != nil {
		return nil, err
	}
	t, err := s.Engine.Tenants.RowByName(name)
	if err != nil {
		return nil, err
	}
	return s.tenantMessage(t), nil
}

func (s *Service) List(ctx context.Context, _ *pb.ListTenantsRequest) (*pb.ListTenantsResponse, error) {
	if err := s.Engine.AwaitConsistency(ctx); err != nil {
		return nil, err
	}
	all, err := s.Engine.Tenants.Get()
	if err != nil {
		return nil, err
	}
	reply := &pb.ListTenantsResponse{}
	for _, t := range all.All() {
		reply.Tenants = append(reply.Tenants, s.tenantMessage(t.Row))
	}
	return reply, nil
}

func (s *Service) Usage(ctx context.Context, req *pb.TenantUsageRequest) (*pb.TenantUsage, error) {
	c := txn.CallOf(ctx)
	name := cmp.Or(req.GetName(), c.TenantName)
	if name != c.TenantName && c.Identity.Role < auth.Operator {
		return nil, tenancy.ErrOtherTenant
	}
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	t, err := s.Engine.TenantNamed(ctx, "name", name)
	if err != nil {
		return nil, err
	}
	view := st.View(graph.Tenant(t.Row.Id))
	view.Watch(ctx.Err)
	counts, err := txn.CountsOf(view)
	if err != nil {
		return nil, err
	}
	usage := &pb.TenantUsage{Tenant: s.tenantMessage(t.Row), Nodes: counts.Nodes, Edges: counts.Edges, Sessions: counts.Sessions}
	usage.RequestsPerSecond, usage.Streams = t.Current(time.Now())
	if !req.GetSkipScan() || graph.Tenant(t.Row.Id) != graph.DefaultTenant {
		usage.StoredBytes, err = view.StoredBytes()
	}
	return usage, err
}

func (s *Service) tenantMessage(t *logpb.Tenant) *pb.Tenant {
	m := &pb.Tenant{
		Name: t.Name, Id: t.Id, State: strings.ToLower(strings.TrimPrefix(t.State.String(), "TENANT_STATE_")), ErasureId: t.Erasure,
		ReadAuditing: s.Engine.AuditsReads(graph.Tenant(t.Id)),
		Quotas: &pb.TenantQuotas{
			StoredBytes: proto.Int64(t.MaxStoredBytes), RequestsPerSecond: proto.Int64(t.MaxRequestsPerSecond), Streams: proto.Int64(t.MaxStreams),
		},
	}
	if t.Created != 0 {
		m.CreatedAt = graph.Timestamp(t.Created)
	}
	return m
}

// maxDeleteTries bounds the attempts to start a deletion while the tenant or its legal holds keep changing.
const maxDeleteTries = 8

func (s *Service) Delete(ctx context.Context, req *pb.DeleteTenantRequest) (*pb.Erasure, error) {
	for try := 1; ; try++ {
		t, err := s.managedTenant(ctx, req.GetName(), "deleted")
		if err != nil {
			return nil, err
		}
		name := t.Erasure
		if t.State != tenancy.Deleting {
			name = txn.NewID()
			err = s.Erasures.DeleteTenant(ctx, t, name)
		}
		if errors.Is(err, graph.Stale) && try < maxDeleteTries {
			continue
		}
		if err != nil {
			return nil, err
		}
		return s.Erasures.Show(withoutTenantCheck(ctx), &pb.ShowErasureRequest{ErasureId: name})
	}
}

// withoutTenantCheck returns a context in which an operator reads although it has just deleted the tenant of its call.
func withoutTenantCheck(ctx context.Context) context.Context {
	return txn.WithCall(ctx, &txn.Call{Tenant: graph.DefaultTenant, Identity: txn.CallOf(ctx).Identity})
}
