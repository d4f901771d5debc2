package gateway

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Conn returns a connection on which a mounted handler makes unary calls. Each call is admitted and passes the request
// chain, with the outgoing metadata of its context. That context must derive from the HTTP request's, which has the peer.
func (g *Gateway) Conn() grpc.ClientConnInterface { return localConn{g} }

type localConn struct{ gateway *Gateway }

func (c localConn) Invoke(ctx context.Context, fullMethod string, req, reply any, _ ...grpc.CallOption) error {
	chain, m := c.gateway.cfg.Chain, c.gateway.methods[fullMethod]
	if m.unary == nil {
		return chain.Status(refusal(graph.Precondition, ReasonServiceDisabled, "this server does not offer %s", fullMethod))
	}
	// Encoding checks the request as a remote transport would, for invalid UTF-8 above all.
	encoded, err := proto.Marshal(req.(proto.Message))
	if err != nil {
		return chain.Status(invalidBody("protobuf", err))
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	// The handler's own outgoing calls must not inherit the caller's credential.
	ctx = metadata.NewIncomingContext(metadata.NewOutgoingContext(ctx, nil), md)
	decode := func(into any) error { return proto.Unmarshal(encoded, into.(proto.Message)) }
	result, err := m.unary(m.service, ctx, decode, func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		result, _, err := chain.Unary(ctx, fullMethod, req, handler)
		return result, err
	})
	if err == nil {
		proto.Merge(reply.(proto.Message), result.(proto.Message))
	}
	return err
}

func (localConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("a mounted handler cannot make streaming calls")
}
