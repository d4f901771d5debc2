package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	peergrpc "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/peer/v1/graphgrpc"
)

// MaxMessageBytes bounds one message of the peer service.
const MaxMessageBytes = 32 << 20

const (
	pingAfter      = 10 * time.Second
	pingTimeout    = 5 * time.Second
	minPingPause   = 5 * time.Second
	maxPeerStreams = 4096
	firstRedial    = 50 * time.Millisecond
	lastRedial     = 500 * time.Millisecond
	// windowBytes is the largest flow-control window that gRPC would estimate. A static window saves the estimate, which
	// adds a ping to each direction of a small call.
	windowBytes = 16 << 20
)

// Metadata keys. Every call carries the same fields as a Raft stream's greeting. A refusal is sent in the trailers.
const (
	clusterKey        = "mg-cluster"
	fromKey           = "mg-from"
	wantedKey         = "mg-wanted"
	refusedKey        = "mg-refused"
	refusedNodeKey    = "mg-refused-node"
	refusedClusterKey = "mg-refused-cluster"
)

// isOpen reports whether a method is allowed to and from nodes without a cluster, which need it in order to join one.
func isOpen(method string) bool {
	switch method {
	case peergrpc.PeerService_Status_FullMethodName,
		peergrpc.MembershipService_Report_FullMethodName, peergrpc.MembershipService_Pledge_FullMethodName, peergrpc.MembershipService_TakeIn_FullMethodName:
		return true
	}
	return false
}

// ServerOptions returns the options for a gRPC server on Listener. The server accepts only calls addressed to this node
// and cluster. The calls needed to join a cluster are also allowed if either side has no cluster.
func (p *Port) ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(handshaken{}),
		grpc.StaticStreamWindowSize(windowBytes), grpc.StaticConnWindowSize(windowBytes),
		grpc.MaxRecvMsgSize(MaxMessageBytes), grpc.MaxSendMsgSize(MaxMessageBytes), grpc.MaxConcurrentStreams(maxPeerStreams),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingPause, PermitWithoutStream: true}),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := p.check(ctx, info.FullMethod); err != nil {
				_ = grpc.SetTrailer(ctx, err.trailer())
				return nil, err
			}
			return next(ctx, req)
		}),
		grpc.ChainStreamInterceptor(func(srv any, s grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := p.check(s.Context(), info.FullMethod); err != nil {
				s.SetTrailer(err.trailer())
				return err
			}
			return next(srv, s)
		}),
	}
}

// Caller returns the calling node's self-reported id, or "" if ctx does not belong to a peer call.
func Caller(ctx context.Context) string {
	return first(metadata.ValueFromIncomingContext(ctx, fromKey))
}

func first(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[0]
}

// check validates the cluster and node ids in a call's metadata.
func (p *Port) check(ctx context.Context, method string) *RefusedError {
	g := greeting{
		clusterID: first(metadata.ValueFromIncomingContext(ctx, clusterKey)), from: Caller(ctx),
		wanted: first(metadata.ValueFromIncomingContext(ctx, wantedKey)),
	}
	clusterID, nodeID := p.clusterID(), p.config.NodeID
	a := judge(g, clusterID, nodeID)
	if isOpen(method) {
		a = judgeOpen(g, clusterID, nodeID)
	}
	if a.reason == 0 {
		return nil
	}
	refused := a.refusal(g.wanted)
	p.logger.refused("call refused", fmt.Errorf("%s from %s of cluster %q: %w", method, g.from, g.clusterID, refused))
	if p.config.Events.Refused != nil {
		p.config.Events.Refused(refused)
	}
	return refused
}

// judgeOpen is judge for open methods: either node may lack a cluster, and the caller may omit the receiver's id.
func judgeOpen(g greeting, clusterID, nodeID string) answer {
	a := answer{clusterID: clusterID, nodeID: nodeID}
	switch {
	case g.clusterID != "" && clusterID != "" && g.clusterID != clusterID:
		a.reason = OtherCluster
	case g.wanted != "" && g.wanted != nodeID:
		a.reason = OtherNode
	}
	return a
}

// GRPCStatus maps the error to FAILED_PRECONDITION.
func (e *RefusedError) GRPCStatus() *status.Status {
	return status.New(codes.FailedPrecondition, e.Error())
}

func (e *RefusedError) trailer() metadata.MD {
	return metadata.Pairs(refusedKey, strconv.Itoa(int(e.Reason)), refusedNodeKey, e.NodeID, refusedClusterKey, e.ClusterID)
}

// refusalIn finds the refusal in the trailers of a call that failed.
func refusalIn(trailer metadata.MD, wanted string, err error) error {
	n, parseErr := strconv.ParseUint(first(trailer.Get(refusedKey)), 10, 8)
	if err == nil || parseErr != nil || n == 0 {
		return err
	}
	return &RefusedError{
		Reason: Reason(n), NodeID: first(trailer.Get(refusedNodeKey)), ClusterID: first(trailer.Get(refusedClusterKey)), Wanted: wanted,
	}
}

// Connect returns a connection to a node's peer service. An empty nodeID matches any node at the address. The
// connection dials on first use and redials after a failure. A rejected call returns a [*RefusedError]. The caller must
// close the connection.
func (p *Port) Connect(nodeID, address string) (*grpc.ClientConn, error) {
	_, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", nodeID, err)
	}
	redial := backoff.Config{BaseDelay: firstRedial, Multiplier: 1.6, Jitter: 0.2, MaxDelay: lastRedial}
	conn, err := grpc.NewClient("passthrough:///"+address,
		grpc.WithTransportCredentials(handshaken{}), grpc.WithAuthority("peer"), grpc.WithDisableServiceConfig(), grpc.WithDisableRetry(),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return p.dialGRPC(ctx, address)
		}),
		grpc.WithStaticStreamWindowSize(windowBytes), grpc.WithStaticConnWindowSize(windowBytes),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: HandshakeTimeout}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: pingTimeout, PermitWithoutStream: true}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(MaxMessageBytes), grpc.MaxCallSendMsgSize(MaxMessageBytes)),
		grpc.WithChainUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			var trailer metadata.MD
			err := call(p.outgoing(ctx, nodeID), method, req, reply, cc, append(slices.Clone(opts), grpc.Trailer(&trailer))...)
			return refusalIn(trailer, nodeID, err)
		}),
		grpc.WithChainStreamInterceptor(func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
			s, err := open(p.outgoing(ctx, nodeID), desc, cc, method, opts...)
			if err != nil {
				return nil, err
			}
			return &clientStream{s, nodeID}, nil
		}))
	if err != nil {
		return nil, fmt.Errorf("connect to node %s: %w", nodeID, err)
	}
	return conn, nil
}

func (p *Port) dialGRPC(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, HandshakeTimeout)
	defer cancel()
	c, err := p.dial(ctx, address, grpcProtocol)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (p *Port) outgoing(ctx context.Context, wanted string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, clusterKey, p.clusterID(), fromKey, p.config.NodeID, wantedKey, wanted)
}

// clientStream converts a refusal in a stream's trailers to a [*RefusedError].
type clientStream struct {
	grpc.ClientStream
	wanted string
}

func (s *clientStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil {
		return nil
	}
	return refusalIn(s.Trailer(), s.wanted, err)
}

// handshaken implements gRPC transport credentials for connections that a port has already authenticated.
type handshaken struct{}

var errForeign = errors.New("the connection does not come from a peer port")

func (handshaken) info(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	c, ok := conn.(*connection)
	if !ok {
		return nil, nil, errForeign
	}
	common := credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}
	return c, credentials.TLSInfo{State: c.ConnectionState(), CommonAuthInfo: common}, nil
}

func (h handshaken) ClientHandshake(_ context.Context, _ string, conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return h.info(conn)
}

func (h handshaken) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return h.info(conn)
}

func (handshaken) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (h handshaken) Clone() credentials.TransportCredentials { return h }

func (handshaken) OverrideServerName(string) error { return nil }
