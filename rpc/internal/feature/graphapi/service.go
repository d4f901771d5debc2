// Package graphapi serves the calls that work directly on sessions, nodes and edges.
//
// A handler validates its request, and then proposes one command or reads one snapshot. Package graph has the rules.
package graphapi

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Service implements the calls of MemoryGraphService, except for Health and the event streams.
type Service struct {
	Engine   *txn.Engine
	Memories Memories
	// Sessions finds sessions by their metadata, and OmittedSessions explains those that it may miss.
	Sessions        selection.Index
	OmittedSessions selection.Omissions
	// Scanning is a semaphore for the queries that scan records one by one.
	Scanning chan struct{}
	// AnyQuarantined reports whether a quarantine affects one of the records that find returns.
	AnyQuarantined func(ctx context.Context, find func(graph.View) ([]string, error)) bool
	// KeepQuarantined stores what the tenant's quarantines have reached.
	KeepQuarantined func(context.Context)
	// KeepSubjects passes the subjects of a session to the records derived from it, before the session is deleted.
	KeepSubjects func(ctx context.Context, sessionID string) error
	// AroundDeletion calls remove, which deletes a session, and then deletes what goes with the session but is outside it.
	AroundDeletion func(ctx context.Context, sessionID string, expires bool, remove func() error) error

	positions positionCache
}

// Memories deletes memory nodes, and explains those that a query may miss.
type Memories interface {
	DeleteNode(ctx context.Context, req proto.Message, id string) error
	OmittedMemories(context.Context, *txn.Snapshot, *derived.Tx, *selection.Selection) ([]string, error)
}

// GetMetrics returns the record counts of the caller's tenant, and this node's latency and the tenant's load on it over
// the last minute.
func (s *Service) GetMetrics(ctx context.Context, _ *emptypb.Empty) (*pb.MetricsResponse, error) {
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	counts, err := txn.CountsOf(st.Graph)
	if err != nil {
		return nil, err
	}
	minute := s.Engine.Metrics.LastMinute()
	minute.RequestsPerSecond, err = s.visibleRequestRate(txn.CallOf(ctx), minute.RequestsPerSecond)
	if err != nil {
		return nil, err
	}
	return &pb.MetricsResponse{
		TotalNodes: counts.Nodes, TotalEdges: counts.Edges, TotalSessions: counts.Sessions, ActiveSessions: counts.ActiveSessions,
		AvgWriteLatencyMs: minute.Write.Seconds() * 1e3, AvgReadLatencyMs: minute.Read.Seconds() * 1e3,
		RequestsPerSecond: minute.RequestsPerSecond,
	}, nil
}

// visibleRequestRate returns the request rate that a caller may see: that of its tenant, unless the node's rate shows
// nothing of other tenants or the caller is an operator who named none.
func (s *Service) visibleRequestRate(c *txn.Call, ofNode int64) (int64, error) {
	all, err := s.Engine.Tenants.Get()
	if err != nil {
		return 0, err
	}
	seesAll := c.Identity.Role == auth.Operator && !c.NamesTenant
	if seesAll || all.OnlyDefault() {
		return ofNode, nil
	}
	var own int64
	if t := all.ByID(c.Tenant); t != nil {
		own, _ = t.Current(time.Now())
	}
	return own, nil
}
