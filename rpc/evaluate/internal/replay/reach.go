package replay

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const maxExamples = 5

// A Reach is what derives from a source, the tested answer included.
type Reach struct {
	Responses int32 `json:"responses"`
	Memories  int32 `json:"memories"`
	Sessions  int32 `json:"sessions"`
	// AtLeast says that the counts are lower bounds.
	AtLeast  bool      `json:"at_least,omitempty"`
	Examples []example `json:"examples,omitempty"`
}

type example struct {
	ID   string `json:"id"`
	Type string `json:"type"`
	Text string `json:"text"`
}

// isNode reports whether the key of a source is a node's id, and not the name that documents were recorded with.
func isNode(source *pb.ContextSource) bool { return slices.Contains(source.NodeIds, source.Key) }

// readReach returns what a quarantine of the source would affect.
func readReach(ctx context.Context, conn grpc.ClientConnInterface, source *pb.ContextSource) (*Reach, error) {
	req := &pb.CreateQuarantineRequest{Source: source.Key, DryRun: true}
	if isNode(source) {
		req = &pb.CreateQuarantineRequest{NodeId: source.Key, DryRun: true}
	}
	q, err := graphgrpc.NewQuarantineServiceClient(conn).Create(ctx, req)
	if status.Code(err) == codes.PermissionDenied {
		return readDownstream(ctx, conn, source.NodeIds[0])
	}
	if err != nil {
		return nil, err
	}
	r := &Reach{
		Responses: q.Affected.GetResponses() + q.Inferred.GetResponses(),
		Memories:  q.Affected.GetMemories() + q.Inferred.GetMemories(),
		Sessions:  q.Affected.GetSessions() + q.Inferred.GetSessions(),
	}
	for _, n := range q.Nodes {
		r.addExample(n.Node)
	}
	return r, nil
}

// readDownstream is for a user who is no admin. It follows one node, within the bounds of a provenance walk.
func readDownstream(ctx context.Context, conn grpc.ClientConnInterface, id string) (*Reach, error) {
	walk, err := graphgrpc.NewProvenanceServiceClient(conn).Provenance(ctx, &pb.ProvenanceRequest{NodeId: id, Direction: "downstream"})
	if err != nil {
		return nil, err
	}
	r := &Reach{AtLeast: true}
	sessions := map[string]bool{}
	for _, n := range walk.Nodes {
		switch n.Type {
		case pb.NodeType_NODE_TYPE_RESPONSE:
			r.Responses++
			sessions[n.SessionId] = true
		case pb.NodeType_NODE_TYPE_MEMORY:
			r.Memories++
		}
		r.addExample(n)
	}
	r.Sessions = int32(len(sessions))
	return r, nil
}

func (r *Reach) addExample(n *pb.ProvenanceNode) {
	counted := n.GetType() == pb.NodeType_NODE_TYPE_RESPONSE || n.GetType() == pb.NodeType_NODE_TYPE_MEMORY
	if counted && len(r.Examples) < maxExamples {
		typeName := strings.ToLower(strings.TrimPrefix(n.Type.String(), "NODE_TYPE_"))
		r.Examples = append(r.Examples, example{ID: n.Id, Type: typeName, Text: n.Text})
	}
}
