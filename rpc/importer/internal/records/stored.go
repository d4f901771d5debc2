package records

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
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
	// Archived is true if the session is archived, and so accepts no more nodes.
	Archived bool
	Metadata map[string]string
	// Nodes is set by Load.
	Nodes []*NodeFacts
}

func sessionOf(n *pb.Node) *StoredSession {
	m := n.GetSession().GetMetadata()
	return &StoredSession{
		ID: n.Id, Source: m[SourceKey], Legacy: m[VersionKey] == "", Metadata: m,
		Archived: m[graph.ArchiveKey] != "" && !n.GetSession().GetIsActive(),
	}
}

// NodeFacts are the compared fields of a prompt, response or tool invocation.
type NodeFacts struct {
	ID, Parent string
	Kind       pb.NodeType
	Time       int64 // in nanoseconds
	// Dated is false if Time is that of the import.
	Dated bool
	// Text is the text, or a call's name and parameters. An evicted node has none.
	Text    string
	Evicted bool
	// source is the value of SourceKey.
	source string
	// Mark is the id of the observation or trace that an earlier release read the node from.
	Mark string
	// Response is nil for other nodes. Model is its model, if that is stated.
	Response *pb.ResponseNode
	Model    string
	// Call is the node of a response that counts as a call, or nil.
	Call *pb.Node
	// Settled is true for a tool invocation that has ended, with Result.
	Settled bool
	Result  string
	Session string
}

// ToolText returns the Text of a tool invocation.
func ToolText(t *pb.ToolInvocationNode) string { return t.ToolName + " " + t.Parameters }

// FactsOf returns nil for other types of node.
func FactsOf(n *pb.Node) *NodeFacts {
	f := &NodeFacts{ID: n.Id, Kind: n.Type, Session: n.SessionId, Evicted: stored.IsArchived(n)}
	var at *timestamppb.Timestamp
	var custom map[string]string
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		at = d.Prompt.Timestamp
		custom = d.Prompt.Metadata.GetCustom()
		f.Text = d.Prompt.Content
	case *pb.Node_Response:
		r := d.Response
		at = r.Timestamp
		custom = r.Metadata.GetCustom()
		f.Parent = r.PromptId
		f.Text = r.Content
		f.Response = r
		if stored.Call(n) != nil && !n.Recording.Inferred {
			f.Call = n
		}
		if model := r.Metadata.GetModel(); model != Unknown {
			f.Model = model
		}
	case *pb.Node_ToolInvocation:
		t := d.ToolInvocation
		at = t.Timestamp
		f.Parent = t.ResponseId
		f.Text = ToolText(t)
		f.Result = t.GetResult() + t.GetError()
		f.Settled = t.Status != StatusPending && t.Status != statusRunning
	default:
		return nil
	}
	if at != nil {
		f.Time = at.AsTime().UnixNano()
		f.Dated = CompareTimes(at, n.CreatedAt) != 0
	}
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
				found[n.Id] = sessionOf(n)
			}
		}
	}
	return found, nil
}

// SessionsOrKeys is Sessions, and also returns the sessions that have one of the ids as their key.
func (s *StoredGraph) SessionsOrKeys(ids []string) (map[string]*StoredSession, error) {
	found, err := s.Sessions(ids)
	if err != nil {
		return nil, err
	}
	var list []*pb.ImportConversation
	for _, id := range ids {
		list = append(list, &pb.ImportConversation{SessionKey: id})
	}
	results, err := s.Conversations(list)
	for i, result := range results {
		if sessions := result.CallSessionIds; len(sessions) > 0 {
			found[ids[i]] = &StoredSession{ID: sessions[len(sessions)-1]} // #nosec G602 -- there is one result for each id
		}
	}
	return found, err
}

// Conversations returns what the server has of each of at most LookupBatch conversations.
func (s *StoredGraph) Conversations(list []*pb.ImportConversation) ([]*pb.ImportConversationResult, error) {
	reply, err := SendOne(s.Ctx, s.Transfer, &pb.ImportRequest{Conversations: list})
	if err != nil {
		return nil, ServerError{Err: err}
	}
	if len(reply.Conversations) != len(list) {
		return nil, ServerError{Err: errors.New("the server cannot look up conversations; upgrade it")}
	}
	return reply.Conversations, nil
}

// SendOne sends a message on a stream of its own.
func SendOne(ctx context.Context, client graphgrpc.GraphTransferServiceClient, req *pb.ImportRequest) (*pb.ImportResponse, error) {
	stream, err := client.Import(ctx)
	if err != nil {
		return nil, err
	}
	if err := stream.Send(req); err != nil && !errors.Is(err, io.EOF) { // after io.EOF the reply has the cause
		return nil, err
	}
	return stream.CloseAndRecv()
}

// Load reads the messages and tool calls of sessions, by their ids.
func (s *StoredGraph) Load(sessions map[string]*StoredSession) error {
	for ids := range slices.Chunk(slices.Collect(maps.Keys(sessions)), LookupBatch) {
		stream, err := s.Transfer.Export(s.Ctx, &pb.ExportRequest{SessionIds: ids, ArchivedFacts: true})
		for err == nil {
			var part *pb.ExportResponse
			part, err = stream.Recv()
			for _, n := range part.GetNodes() {
				addNode(sessions, n)
			}
		}
		if !errors.Is(err, io.EOF) {
			return ServerError{Err: err}
		}
	}
	return nil
}

func addNode(sessions map[string]*StoredSession, n *pb.Node) {
	if one := sessions[n.Id]; one != nil && one.Metadata == nil {
		*one = *sessionOf(n)
	}
	if one, f := sessions[n.SessionId], FactsOf(n); one != nil && f != nil {
		one.Nodes = append(one.Nodes, f)
	}
}
