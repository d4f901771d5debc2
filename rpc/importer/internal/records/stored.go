package records

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// LookupBatch is the most ids that one lookup takes.
const LookupBatch = graph.MaxBatchGet

// A ServerError is a failed call made while a file is read. It ends the import, unlike an error of the file.
type ServerError struct{ Err error }

// Error returns the message of the failed call.
func (e ServerError) Error() string { return e.Err.Error() }

// Unwrap returns the error of the failed call.
func (e ServerError) Unwrap() error { return e.Err }

// A StoredGraph reads what the server already has.
type StoredGraph struct {
	Ctx      context.Context
	Graph    graphgrpc.MemoryGraphServiceClient
	Transfer graphgrpc.GraphTransferServiceClient
	// present has the sessions that the files of this import are identified with as a whole.
	present IDSet
}

// A StoredSession is a session that an import created.
type StoredSession struct {
	ID string
	// Source is the value of SourceKey.
	Source string
	// Legacy is true if release 0.1.0 imported it.
	Legacy bool
	// Origin is the first session of its conversation, and Part is 0 for that one.
	Origin string
	Part   int
	// Archived is true if the session is archived, and so accepts no more nodes.
	Archived bool
	Metadata map[string]string
	// Nodes and edges are set by Load.
	Nodes []*NodeFacts
	edges map[edgeEnds]bool
}

type edgeEnds struct {
	kind     pb.EdgeType
	from, to string
}

// HasEdge reports whether an edge of the same type and ends is stored.
func (s *StoredSession) HasEdge(e *pb.Edge) bool {
	return s.edges[edgeEnds{e.Type, e.FromNodeId, e.ToNodeId}]
}

// AddEdge notes an edge that is being sent.
func (s *StoredSession) AddEdge(e *pb.Edge) {
	if s.edges == nil {
		s.edges = map[edgeEnds]bool{}
	}
	s.edges[edgeEnds{e.Type, e.FromNodeId, e.ToNodeId}] = true
}

// SessionOf describes the node of a session, without its members.
func SessionOf(n *pb.Node) *StoredSession {
	m := n.GetSession().GetMetadata()
	part, _ := strconv.Atoi(m[PartKey])
	return &StoredSession{
		ID: n.Id, Source: m[SourceKey], Legacy: m[VersionKey] == "", Origin: cmp.Or(m[OriginKey], n.Id), Part: part,
		Archived: m[graph.ArchiveKey] != "" && !n.GetSession().GetIsActive(), Metadata: m,
	}
}

// NodeFacts are the compared fields of a prompt, response or tool invocation.
type NodeFacts struct {
	ID, Parent string
	Kind       pb.NodeType
	Time       int64 // in nanoseconds; 0 if the file has none
	// Digest covers a prompt's text, or a call's name and parameters. Text is the text of a response.
	Digest, Text string
	// Origin is the producer's id of the message or tool call.
	Origin string
	// source is the value of SourceKey.
	source string
	// Mark is the id of the observation or trace that an earlier release read the node from.
	Mark   string
	Tokens int64
	// Response is nil for other nodes. Model is its model, if that is stated.
	Response *pb.ResponseNode
	Model    string
	// Call is the node of a response that counts as a call, or nil.
	Call *pb.Node
	// Updated is true if the stored node was changed after its import.
	Updated  bool
	revision uint64
	// Result is the digest of a call's result; empty while it has none. Output is its text.
	Result, Output string
	// Content is the text, or a call's name and parameters. An evicted node has none.
	Content string
	Evicted bool
	// Dated is false if Time is 0 or that of the import.
	Dated bool
	// Synthetic marks the placeholder for a missing, empty or unreadable prompt.
	Synthetic bool
	Session   string
}

// FactsOf returns nil for other types of node.
func FactsOf(n *pb.Node) *NodeFacts {
	f := &NodeFacts{ID: n.Id, Kind: n.Type, Session: n.SessionId, Evicted: stored.IsArchived(n), revision: n.Revision}
	var at *timestamppb.Timestamp
	var custom map[string]string
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		at = d.Prompt.Timestamp
		custom = d.Prompt.Metadata.GetCustom()
		f.Digest = Sum([]byte(d.Prompt.Content))
		f.Content = d.Prompt.Content
		f.Synthetic = custom["synthetic"] == "true"
	case *pb.Node_Response:
		r := d.Response
		f.Content = r.Content
		at = r.Timestamp
		custom = r.Metadata.GetCustom()
		f.Parent = r.PromptId
		f.Text = r.Content
		f.Tokens = recorded.TopLevelTokens(r).GetTotalTokens()
		f.Response = r
		if stored.Call(n) != nil && !n.Recording.Inferred {
			f.Call = n
		}
		if model := r.Metadata.GetModel(); model != Unknown {
			f.Model = model
		}
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		f.Content = t.ToolName + " " + t.Parameters
		at = t.Timestamp
		f.Parent = t.ResponseId
		f.Origin = t.Metadata["tool_call_id"]
		f.Digest = Sum([]byte(t.ToolName), []byte(t.Parameters))
		if t.Status != StatusPending && t.Status != statusRunning {
			f.Result = Sum([]byte(t.GetResult()), []byte(t.GetError()))
			f.Output = t.GetResult() + t.GetError()
		}
	default:
		return nil
	}
	if at != nil {
		f.Time = at.AsTime().UnixNano()
		f.Dated = CompareTimes(at, n.CreatedAt) != 0
	}
	f.Origin = cmp.Or(f.Origin, custom["uuid"], custom["id"])
	f.source = custom[SourceKey]
	f.Mark = cmp.Or(custom["observation_id"], custom["trace_id"])
	return f
}

// Sessions returns the imported sessions among at most LookupBatch ids.
func (s *StoredGraph) Sessions(ids []string) (map[string]*StoredSession, error) {
	found := make(map[string]*StoredSession)
	if len(ids) == 0 {
		return found, nil
	}
	req := &pb.BatchGetNodesRequest{NodeIds: ids, PageSize: LookupBatch}
	for page, err := range paging.Pages(s.Ctx, s.Graph.BatchGetNodes, req) {
		if err != nil {
			return nil, ServerError{Err: err}
		}
		for _, n := range page.Nodes {
			if n.GetSession().GetMetadata()[FormatKey] != "" {
				found[n.Id] = SessionOf(n)
			}
		}
	}
	return found, nil
}

// Load reads the nodes and edges of sessions.
func (s *StoredGraph) Load(sessions map[string]*StoredSession) error {
	if len(sessions) == 0 {
		return nil
	}
	stream, err := s.Transfer.Export(s.Ctx, &pb.ExportRequest{SessionIds: slices.Collect(maps.Keys(sessions)), ArchivedFacts: true})
	edges := make(map[edgeEnds]bool) // shared, because an edge may join two of the sessions
	for _, one := range sessions {
		one.edges = edges
	}
	byID := make(map[string]*NodeFacts)
	for err == nil {
		var part *pb.ExportResponse
		part, err = stream.Recv()
		for _, n := range part.GetNodes() {
			if one := sessions[n.Id]; one != nil && one.Metadata == nil {
				one.Metadata = n.GetSession().GetMetadata()
			}
			if one, f := sessions[n.SessionId], FactsOf(n); one != nil && f != nil {
				one.Nodes = append(one.Nodes, f)
				byID[f.ID] = f
			}
		}
		for _, e := range part.GetEdges() {
			edges[edgeEnds{e.Type, e.FromNodeId, e.ToNodeId}] = true
			if f := byID[e.FromNodeId]; f != nil && e.Type == pb.EdgeType_EDGE_TYPE_BELONGS_TO {
				f.Updated = !f.Evicted && f.revision > e.Revision
			}
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return ServerError{Err: err}
}
