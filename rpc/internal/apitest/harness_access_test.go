package apitest

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
)

const staticKey = "static-operator-key-for-tests"

// requireKeys configures a server that has every service and requires credentials.
func requireKeys(c *rpc.Config) {
	c.Cluster, c.Fleet = &fixture.Cluster{}, &fakeFleet{}
	c.Credentials = rpc.Credentials{Required: true, StaticKeys: func() ([]string, error) { return []string{staticKey}, nil }}
}

// withKey returns a context that sends a key, and more metadata.
func (r *rig) withKey(key string, pairs ...string) context.Context {
	return r.ctx(append(pairs, "authorization", "Bearer "+key)...)
}

func (r *rig) keys() graphgrpc.KeyServiceClient { return graphgrpc.NewKeyServiceClient(r.conn) }

func (r *rig) newKey(tenant, role string) *pb.CreateKeyResponse {
	r.t.Helper()
	return must[*pb.CreateKeyResponse](r.t)(r.keys().Create(r.withKey(staticKey), &pb.CreateKeyRequest{Tenant: tenant, Role: role}))
}

func (r *rig) tenants() graphgrpc.TenantServiceClient {
	return graphgrpc.NewTenantServiceClient(r.conn)
}

func (r *rig) createTenant(name string, quotas *pb.TenantQuotas) *pb.Tenant {
	r.t.Helper()
	return must[*pb.Tenant](r.t)(r.tenants().Create(r.ctx(), &pb.CreateTenantRequest{Name: name, Quotas: quotas}))
}

func (r *rig) updateTenant(req *pb.UpdateTenantRequest) {
	r.t.Helper()
	must[*pb.Tenant](r.t)(r.tenants().Update(r.ctx(), req))
}

// sending returns a client of the same server that adds metadata to every call.
func (r *rig) sending(pairs ...string) *rig {
	c := *r
	c.conn = r.dial(
		grpc.WithUnaryInterceptor(func(ctx context.Context, m string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, o ...grpc.CallOption) error {
			return invoke(metadata.AppendToOutgoingContext(ctx, pairs...), m, req, reply, cc, o...)
		}),
		grpc.WithStreamInterceptor(func(ctx context.Context, d *grpc.StreamDesc, cc *grpc.ClientConn, m string, open grpc.Streamer, o ...grpc.CallOption) (grpc.ClientStream, error) {
			return open(metadata.AppendToOutgoingContext(ctx, pairs...), d, cc, m, o...)
		}))
	c.MemoryGraphServiceClient, c.transfer = graphgrpc.NewMemoryGraphServiceClient(c.conn), graphgrpc.NewGraphTransferServiceClient(c.conn)
	return &c
}

// adminOf returns a client that is an admin of a tenant. Call it while no call is in flight: it adds a stage that stands
// in for a credential.
func (r *rig) adminOf(tenant string) *rig {
	const header = "test-admin-of"
	r.server.Intercept(header, "identity", func(ctx context.Context, c *txn.Call, next func() error) error {
		if names := metadata.ValueFromIncomingContext(ctx, header); len(names) > 0 {
			c.Identity = auth.Identity{Role: auth.Admin, TenantName: names[0]}
		}
		return next()
	})
	return r.sending(header, tenant)
}
