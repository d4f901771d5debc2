// Package calls implements CallService: it translates RecordCall and RecordCalls for the recording pipeline, and serves GetContext.
package calls

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Graph is what the service needs of a [txn.Engine].
type Graph interface {
	Begin(ctx context.Context, req proto.Message) (*txn.Txn, error)
	BeginRead(context.Context) (*txn.Snapshot, error)
	Digester(context.Context) (subject.Digester, error)
	TimeRead() func()
}

// Service implements CallService.
type Service struct {
	graphgrpc.UnimplementedCallServiceServer
	Graph    Graph
	Pipeline ingest.Pipeline
	// Cache may be nil.
	Cache *request.Cache
	// CallError converts an error into the result of one call of a batch. It returns nil if the error concerns the
	// whole request.
	CallError func(error) *pb.RecordCallError
	// AddTemplate completes a context whose request asks for its template.
	AddTemplate func(context.Context, *txn.Snapshot, *pb.GetContextResponse) error
	// MatchAll makes RecordCall match each input from its first message; see [request.Call].
	MatchAll bool
}

// RecordCall stores what is new in a model call.
func (s *Service) RecordCall(ctx context.Context, req *pb.RecordCallRequest) (*pb.RecordCallResponse, error) {
	tenant, err := s.Graph.Digester(ctx)
	if err != nil {
		return nil, err
	}
	if req.GetContinuation() != nil {
		call, decoded, err := s.Cache.For(tenant).ReadContinuation(ctx, req)
		if err != nil {
			return nil, err
		}
		return s.record(ctx, call, decoded)
	}
	call, outline, err := s.Cache.For(tenant).ReadRequest(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.GetEmbedding() {
		return s.recordEmbedding(ctx, req, call)
	}
	call.MatchAll = s.MatchAll
	if txn.CallOf(ctx).IdempotencyKey == "" {
		return s.record(ctx, call, nil)
	}
	reply, err := s.record(ctx, call, outline)
	if !txn.HasReason(err, graph.ReasonKeyReused) {
		return reply, err
	}
	// A result that was stored below feature level 3 has the fingerprint of the whole request.
	whole, err := request.DecodeTexts(ctx, req)
	if err != nil {
		return nil, err
	}
	return s.record(ctx, call, whole)
}

// record stores a call. The call's fingerprint is computed from req.
func (s *Service) record(ctx context.Context, call *request.Call, req proto.Message) (*pb.RecordCallResponse, error) {
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	var results ingest.Results
	if t.Replayed == nil {
		results, err = s.store(ctx, t, record.Batch{Calls: []*request.Call{call}})
	}
	switch {
	case err != nil:
		return nil, err
	case t.Replayed != nil:
		reply := replayedCall(txn.FirstNode(*t.Replayed))
		reply.ContinuationToken = request.ReplayedToken(call, txn.FirstNode(*t.Replayed))
		return reply, nil
	}
	return replyOf(results.Calls[0]), results.Calls[0].Err
}

// store passes calls to the pipeline.
func (s *Service) store(ctx context.Context, t *txn.Txn, items record.Batch) (ingest.Results, error) {
	return s.Pipeline.Store(ctx, t, &ingest.Batch{Items: items, KeepsSessions: true})
}

func replyOf(r record.Result) *pb.RecordCallResponse {
	reply := &pb.RecordCallResponse{SessionId: r.SessionID, ResponseId: r.NodeID, PromptId: r.PromptID, ToolInvocationIds: r.ToolInvocationIDs}
	reply.ContinuationToken = r.ContinuationToken
	reply.Warnings = r.Warnings
	for _, refusal := range r.Refused {
		reply.Refused = append(reply.Refused, &pb.RefusedMessage{Field: refusal.Field, Reason: refusal.Reason})
	}
	return reply
}

// replayedCall returns the reply to a retry, from the response that the first attempt stored.
func replayedCall(n *pb.Node) *pb.RecordCallResponse {
	return &pb.RecordCallResponse{
		SessionId: n.GetSessionId(), ResponseId: n.GetId(), PromptId: n.GetResponse().GetPromptId(),
		ToolInvocationIds: n.GetRecording().GetToolInvocationIds(),
	}
}

// GetContext returns the messages that the call behind a response saw.
func (s *Service) GetContext(ctx context.Context, req *pb.GetContextRequest) (*pb.GetContextResponse, error) {
	if n := len(req.GetResponseId()); n == 0 || n > graph.MaxNameBytes {
		return nil, graph.Invalidf("response_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	}
	if len(req.GetWithoutSources()) > 0 && !req.GetChatRequest() {
		return nil, graph.Invalidf("without_sources", "needs chat_request")
	}
	size, err := txn.PageSize(req.GetPageSize(), recorded.MaxMessages)
	if err != nil {
		return nil, err
	}
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	page, err := recorded.ContextPage(ctx, st, req, size)
	if req.GetTemplate() && page.GetChatRequest() != nil {
		err = cmp.Or(err, s.AddTemplate(ctx, st, page))
	}
	return page, err
}
