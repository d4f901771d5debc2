package clitest

import (
	"context"
	"strings"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// fakeUsage resolves only the prefixes of the fake's session ids.
type fakeUsage struct {
	graphgrpc.UnimplementedUsageServiceServer
	fake *fakeServer
}

func (u fakeUsage) Resolve(_ context.Context, req *pb.ResolveRequest) (*pb.ResolveResponse, error) {
	u.fake.mu.Lock()
	defer u.fake.mu.Unlock()
	reply := &pb.ResolveResponse{}
	for _, s := range u.fake.sessions {
		if req.Kind == cli.SessionKind && strings.HasPrefix(s.Id, strings.ToLower(req.Ref)) {
			reply.Matches = append(reply.Matches, &pb.Reference{Kind: cli.SessionKind, Id: s.Id, MatchedBy: "id_prefix"})
		}
	}
	return reply, nil
}

// fakeSessions reads a session as the fake exports it.
type fakeSessions struct {
	graphgrpc.UnimplementedSessionServiceServer
	fake *fakeServer
}

func (s fakeSessions) Read(req *pb.ReadSessionRequest, stream grpc.ServerStreamingServer[pb.ExportResponse]) error {
	return s.fake.Export(&pb.ExportRequest{SessionIds: []string{req.SessionId}}, stream)
}
