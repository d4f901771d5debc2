package mcp

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

type whyInput struct {
	ID         string `json:"id" jsonschema:"id of a memory, a turn or a session, or the call_id of a model call"`
	Downstream bool   `json:"downstream,omitempty"`
	User       string `json:"user,omitempty" jsonschema:"whose it is, unless the connection has a user"`
}

type whyNode struct {
	ID         string `json:"id"`
	Kind       string `json:"kind"`
	Name       string `json:"name,omitempty"`
	Text       string `json:"text,omitempty"`
	SessionID  string `json:"session_id,omitempty"`
	Deleted    bool   `json:"deleted,omitempty"`
	Superseded bool   `json:"superseded,omitempty" jsonschema:"it may state a fact that no longer holds"`
}

type whyEdge struct {
	From         string `json:"from"`
	Relation     string `json:"relation"`
	To           string `json:"to"`
	Inferred     bool   `json:"inferred,omitempty"`
	UpdatedSince bool   `json:"updated_since,omitempty"`
}

type whyResult struct {
	Nodes     []whyNode `json:"nodes"`
	Edges     []whyEdge `json:"edges"`
	Truncated bool      `json:"truncated,omitempty" jsonschema:"there is more: call why on one of the last nodes"`
}

func (c *Client) why(ctx context.Context, in whyInput) (whyResult, error) {
	req := &pb.ProvenanceRequest{NodeId: memoryID(in.ID), Limit: maxWhyNodes}
	if in.Downstream {
		req.Direction = "downstream"
	}
	reply, err := graphgrpc.NewProvenanceServiceClient(c.Conn).Provenance(ctx, req)
	if status.Code(err).String() == "NotFound" {
		return whyResult{}, errNotInScope
	} else if err != nil {
		return whyResult{}, err
	}
	restricted, err := c.restrictProvenance(ctx, in.User, reply)
	if err != nil {
		return whyResult{}, err
	}
	out := whyResult{Nodes: []whyNode{}, Edges: []whyEdge{}}
	isShown := map[string]bool{}
	for i, n := range reply.Nodes {
		if restricted[n.Id].GetReason() != outOfScope && restricted[n.SessionId].GetReason() != outOfScope {
			isShown[n.Id] = true
			out.Nodes = append(out.Nodes, newWhyNode(n, restricted))
		} else if i == 0 {
			return whyResult{}, errNotInScope
		}
	}
	edges := slices.DeleteFunc(reply.Edges, func(e *pb.ProvenanceEdge) bool { return !isShown[e.FromNodeId] || !isShown[e.ToNodeId] })
	out.Truncated = reply.Truncated || len(edges) > maxWhyEdges
	for _, e := range edges[:min(len(edges), maxWhyEdges)] {
		out.Edges = append(out.Edges, whyEdge{e.FromNodeId, e.Relation, e.ToNodeId, e.Inferred, e.Properties["updated_since"] == "true"})
	}
	return out, nil
}

// restrictProvenance returns the restrictions of the nodes of a walk, and those of their sessions, which decide for
// archived nodes. A message in the input of a withheld answer is withheld too, because it may be where the fact was pasted.
func (c *Client) restrictProvenance(ctx context.Context, user string, walk *pb.ProvenanceResponse) (restrictions, error) {
	ids := idsOf(walk.Nodes)
	isMessage := map[string]bool{}
	for _, n := range walk.Nodes {
		isMessage[n.Id] = n.Type == stored.MessageType
		if n.SessionId != "" && !slices.Contains(ids, n.SessionId) {
			ids = append(ids, n.SessionId)
		}
	}
	restricted, err := c.restrictions(ctx, c.userOfSessions(user), ids)
	for _, e := range walk.Edges {
		if restricted[e.FromNodeId].GetReason() == withheld && isMessage[e.ToNodeId] && restricted.allows(e.ToNodeId) {
			restricted[e.ToNodeId] = restricted[e.FromNodeId]
		}
	}
	return restricted, err
}

func newWhyNode(n *pb.ProvenanceNode, restricted restrictions) whyNode {
	const textBytes = 1000
	kind := strings.ToLower(strings.TrimPrefix(n.Type.String(), "NODE_TYPE_"))
	node := whyNode{ID: n.Id, Kind: kind, SessionID: n.SessionId, Deleted: n.Deleted}
	switch {
	case n.Deleted:
	case n.Archived && n.Text == "":
		node.Text = "(archived; an admin can restore its session)"
	case !restricted.allows(n.Id):
		node.Text = "[withheld: it is private, or may repeat what was deleted, forgotten or quarantined]"
	default:
		// The text is only a beginning, so a block of recalled text may lack its end.
		text, _, _ := strings.Cut(graph.WithoutRecalled(n.Text), graph.RecalledOpen)
		node.Name = clip(n.Name, labelBytes)
		node.Text = clip(textFor(restricted[n.Id], text), textBytes)
		node.Superseded = restricted[n.Id].GetReason() == superseded
	}
	return node
}
