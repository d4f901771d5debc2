package rpc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	peerpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tenantctx"
)

// This file runs a follower's request on the leader: after a conflict (see txn.Redirect), or to save a long round trip.
// The follower still authenticates, charges, audits and counts it.

const (
	// maxRedirectBytes keeps a request well within a message of the peer port.
	maxRedirectBytes = 16 << 20
	// A call of up to maxDistantBytes goes directly to a leader that is at least distantLeader away, because the read
	// index for a local plan would take much longer than the plan.
	distantLeader   = 15 * time.Millisecond
	maxDistantBytes = 64 << 10
)

// redirectToLeader is the stage that decides on which node the handler runs.
func (s *Server) redirectToLeader(ctx context.Context, c *call, next chain) error {
	repeatable, listed := redirectable[c.fullMethod]
	if !listed {
		return next.run(ctx, c)
	}
	distance, remote := s.log.LeaderDistance()
	request := c.unary.request.(proto.Message)
	if !remote || proto.Size(request) > maxRedirectBytes {
		return next.run(ctx, c)
	}
	encoded, err := proto.Marshal(request) // the handler may change the request
	if err != nil {
		return next.run(ctx, c)
	}
	if repeatable && c.IdempotencyKey == "" {
		c.IdempotencyKey = txn.NewID()
		c.ShortLived = true
	}
	direct := c.fullMethod == graphgrpc.CallService_RecordCall_FullMethodName && distance >= distantLeader && len(encoded) <= maxDistantBytes
	if !direct {
		c.Redirect = &txn.Redirect{Repeatable: repeatable}
		err := next.run(ctx, c)
		if !c.Redirect.Wanted {
			return err
		}
		c.Redirect = nil
	}
	err = s.runOnLeader(ctx, c, encoded)
	admission.ObserveRoundTrip(ctx, distance)
	failure, failed := errors.AsType[*LogError](err)
	if !failed || !failure.NotProposed && !repeatable {
		return err
	}
	if !failure.NotProposed {
		c.MayHaveCommitted()
	}
	// The leader is gone or busy. A local plan waits for the next one.
	if err := proto.Unmarshal(encoded, request); err != nil {
		return err
	}
	return next.run(ctx, c)
}

// runOnLeader sets the reply of a call to the leader's. A [*LogError] means that the leader gave no final answer.
func (s *Server) runOnLeader(ctx context.Context, c *call, encoded []byte) error {
	defer admission.Yield(ctx)()
	request := &peerpb.ExecuteRequest{
		Method: c.fullMethod, Request: encoded, Tenant: uint32(c.Tenant), TenantName: c.TenantName,
		CredentialId: c.CredentialID(), Role: uint32(c.Identity.Role), CredentialTenant: uint32(c.Identity.TenantID),
		IdempotencyKey: []byte(c.IdempotencyKey), ShortLived: c.ShortLived, MinRevision: uint64(c.MinRevision),
	}
	for _, header := range txn.PublicHeaders(ctx) {
		request.Headers = append(request.Headers, []byte(header.Name), []byte(header.Value))
	}
	if client, ok := peer.FromContext(ctx); ok && client.Addr != nil {
		request.Address = client.Addr.String()
	}
	// A mounted handler keeps the client's credential as outgoing metadata, which must not leave this node.
	reply, err := s.log.ExecuteOnLeader(metadata.NewOutgoingContext(ctx, nil), request)
	if err != nil {
		return err
	}
	c.Revision.Store(reply.Revision)
	if len(reply.Status) > 0 {
		return leaderRefusal(reply.Status)
	}
	message, err := newReply(c.fullMethod)
	if err != nil {
		return err
	}
	c.unary.reply = message
	return proto.Unmarshal(reply.Reply, message)
}

// newReply returns an empty reply of a method.
func newReply(fullMethod string) (proto.Message, error) {
	method, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(fullMethod[1:], "/", ".")))
	if err != nil {
		return nil, err
	}
	reply, err := protoregistry.GlobalTypes.FindMessageByName(method.(protoreflect.MethodDescriptor).Output().FullName())
	if err != nil {
		return nil, err
	}
	return reply.New().Interface(), nil
}

// followerStages are the stages that a redirected request has passed on its follower, and skips on the leader.
var followerStages = []string{
	"metrics", "refusals", "senders", "identity", "headers", "metadata", "work", "messages", "export",
	"revocation", "tenant", "audit", "redirect",
}

// peerHandler serves the requests of other members.
type peerHandler struct {
	server  *Server
	chain   chain
	methods map[string]boundMethod
}

type boundMethod struct {
	service any
	handler grpc.MethodHandler
}

func (s *Server) newPeerHandler() *peerHandler {
	stages := slices.DeleteFunc(s.newChain(), func(st stage) bool { return slices.Contains(followerStages, st.name) })
	return &peerHandler{server: s, chain: stages, methods: map[string]boundMethod{}}
}

func (h *peerHandler) RegisterService(desc *grpc.ServiceDesc, service any) {
	for _, m := range desc.Methods {
		h.methods["/"+desc.ServiceName+"/"+m.MethodName] = boundMethod{service, m.Handler}
	}
}

func (h *peerHandler) AwaitDeferred(ctx context.Context) error {
	return h.server.engine.AwaitDeferred(ctx)
}

func (h *peerHandler) Execute(ctx context.Context, request *peerpb.ExecuteRequest) (*peerpb.ExecuteReply, error) {
	if _, listed := redirectable[request.Method]; !listed {
		return nil, fmt.Errorf("%.200q cannot be redirected", request.Method)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.server.stop, cancel)()
	ctx, c := redirectedCall(ctx, request)
	method := h.methods[request.Method]
	decode := func(message any) error {
		m := message.(proto.Message)
		if err := c.Ticket.GrowToDecode(request.Request, m.ProtoReflect().Descriptor()); err != nil {
			return admission.ErrOverBudget // the follower has decoded it, and then plans it itself
		}
		return proto.Unmarshal(request.Request, m)
	}
	c.unary.handler = func(ctx context.Context, _ any) (any, error) { return method.handler(method.service, ctx, decode, nil) }
	err := h.chain.run(ctx, c)
	reply := &peerpb.ExecuteReply{Revision: c.Revision.Load()}
	if err != nil {
		reply.Status, err = proto.Marshal(status.Convert(err).Proto())
	} else {
		reply.Reply, err = proto.Marshal(c.unary.reply.(proto.Message))
	}
	return reply, err
}

// redirectedCall returns the call and the context as the follower's stages have left them.
func redirectedCall(ctx context.Context, request *peerpb.ExecuteRequest) (context.Context, *call) {
	c := newCall(request.Method)
	c.Tenant = graph.Tenant(request.Tenant)
	c.TenantName = request.TenantName
	c.Identity = auth.Identity{CredentialID: request.CredentialId, Role: auth.Role(request.Role), TenantID: graph.Tenant(request.CredentialTenant)}
	c.IdempotencyKey = string(request.IdempotencyKey)
	c.ShortLived = request.ShortLived
	c.MinRevision = graph.Revision(request.MinRevision)
	headers := metadata.MD{}
	for i := 0; i+1 < len(request.Headers); i += 2 {
		headers.Append(string(request.Headers[i]), string(request.Headers[i+1]))
	}
	_ = c.readRefuseErased(headers) // the follower has refused an invalid value
	ctx = metadata.NewIncomingContext(ctx, headers)
	if address, err := netip.ParseAddrPort(request.Address); err == nil {
		ctx = peer.NewContext(ctx, &peer.Peer{Addr: net.TCPAddrFromAddrPort(address)})
	}
	return txn.WithCall(tenantctx.With(ctx, c.Tenant), &c.Call), c
}
