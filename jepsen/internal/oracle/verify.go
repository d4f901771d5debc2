package oracle

import (
	stdcmp "cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// The kinds of difference between a server and the models.
var (
	ErrLost    = errors.New("acknowledged writes are lost or changed")
	ErrSurplus = errors.New("there is more than was acknowledged")
	ErrEvents  = errors.New("events are not one order without gap or duplicate")
	errCounts  = fmt.Errorf("%w, or counters differ from what is there", ErrSurplus)
)

// A Verifier compares one node with the models of all writers, none of which may be writing.
type Verifier struct {
	// Graph is the node. Its export is compared too, if it is a rawcall.Client.
	Graph   graphgrpc.MemoryGraphServiceClient
	Writers []*Writer
	// Shared allows records and events of others.
	Shared bool
}

// Records compares all records, their order, edges and counters. Only a Bulk writer may have a pending write.
func (v Verifier) Records(ctx context.Context) error {
	for _, w := range v.Writers {
		check := v.exact
		if w.Pending != nil {
			check = v.atLeast
			v.Shared = true
		}
		if err := check(ctx, w.model); err != nil {
			return err
		}
	}
	return v.counts(ctx)
}

func (v Verifier) exact(ctx context.Context, m *model) error {
	for _, s := range m.sessions {
		if err := v.session(ctx, m, s); err != nil {
			return fmt.Errorf("session %s: %w", s.id, err)
		}
	}
	for _, c := range m.conversations {
		if err := v.conversation(ctx, m, c); err != nil {
			return err
		}
	}
	return errors.Join(v.sessionless(ctx, m), v.gone(ctx, m))
}

// atLeast reads everything that was acknowledged, and allows more.
func (v Verifier) atLeast(ctx context.Context, m *model) error {
	for id := range m.nodes {
		node, err := v.Graph.GetNode(ctx, &graphpb.GetNodeRequest{NodeId: id})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrLost, err)
		}
		if err := v.node(ctx, m, node); err != nil {
			return err
		}
	}
	for _, c := range m.conversations {
		if _, err := v.contexts(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// Owns reports whether a writer has ever created a node or session.
func (v Verifier) Owns(id string) bool {
	return slices.ContainsFunc(v.Writers, func(w *Writer) bool { return w.Created(id) })
}

// session compares one session with everything in it: state, records, order, edges.
func (v Verifier) session(ctx context.Context, m *model, s *session) error {
	got, err := v.Graph.GetSession(ctx, &graphpb.GetSessionRequest{SessionId: s.id})
	if err != nil {
		return fmt.Errorf("%w: %w", ErrLost, err)
	}
	if got.GetIsActive() == s.closed {
		return fmt.Errorf("%w: active is %v", ErrLost, got.GetIsActive())
	}
	nodes, err := receive.All(v.Graph.StreamQuery(ctx, &graphpb.QueryRequest{SessionId: &s.id}))
	if err != nil {
		return fmt.Errorf("read the session: %w", err)
	}
	want := slices.Clone(s.order)
	slices.Reverse(want)
	want = append(want, s.id)
	kind := ErrLost
	if len(nodes) > len(want) {
		kind = ErrSurplus
	}
	if diff := cmp.Diff(want, RecordIDs(nodes)); diff != "" {
		return fmt.Errorf("%w: ids, newest first (-want +got):\n%s", kind, diff)
	}
	for _, node := range nodes[:len(nodes)-1] {
		if err := v.node(ctx, m, node); err != nil {
			return err
		}
	}
	return nil
}

func (v Verifier) node(ctx context.Context, m *model, node *graphpb.Node) error {
	if want := m.nodes[node.GetId()].data; !proto.Equal(want, DataOf(node)) {
		return fmt.Errorf("%w: node %s (-want +got):\n%s",
			ErrLost, node.GetId(), cmp.Diff(want, DataOf(node), protocmp.Transform()))
	}
	reply, err := v.Graph.GetEdges(ctx, &graphpb.GetEdgesRequest{NodeId: node.GetId()})
	if err != nil {
		return fmt.Errorf("edges of %s: %w", node.GetId(), err)
	}
	var got []string
	for _, edge := range reply.GetEdges() {
		place := ""
		if edge.GetType() == graphpb.EdgeType_EDGE_TYPE_INVOKES {
			place = edge.GetProperties()["invocation_order"]
		}
		got = append(got, fmt.Sprint(edge.GetType(), " ", edge.GetToNodeId(), " ", place))
	}
	slices.Sort(got)
	if diff := cmp.Diff(m.edges(node.GetId()), got); diff != "" {
		return fmt.Errorf("%w: edges of %s (-want +got):\n%s", ErrLost, node.GetId(), diff)
	}
	return nil
}

// sessionless compares agents and templates.
func (v Verifier) sessionless(ctx context.Context, m *model) error {
	for id, r := range m.nodes {
		if r.session != "" {
			continue
		}
		node, err := v.Graph.GetNode(ctx, &graphpb.GetNodeRequest{NodeId: id})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrLost, err)
		}
		if node.GetTemplate() != nil {
			var uses int64
			for _, w := range v.Writers {
				uses += w.model.uses[id]
			}
			if got := node.GetTemplate().GetUsageCount(); got != uses {
				return fmt.Errorf("%w: usage_count of %s is %d, want %d", ErrLost, id, got, uses)
			}
			node.GetTemplate().UsageCount = 0
		}
		if !proto.Equal(r.data, DataOf(node)) {
			return fmt.Errorf("%w: node %s is %v, want %v", ErrLost, id, node, r.data)
		}
	}
	return nil
}

// gone checks that the most recently deleted records are absent.
func (v Verifier) gone(ctx context.Context, m *model) error {
	for _, id := range m.gone[max(0, len(m.gone)-50):] {
		node, err := v.Graph.GetNode(ctx, &graphpb.GetNodeRequest{NodeId: id})
		if status.Code(err) != codes.NotFound {
			return fmt.Errorf("%w: %s was deleted and is %v, %w", ErrSurplus, id, node, stdcmp.Or(err, errNone))
		}
	}
	return nil
}

// counts compares the counters with the models and with everything that can be read.
func (v Verifier) counts(ctx context.Context) error {
	counted, err := v.Graph.GetMetrics(ctx, &emptypb.Empty{})
	if err != nil {
		return fmt.Errorf("counters: %w", err)
	}
	read, err := receive.All(v.Graph.StreamQuery(ctx, &graphpb.QueryRequest{}))
	if err != nil {
		return fmt.Errorf("read everything: %w", err)
	}
	var sessions, active, own, modelled int64
	for _, n := range read {
		if v.Owns(n.GetId()) {
			own++
		} else if !v.Shared {
			return fmt.Errorf("%w: %v", ErrSurplus, n)
		}
		if n.GetSession() != nil {
			sessions++
		}
		if n.GetSession().GetIsActive() {
			active++
		}
	}
	for _, w := range v.Writers {
		modelled += int64(len(w.model.nodes) + len(w.model.sessions) + len(w.model.recorded))
	}
	want := []int64{modelled, int64(len(read)), sessions, active}
	got := []int64{own, counted.GetTotalNodes(), counted.GetTotalSessions(), counted.GetActiveSessions()}
	if v.canExport() {
		edges, err := v.edgeIDs(ctx)
		if err != nil {
			return err
		}
		want = append(want, int64(len(edges)))
		got = append(got, counted.GetTotalEdges())
	}
	if diff := cmp.Diff(want, got); diff != "" {
		return fmt.Errorf("%w: the writers' nodes, all nodes, sessions, active sessions, edges (-want +got):\n%s",
			errCounts, diff)
	}
	return nil
}

func (v Verifier) canExport() bool {
	_, ok := v.Graph.(rawcall.Client)
	return ok
}

// edgeIDs are all edges that an export shows.
func (v Verifier) edgeIDs(ctx context.Context) (map[string]bool, error) {
	_, all, err := v.Export(ctx)
	edges := make(map[string]bool)
	for _, edge := range all {
		if edges[edge.GetId()] {
			return nil, fmt.Errorf("%w: edge %s comes twice", ErrSurplus, edge.GetId())
		}
		edges[edge.GetId()] = true
	}
	return edges, err
}

// Export reads everything.
func (v Verifier) Export(ctx context.Context) (nodes []*graphpb.Node, edges []*graphpb.Edge, err error) {
	parts, err := receive.All(graphgrpc.NewGraphTransferServiceClient(v.Graph.(rawcall.Client)).Export(ctx, &graphpb.ExportRequest{}))
	if err != nil {
		return nil, nil, fmt.Errorf("export everything: %w", err)
	}
	for _, p := range parts {
		nodes, edges = append(nodes, p.GetNodes()...), append(edges, p.GetEdges()...)
	}
	return nodes, edges, nil
}
