package rpc

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/senders"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenancy"
)

// Senders has a node's counts of ingestion. It exists before the [Server], because the peer port opens first.
type Senders struct {
	table *tally.Table
	peers senders.Peers
	// refusals is set when the server registers its services.
	refusals *senders.RefusalCounter
}

// NewSenders serves a node's counts on its peer port. peers returns a connection to that port of each other member, by
// node id, or nil for a member to which none could be made.
func NewSenders(peerPort grpc.ServiceRegistrar, peers func() (map[string]grpc.ClientConnInterface, error)) *Senders {
	s := &Senders{table: tally.NewTable(time.Now), peers: peers}
	senders.RegisterPeer(peerPort, s.table)
	return s
}

// registerSenders registers SenderService, and its metrics, and returns recorder with the counting of what it is sent.
func (s *Server) registerSenders(services grpc.ServiceRegistrar, recorder graphgrpc.CallServiceServer) senders.Calls {
	if s.cfg.Senders == nil {
		s.cfg.Senders = &Senders{table: tally.NewTable(time.Now)}
	}
	own := s.cfg.Senders
	graphgrpc.RegisterSenderServiceServer(services, &senders.Service{Graph: s.engine, Table: own.table, NodeID: s.cfg.NodeID, Peers: own.peers})
	own.refusals = senders.NewRefusalCounter(s.engine)
	s.metrics.Registry().MustRegister(
		senders.NewCollector(s.engine, own.table), own.refusals, senders.NewKeyExpiryCollector(s.engine, s.authenticator.ExpiringKeys))
	return senders.Calls{CallServiceServer: recorder, Table: own.table, Refusals: own.refusals}
}

// forgetDeletedSenders drops the counts of deleted tenants.
func (s *Server) forgetDeletedSenders() {
	s.cfg.Senders.table.Forget(func(id graph.Tenant) bool {
		_, err := s.tenants.RowByID(id)
		return errors.Is(err, graph.NotFound)
	})
}

// ingestMethods are the methods whose callers are senders.
var ingestMethods = []string{
	exportTraces, exportLogs, exportMetrics, graphgrpc.CallService_RecordCall_FullMethodName, graphgrpc.CallService_RecordCalls_FullMethodName,
}

// graphRecordingMethods record through the graph API. Their refusals count in the metric, but their callers are not senders.
var graphRecordingMethods = []string{
	graphgrpc.MemoryGraphService_CreateSession_FullMethodName, graphgrpc.MemoryGraphService_CreateNode_FullMethodName,
	graphgrpc.MemoryGraphService_BatchCreateNodes_FullMethodName, graphgrpc.MemoryGraphService_AddPrompt_FullMethodName,
	graphgrpc.MemoryGraphService_AddResponse_FullMethodName, graphgrpc.MemoryGraphService_AddToolInvocation_FullMethodName,
}

// countRefusals is the stage that counts the refused requests of senders. countUnrouted counts those of a mounted API.
func (s *Server) countRefusals(ctx context.Context, c *call, next chain) error {
	err := next.run(ctx, c)
	if err == nil || tenancy.InRequest(ctx) {
		return err
	}
	if slices.Contains(ingestMethods, c.fullMethod) || slices.Contains(graphRecordingMethods, c.fullMethod) {
		_, reason, _ := auditOutcome(err)
		s.countRefusal(ctx, c, c.Method, reason)
	}
	return err
}

// countUnread counts a request that gRPC itself refused for its size.
func (s *Server) countUnread(ctx context.Context, fullMethod string, err error) {
	if code.Code(status.Code(err)) == code.Code_RESOURCE_EXHAUSTED && slices.Contains(ingestMethods, fullMethod) {
		// gRPC has sent the status, which cancels the call.
		s.countUnidentified(context.WithoutCancel(ctx), shortName(fullMethod), "REQUEST_TOO_LARGE")
	}
}

// countUnrouted counts the refusal of a sender's HTTP request that has no gRPC method.
func (s *Server) countUnrouted(ctx context.Context, r *http.Request, err error) {
	_, reason, _ := auditOutcome(err)
	if method := senders.MethodOf(r, reason); method != "" {
		s.countUnidentified(ctx, method, reason)
	}
}

// countUnidentified counts a refusal outside the chain. It is admitted like a call, because authentication can wait.
func (s *Server) countUnidentified(ctx context.Context, method, reason string) {
	ctx, ticket, err := s.admission.Admit(ctx, false)
	if err != nil {
		s.cfg.Senders.refusals.Count(senders.UnknownTenant, reason)
		return
	}
	defer ticket.End()
	c := newCall(exportTraces)
	_, _ = s.authenticate(txn.WithCall(ctx, &c.Call), c) // after an error, the identity has no role
	s.countRefusal(ctx, c, method, reason)
}

// lapsedKeyReasons has the reason of a refusal by the state of its key.
var lapsedKeyReasons = map[string]string{"expired": senders.KeyExpired, "revoked": senders.KeyRevoked}

// countRefusal counts for the tenant of the caller's credential, or for the one that an operator names. An expired or
// revoked key has a tenant only if the caller has its secret.
func (s *Server) countRefusal(ctx context.Context, c *call, method, reason string) {
	own := s.cfg.Senders
	isLapsedKey := c.Identity.Role == auth.None && auth.IsKeyID(c.Identity.CredentialID)
	if isLapsedKey && reason == "INVALID_CREDENTIAL" {
		if state, err := s.authenticator.StateOfKey(c.Identity.CredentialID); err == nil {
			reason = cmp.Or(lapsedKeyReasons[state], reason)
		}
	} else if c.Identity.Role == auth.None {
		own.refusals.Count(senders.UnknownTenant, reason)
		return
	}
	row, err := s.tenants.RowByName(s.queueTenant(ctx, c))
	if c.Identity.TenantID != 0 && c.Identity.Role < auth.Operator { // the name of a deleted tenant may be in use again
		row, err = s.tenants.RowByID(c.Identity.TenantID)
	}
	if err != nil {
		own.refusals.Count(senders.UnknownTenant, reason)
		return
	}
	own.refusals.Count(graph.Tenant(row.Id), reason)
	if slices.Contains(ingestMethods, c.fullMethod) {
		senders.CountRefusal(own.table.Begin(graph.Tenant(row.Id)), method, reason, c.Identity.CredentialID)
	}
}
