package render

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const (
	// maxTreeNodes bounds the nodes that one tree holds in memory.
	maxTreeNodes = 100_000
	// PageSize is the number of items that a paged request asks for.
	PageSize = 1000
)

// A SessionTree is a session with everything that `session show` prints.
type SessionTree struct {
	session *pb.Session
	// archived means that the content of the session is in the vault, not in the graph.
	archived bool
	// nodes are the prompts, responses and tool invocations, oldest first.
	nodes []*pb.Node
	// edges lead from prompts and responses to agents, templates and references. The key is the source node's id.
	edges map[string][]*pb.Edge
	// related are the target nodes of those edges, by id.
	related map[string]*pb.Node
	// follows has the id of the prompt that each prompt follows.
	follows map[string]string
}

// FetchSessionTree reads a consistent snapshot of a session's nodes and edges.
func FetchSessionTree(ctx context.Context, conn grpc.ClientConnInterface, id string) (*SessionTree, error) {
	graph := graphgrpc.NewMemoryGraphServiceClient(conn)
	session, err := graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := graphgrpc.NewSessionServiceClient(conn).Read(ctx, &pb.ReadSessionRequest{SessionId: session.GetId()})
	if err != nil {
		return nil, err
	}
	s, err := readSessionTree(session, stream)
	if err != nil {
		return nil, err
	}
	return s, s.fetchRelated(ctx, graph)
}

func readSessionTree(session *pb.Session, stream grpc.ServerStreamingClient[pb.ExportResponse]) (*SessionTree, error) {
	s := &SessionTree{session: session, edges: make(map[string][]*pb.Edge), related: make(map[string]*pb.Node), follows: make(map[string]string)}
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, err
		}
		s.add(part)
		if len(s.nodes) > maxTreeNodes {
			return nil, fmt.Errorf("session %s has more than %d nodes; stream it with: "+
				"memory-graph query --session %s --stream", session.GetId(), maxTreeNodes, session.GetId())
		}
	}
	// An export is in creation order, which breaks the ties.
	slices.SortStableFunc(s.nodes, func(a, b *pb.Node) int { return nodeTime(a).AsTime().Compare(nodeTime(b).AsTime()) })
	return s, nil
}

// add keeps what the tree shows. Each record names its parent, so edges are needed only for agents, templates,
// references and the order of prompts.
func (s *SessionTree) add(part *pb.ExportResponse) {
	s.archived = s.archived || part.GetSessionsArchived() > 0
	for _, n := range part.GetNodes() {
		switch n.GetType() {
		case pb.NodeType_NODE_TYPE_PROMPT, pb.NodeType_NODE_TYPE_RESPONSE, pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
			if !IsAside(n.GetRecording().GetCall()) {
				s.nodes = append(s.nodes, n)
			}
		}
	}
	for _, e := range part.GetEdges() {
		switch e.GetType() {
		case pb.EdgeType_EDGE_TYPE_FOLLOWS:
			s.follows[e.GetFromNodeId()] = e.GetToNodeId()
		case pb.EdgeType_EDGE_TYPE_HANDLED_BY, pb.EdgeType_EDGE_TYPE_INSTANTIATES,
			pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, pb.EdgeType_EDGE_TYPE_REFERENCES:
			s.edges[e.GetFromNodeId()] = append(s.edges[e.GetFromNodeId()], e)
		}
	}
}

// IsAside reports whether a call, which may be nil, was made about a conversation: by a replay, a judge or extraction.
func IsAside(call *pb.ModelCall) bool {
	return call.GetAside() || call.GetService() == "memory-extraction"
}

func (s *SessionTree) fetchRelated(ctx context.Context, graph graphgrpc.MemoryGraphServiceClient) error {
	var ids []string
	seen := make(map[string]bool)
	for _, n := range s.nodes {
		if n.GetType() == pb.NodeType_NODE_TYPE_TOOL_INVOCATION {
			delete(s.edges, n.GetId()) // the tree does not show them
		}
		for _, e := range s.edges[n.GetId()] {
			if !seen[e.GetToNodeId()] {
				seen[e.GetToNodeId()] = true
				ids = append(ids, e.GetToNodeId())
			}
		}
	}
	for some := range slices.Chunk(ids, PageSize) {
		nodes, err := BatchGetNodes(ctx, graph, some)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			s.related[n.GetId()] = n
		}
	}
	return nil
}

// BatchGetNodes reads at most 1000 nodes, following pagination. It omits unknown ids.
func BatchGetNodes(ctx context.Context, graph graphgrpc.MemoryGraphServiceClient, ids []string) ([]*pb.Node, error) {
	var nodes []*pb.Node
	req := &pb.BatchGetNodesRequest{NodeIds: ids, PageSize: int32(len(ids))}
	for page, err := range client.Pages(ctx, graph.BatchGetNodes, req) {
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, page.GetNodes()...)
	}
	return nodes, nil
}

// Totals summarize a session.
type Totals struct {
	Prompts          int   `json:"prompts"`
	Responses        int   `json:"responses"`
	ToolInvocations  int   `json:"tool_invocations"`
	FailedTools      int   `json:"tool_invocations_failed"`
	PromptTokens     int64 `json:"prompt_tokens"`
	CompletionTokens int64 `json:"completion_tokens"`
	TotalTokens      int64 `json:"total_tokens"`
	// DurationMs spans the earliest to the latest timestamp, including the duration of a final tool call.
	DurationMs int64 `json:"duration_ms"`
}

func totalsOf(nodes []*pb.Node) Totals {
	var t Totals
	var first, last time.Time
	for _, n := range nodes {
		at := nodeTime(n).AsTime()
		end := at.Add(time.Duration(n.GetToolInvocation().GetDurationMs()) * time.Millisecond)
		if nodeTime(n) != nil {
			if first.IsZero() || at.Before(first) {
				first = at
			}
			if end.After(last) {
				last = end
			}
		}
		switch n.GetType() {
		case pb.NodeType_NODE_TYPE_PROMPT:
			t.Prompts++
		case pb.NodeType_NODE_TYPE_RESPONSE:
			t.Responses++
			u := n.GetResponse().GetTokenUsage()
			t.PromptTokens += u.GetPromptTokens()
			t.CompletionTokens += u.GetCompletionTokens()
			t.TotalTokens += u.GetTotalTokens()
		case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
			t.ToolInvocations++
			if n.GetToolInvocation().GetStatus() == "failed" {
				t.FailedTools++
			}
		}
	}
	if last.After(first) {
		t.DurationMs = last.Sub(first).Milliseconds()
	}
	return t
}

// SessionDocument is a session with its content as one JSON document.
type SessionDocument struct {
	Session json.RawMessage `json:"session"`
	// Nodes are prompts, responses and tool invocations, oldest first; Related are the agents and templates.
	Nodes   json.RawMessage `json:"nodes"`
	Edges   json.RawMessage `json:"edges"`
	Related json.RawMessage `json:"related"`
	Totals  Totals          `json:"totals"`
	// Archived means that Nodes is empty because the content is in the vault.
	Archived bool `json:"archived,omitempty"`
}

// NewSessionDocument returns the JSON form of a session tree.
func NewSessionDocument(s *SessionTree) (SessionDocument, error) {
	d := SessionDocument{Totals: totalsOf(s.nodes), Archived: s.archived}
	var err error
	if d.Session, err = Marshal(s.session); err != nil {
		return d, err
	}
	if d.Nodes, err = marshalList(s.nodes); err != nil {
		return d, err
	}
	var edges []*pb.Edge
	var related []*pb.Node
	seen := make(map[string]bool)
	for _, n := range s.nodes {
		for _, e := range s.edges[n.GetId()] {
			edges = append(edges, e)
			if r := s.related[e.GetToNodeId()]; r != nil && !seen[r.GetId()] {
				seen[r.GetId()] = true
				related = append(related, r)
			}
		}
	}
	if d.Edges, err = marshalList(edges); err != nil {
		return d, err
	}
	d.Related, err = marshalList(related)
	return d, err
}
