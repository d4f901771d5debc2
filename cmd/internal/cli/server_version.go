package cli

import (
	"context"
	"regexp"
	"strings"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// The previous release is the oldest that commands work with. Change these and supportedVersion together.
const (
	previousRelease = "0.10.0"
	// previousReleaseMethod is a unary method that came with the previous release.
	previousReleaseMethod = graphgrpc.MemoryService_CheckRecall_FullMethodName
)

// supportedVersion matches the versions of the previous release and of this one.
var supportedVersion = regexp.MustCompile(`^v?0\.(10|11)\.`)

// RefuseOldServers returns dial options that fail the calls to a server older than the previous release. Such a server
// ignores the request fields that it does not know, and so would answer a request for one user with the records of all.
// Each server is checked once, before the first call that goes to it.
func RefuseOldServers() []grpc.DialOption {
	var supported sync.Map // of *grpc.ClientConn
	check := func(ctx context.Context, conn *grpc.ClientConn, method string) error {
		if _, ok := supported.Load(conn); ok || worksWithAnyRelease(method) {
			return nil
		}
		if err := checkVersion(ctx, conn); err != nil {
			return err
		}
		supported.Store(conn, true)
		return nil
	}
	unary := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if err := check(ctx, conn, method); err != nil {
			return err
		}
		return next(ctx, method, req, reply, conn, opts...)
	}
	stream := func(
		ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, opts ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		if err := check(ctx, conn, method); err != nil {
			return nil, err
		}
		return next(ctx, desc, conn, method, opts...)
	}
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary), grpc.WithChainStreamInterceptor(stream)}
}

// worksWithAnyRelease reports whether a method is one that an operator needs to back up, repair and upgrade a cluster,
// or that the check itself calls.
func worksWithAnyRelease(method string) bool {
	switch method {
	case graphgrpc.MemoryGraphService_Health_FullMethodName, graphgrpc.KeyService_WhoAmI_FullMethodName, previousReleaseMethod:
		return true
	}
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	switch service {
	case graphgrpc.ClusterService_ServiceDesc.ServiceName, graphgrpc.BackupService_ServiceDesc.ServiceName, "grpc.health.v1.Health":
		return true
	}
	return false
}

// versionCheck marks the call of checkVersion, which --verbose does not report.
type versionCheck struct{ grpc.EmptyCallOption }

// checkVersion fails if a server is older than the previous release. A build with its own plugins, or of a commit, reports a
// version of its own choice. So any other version than a supported one is judged by the methods that the server has.
func checkVersion(ctx context.Context, conn *grpc.ClientConn) error {
	ctx = metadata.NewOutgoingContext(ctx, nil) // the call's idempotency key and revision are not for the check
	health, err := graphgrpc.NewMemoryGraphServiceClient(conn).Health(ctx, &emptypb.Empty{}, versionCheck{})
	if status.Code(err) == codes.Unimplemented {
		return nil // every release has Health, so this is another kind of server, and the call itself reports that
	}
	if err != nil || supportedVersion.MatchString(health.Version) {
		return err
	}
	isSupported, err := hasMethod(ctx, conn, previousReleaseMethod)
	if err != nil || isSupported {
		return err
	}
	return status.Errorf(codes.FailedPrecondition,
		"the server's version is %.40q, and this program needs %s or later: upgrade the server (docs/operate/upgrading.md), "+
			"name only upgraded nodes with --address, or use the program of the server's release", health.Version, previousRelease)
}

// hasMethod calls a unary method without a request. gRPC refuses that before the method runs, so the call needs no role and
// no leader, and is not audited.
func hasMethod(ctx context.Context, conn *grpc.ClientConn, method string) (bool, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, method)
	if err != nil {
		return false, err
	}
	if err := stream.CloseSend(); err != nil {
		return false, err
	}
	err = stream.RecvMsg(&emptypb.Empty{})
	switch status.Code(err) {
	case codes.Unimplemented:
		return false, nil
	case codes.Internal:
		return true, nil
	default:
		return false, err
	}
}
