package graphapi

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// CreateNode creates a node of any type but a session.
func (s *Service) CreateNode(ctx context.Context, req *pb.CreateNodeRequest) (*pb.Node, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	n := req.GetNode()
	if err := graph.CheckNode("node", n); err != nil {
		return nil, err
	}
	assignID(n)
	done, err := w.Propose(ctx, createNodes(n))
	return txn.FirstNode(done), txn.RenameField(err, "nodes[0].", "node.")
}

// GetNode returns a node of any type.
func (s *Service) GetNode(ctx context.Context, req *pb.GetNodeRequest) (*pb.Node, error) {
	if err := graph.CheckID("node_id", req.GetNodeId()); err != nil {
		return nil, err
	}
	defer s.Engine.Metrics.Read()()
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	n, err := s.nodeForReply(txn.CallOf(ctx), st.Graph, req.GetNodeId())
	if err == nil && n == nil {
		return nil, stored.NotFound("node", "Node", req.GetNodeId())
	}
	return n, err
}

// nodeForReply returns a node, which may be undecoded, or nil if there is none with the id.
func (s *Service) nodeForReply(c *txn.Call, v graph.View, id string) (*pb.Node, error) {
	rec, ok, err := s.positions.nodeByID(v, id)
	if err != nil || !ok {
		return nil, err
	}
	if n := c.Undecoded(rec); n != nil {
		return n, nil
	}
	return graph.Present(v, rec)
}

// UpdateNode replaces the data of a node.
func (s *Service) UpdateNode(ctx context.Context, req *pb.UpdateNodeRequest) (*pb.Node, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	n := req.GetNode()
	if err := graph.CheckUpdate("node", n); err != nil {
		return nil, err
	}
	done, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_UpdateNode{
		UpdateNode: &logpb.UpdateNode{Node: n, ExpectedRevision: req.ExpectedRevision},
	}})
	return txn.FirstNode(done), err
}

// DeleteNode removes a node with its edges.
func (s *Service) DeleteNode(ctx context.Context, req *pb.DeleteNodeRequest) (*emptypb.Empty, error) {
	w := s.Engine.NewWrite(ctx, withCascade(ctx, req), 0)
	if err := graph.CheckID("node_id", req.GetNodeId()); err != nil {
		return nil, err
	}
	switch s.appliedType(ctx, req.NodeId) {
	case stored.MemoryType: // its deletion leaves a marker
		return &emptypb.Empty{}, s.Memories.DeleteNode(ctx, withCascade(ctx, req), req.NodeId)
	case stored.AgentType, stored.TemplateType:
		if err := s.checkNotNeeded(ctx, w, req.NodeId); err != nil {
			return nil, err
		}
	}
	s.KeepQuarantined(ctx)
	_, err := w.Propose(ctx, &logpb.Command{Operation: &logpb.Command_DeleteNode{
		DeleteNode: &logpb.DeleteNode{NodeId: req.GetNodeId(), Cascade: txn.CallOf(ctx).Cascade},
	}})
	return &emptypb.Empty{}, err
}

// checkNotNeeded refuses to delete a node with a held edge, or a version of a prompt. A retry keeps its stored result.
func (s *Service) checkNotNeeded(ctx context.Context, w *txn.Write, id string) error {
	st, err := s.Engine.OpenCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	if _, retried, err := w.LookupResult(ctx); err != nil || retried {
		return err
	}
	return cmp.Or(stored.CheckNoHeldEdge(st.Graph, id), checkNotPromptVersion(st.Graph, id))
}

// checkNotPromptVersion leaves the versions of a prompt to its own service, which moves their labels and audits the deletion.
func checkNotPromptVersion(v graph.View, id string) error {
	n, err := stored.Decode(v.NodeByID(id))
	if err != nil || n.GetRecording().GetPromptVersion() == nil {
		return err
	}
	return graph.Invalidf("node_id", "is a version of the prompt %q: delete it with DeletePrompt or prompt delete", n.GetTemplate().GetName())
}

// appliedType returns the type of a record in this node's state, or 0.
func (s *Service) appliedType(ctx context.Context, id string) pb.NodeType {
	snap := s.Engine.Machine.Store().Snapshot()
	defer snap.Close()
	rec, found, err := snap.View(txn.TenantOf(ctx)).NodeByID(id)
	if err != nil || !found {
		return 0
	}
	return stored.EncodedType(rec.Wire)
}

// withCascade returns the message from which the fingerprint of a DeleteNode is computed. The cascade flag arrives as
// metadata, but is part of the request.
func withCascade(ctx context.Context, req *pb.DeleteNodeRequest) proto.Message {
	return &logpb.DeleteNode{NodeId: req.GetNodeId(), Cascade: txn.CallOf(ctx).Cascade}
}

// BatchCreateNodes creates nodes, all or none.
func (s *Service) BatchCreateNodes(ctx context.Context, req *pb.BatchCreateNodesRequest) (*pb.BatchCreateNodesResponse, error) {
	w := s.Engine.NewWrite(ctx, req, 0)
	if err := txn.AtMost("nodes", len(req.GetNodes()), graph.MaxBatchNodes); err != nil {
		return nil, err
	}
	if len(req.GetNodes()) == 0 {
		return nil, graph.Invalidf("nodes", "is required")
	}
	for i, n := range req.GetNodes() {
		if err := cmp.Or(ctx.Err(), graph.CheckNode(txn.At("nodes", i), n)); err != nil { // templates take a while
			return nil, err
		}
		assignID(n)
	}
	s.Engine.Metrics.Batch(len(req.GetNodes()))
	done, err := w.Propose(ctx, createNodes(req.GetNodes()...))
	if err != nil {
		return nil, err
	}
	return &pb.BatchCreateNodesResponse{Nodes: done.Nodes, CreatedCount: int32(len(done.Nodes))}, nil
}

// BatchGetNodes returns nodes in the order asked for, unknown ids left out.
func (s *Service) BatchGetNodes(ctx context.Context, req *pb.BatchGetNodesRequest) (*pb.BatchGetNodesResponse, error) {
	ids := req.GetNodeIds()
	if err := txn.AtMost("node_ids", len(ids), graph.MaxBatchGet); err != nil {
		return nil, err
	}
	for i, id := range ids {
		if err := graph.CheckID(txn.At("node_ids", i), id); err != nil {
			return nil, err
		}
	}
	size, err := txn.PageSize(req.GetPageSize(), graph.MaxBatchGet)
	if err != nil {
		return nil, err
	}
	defer s.Engine.Metrics.Read()()
	st, err := s.Engine.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	s.Engine.Metrics.Batch(len(ids))
	pages := st.PageTokens(&pb.BatchGetNodesRequest{NodeIds: ids})
	next, err := pages.Index(req.GetPageToken(), len(ids))
	if err != nil {
		return nil, err
	}
	reply := &pb.BatchGetNodesResponse{}
	call := txn.CallOf(ctx)
	sum := txn.NewPageBudget(ctx, size > 0)
	for ; next < len(ids) && (size == 0 || len(reply.Nodes) < size); next++ {
		n, err := s.nodeForReply(call, st.Graph, ids[next])
		if err != nil {
			return nil, err
		}
		if n == nil {
			continue
		}
		if full, err := sum.Add(n); err != nil {
			return nil, err
		} else if full {
			break
		}
		reply.Nodes = append(reply.Nodes, n)
	}
	if next < len(ids) {
		reply.NextPageToken = pages.Sign(uint64(next), 0)
	}
	return reply, nil
}

// assignID gives a node an id if it has none.
func assignID(n *pb.Node) {
	if n.Id == "" {
		graph.SetID(n, txn.NewID())
	}
}

// createNodes returns the command that creates the nodes.
func createNodes(nodes ...*pb.Node) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_CreateNodes{CreateNodes: &logpb.CreateNodes{Nodes: nodes}}}
}
