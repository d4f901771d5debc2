package rpc

// This file has the exported names whose implementation is in an internal package.

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/admin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/retention"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
)

// Log is the replicated log, as the server needs it: Propose appends a command and waits until this node has applied it,
// Barrier waits for a read index, and Ready reports whether this node can serve.
type Log = txn.Log

// LogError says why the log returned no result.
type LogError = txn.LogError

// LogKind classifies why the log returned no result.
type LogKind = txn.LogKind

// The kinds. NoLeader and Overloaded call for a retry; Stopping, Quarantined and Removed for one on another node.
const (
	NoLeader        = txn.NoLeader
	Overloaded      = txn.Overloaded
	DiskReserve     = txn.DiskReserve
	Stopping        = txn.Stopping
	Quarantined     = txn.Quarantined
	Removed         = txn.Removed
	Interrupted     = txn.Interrupted
	ClusterMismatch = txn.ClusterMismatch
)

// History gives BackupService.Follow access to this node's log.
type History = transfer.History

// Fleet manages the plugins of all members, for PluginService.
type Fleet = admin.Fleet

// Registry is the model registry, as RegistryService needs it.
type Registry = admin.Registry

// Archiver archives sessions to a vault and restores them.
type Archiver = archives.Archiver

// Archives gives the archiver access to the graph: it implements archival.Graph and archival.Sessions.
type Archives = archives.Graph

// Archives returns the graph for an archiver to work on.
func (s *Server) Archives() Archives { return s.archives.Graph() }

// SetArchiver sets the archiver behind ArchiveService; it must work on [Server.Archives]. Until then, calls that need a
// vault fail with NO_VAULT.
func (s *Server) SetArchiver(a Archiver) { s.archives.SetArchiver(a) }

// PermitPlugin refuses a plugin setting that violates an existing retention policy.
func PermitPlugin(rows *store.Store, next *logpb.PluginSetting) error {
	return retention.PermitPlugin(rows, next)
}

// EventOf converts a stored event to its API form.
func EventOf(lineage uint32, k store.EventKey, e *logpb.StoredEvent) *pb.Event {
	return events.EventOf(lineage, k, e)
}

// Erasures is the graph as the erasure worker needs it.
type Erasures = erase.Graph

// Erasures returns the graph for an [erasure.Worker].
func (s *Server) Erasures() Erasures { return s.erasures.Graph() }

// ErasureReplay is the result of applying erasures to a restored graph.
type ErasureReplay = erase.Replay

// ReplayErasures applies erasures to a store that a backup has been loaded into and that no node is using: those of the
// receipts, which the caller has verified, and those that were in progress when the backup was taken. A server on that
// store looks for further receipts before it serves.
func ReplayErasures(ctx context.Context, rows *store.Store, receipts []erasure.Receipt) (ErasureReplay, error) {
	return erase.Offline(ctx, rows, receipts)
}

// CreateSession opens a session.
func (s *Server) CreateSession(ctx context.Context, req *pb.CreateSessionRequest) (*pb.Session, error) {
	return s.graph.CreateSession(ctx, req)
}

// GetSession returns a session.
func (s *Server) GetSession(ctx context.Context, req *pb.GetSessionRequest) (*pb.Session, error) {
	return s.graph.GetSession(ctx, req)
}

// DeleteSession deletes a session and all its records.
func (s *Server) DeleteSession(ctx context.Context, req *pb.DeleteSessionRequest) (*emptypb.Empty, error) {
	return s.graph.DeleteSession(ctx, req)
}

// CloseSession ends a session.
func (s *Server) CloseSession(ctx context.Context, req *pb.CloseSessionRequest) (*pb.Session, error) {
	return s.graph.CloseSession(ctx, req)
}

// ListSessions lists sessions, newest first.
func (s *Server) ListSessions(ctx context.Context, req *pb.ListSessionsRequest) (*pb.ListSessionsResponse, error) {
	return s.graph.ListSessions(ctx, req)
}

// CreateNode creates a node of any type but a session.
func (s *Server) CreateNode(ctx context.Context, req *pb.CreateNodeRequest) (*pb.Node, error) {
	return s.graph.CreateNode(ctx, req)
}

// GetNode returns a node of any type.
func (s *Server) GetNode(ctx context.Context, req *pb.GetNodeRequest) (*pb.Node, error) {
	return s.graph.GetNode(ctx, req)
}

// UpdateNode replaces the data of a node.
func (s *Server) UpdateNode(ctx context.Context, req *pb.UpdateNodeRequest) (*pb.Node, error) {
	return s.graph.UpdateNode(ctx, req)
}

// DeleteNode removes a node with its edges.
func (s *Server) DeleteNode(ctx context.Context, req *pb.DeleteNodeRequest) (*emptypb.Empty, error) {
	return s.graph.DeleteNode(ctx, req)
}

// BatchCreateNodes creates nodes, all or none.
func (s *Server) BatchCreateNodes(ctx context.Context, req *pb.BatchCreateNodesRequest) (*pb.BatchCreateNodesResponse, error) {
	return s.graph.BatchCreateNodes(ctx, req)
}

// BatchGetNodes returns nodes in the order asked for, unknown ids left out.
func (s *Server) BatchGetNodes(ctx context.Context, req *pb.BatchGetNodesRequest) (*pb.BatchGetNodesResponse, error) {
	return s.graph.BatchGetNodes(ctx, req)
}

// CreateEdge links two nodes.
func (s *Server) CreateEdge(ctx context.Context, req *pb.CreateEdgeRequest) (*pb.Edge, error) {
	return s.graph.CreateEdge(ctx, req)
}

// GetEdges returns the edges of a node.
func (s *Server) GetEdges(ctx context.Context, req *pb.GetEdgesRequest) (*pb.GetEdgesResponse, error) {
	return s.graph.GetEdges(ctx, req)
}

// DeleteEdge removes an edge.
func (s *Server) DeleteEdge(ctx context.Context, req *pb.DeleteEdgeRequest) (*emptypb.Empty, error) {
	return s.graph.DeleteEdge(ctx, req)
}

// AddPrompt appends a prompt to a session.
func (s *Server) AddPrompt(ctx context.Context, req *pb.AddPromptRequest) (*pb.PromptNode, error) {
	return s.graph.AddPrompt(ctx, req)
}

// AddResponse adds a response to a prompt.
func (s *Server) AddResponse(ctx context.Context, req *pb.AddResponseRequest) (*pb.ResponseNode, error) {
	return s.graph.AddResponse(ctx, req)
}

// AddToolInvocation records a tool call of a response.
func (s *Server) AddToolInvocation(ctx context.Context, req *pb.AddToolInvocationRequest) (*pb.ToolInvocationNode, error) {
	return s.graph.AddToolInvocation(ctx, req)
}

// CreateTemplate stores a prompt template.
func (s *Server) CreateTemplate(ctx context.Context, req *pb.CreateTemplateRequest) (*pb.TemplateNode, error) {
	return s.graph.CreateTemplate(ctx, req)
}

// InstantiateTemplate renders a template into a prompt. If the template changes before the commit, it renders again.
func (s *Server) InstantiateTemplate(ctx context.Context, req *pb.InstantiateTemplateRequest) (*pb.PromptNode, error) {
	return s.graph.InstantiateTemplate(ctx, req)
}

// Query returns a page of the nodes that match.
func (s *Server) Query(ctx context.Context, req *pb.QueryRequest) (*pb.QueryResponse, error) {
	return s.graph.Query(ctx, req)
}

// StreamQuery streams all nodes that match, from one snapshot.
func (s *Server) StreamQuery(req *pb.QueryRequest, stream grpc.ServerStreamingServer[pb.Node]) error {
	return s.graph.StreamQuery(req, stream)
}

// GetMetrics returns the record counts of the caller's tenant, and this node's latency and the tenant's load on it over
// the last minute.
func (s *Server) GetMetrics(ctx context.Context, req *emptypb.Empty) (*pb.MetricsResponse, error) {
	return s.graph.GetMetrics(ctx, req)
}

// StreamEvents streams the events of the caller's tenant in commit order.
func (s *Server) StreamEvents(req *pb.StreamEventsRequest, stream grpc.ServerStreamingServer[pb.Event]) error {
	return s.events.StreamEvents(req, stream)
}

// SubscribeToSession streams the events of a session until it is deleted.
func (s *Server) SubscribeToSession(req *pb.SubscribeRequest, stream grpc.ServerStreamingServer[pb.SessionEvent]) error {
	return s.events.SubscribeToSession(req, stream)
}
