// Package transfer copies data into and out of a cluster: imports, exports and backups.
//
// An export or a backup reads one snapshot. An import commits each message as one command, and can be resumed. The package
// parses no chat files or telemetry.
package transfer

import (
	"context"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Service implements GraphTransferService.
type Service struct {
	graphgrpc.UnimplementedGraphTransferServiceServer
	Engine *txn.Engine
	// RecordTraffic records the spans and calls of an import message, and adds the outcome to done.
	RecordTraffic func(ctx context.Context, req *pb.ImportRequest, done *pb.ImportResponse) error
	// KeepQuarantined stores what the tenant's quarantines have reached.
	KeepQuarantined func(context.Context)
	Owned           FindOwned
}

// FindOwned returns the records of the subject with a metadata key and value.
type FindOwned func(ctx context.Context, st *txn.Snapshot, key, value string) (*ownership.Findings, *subject.Matcher, error)

// SessionService implements SessionService.
type SessionService struct {
	graphgrpc.UnimplementedSessionServiceServer
	Transfer *Service
}

// Read is the export of one session. A reader could collect the same records with Query and GetEdges.
func (s *SessionService) Read(req *pb.ReadSessionRequest, stream grpc.ServerStreamingServer[pb.ExportResponse]) error {
	id, err := graph.CheckSessionID("session_id", req.GetSessionId())
	if err != nil {
		return err
	}
	return s.Transfer.Export(&pb.ExportRequest{SessionIds: []string{id}}, stream)
}
