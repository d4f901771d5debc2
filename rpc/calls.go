package rpc

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// callService implements CallService.
type callService struct {
	graphgrpc.UnimplementedCallServiceServer
	*Server
}

// RecordCall stores what is new in a model call.
func (c *callService) RecordCall(ctx context.Context, req *pb.RecordCallRequest) (*pb.RecordCallResponse, error) {
	call, err := record.FromRequest(req)
	if err != nil {
		return nil, err
	}
	r := &recording{server: c.Server, ctx: ctx}
	if callOf(ctx).idempotencyKey != "" {
		r.keyed = c.newWrite(ctx, req, 0)
		if stored, ok, err := r.keyed.lookupResult(ctx); err != nil || ok {
			return replayedCall(firstNode(stored)), err
		}
	}
	results, err := r.run(record.Batch{Calls: []*record.Call{call}})
	switch {
	case err != nil:
		return nil, err
	case r.replayed != nil:
		return replayedCall(r.replayed), nil
	}
	result := results.Calls[0]
	reply := &pb.RecordCallResponse{SessionId: result.SessionID, ResponseId: result.NodeID, PromptId: result.PromptID, ToolInvocationIds: result.ToolInvocationIDs}
	for _, refusal := range result.Refused {
		reply.Refused = append(reply.Refused, &pb.RefusedMessage{Field: refusal.Field, Reason: refusal.Reason})
	}
	return reply, result.Err
}

// replayedCall returns the reply to a retry, from the response that the first attempt stored.
func replayedCall(n *pb.Node) *pb.RecordCallResponse {
	return &pb.RecordCallResponse{
		SessionId: n.GetSessionId(), ResponseId: n.GetId(), PromptId: n.GetResponse().GetPromptId(), ToolInvocationIds: n.GetRecording().GetToolInvocationIds(),
	}
}

// GetContext returns the messages that the call behind a response saw.
func (c *callService) GetContext(ctx context.Context, req *pb.GetContextRequest) (*pb.GetContextResponse, error) {
	if n := len(req.GetResponseId()); n == 0 || n > graph.MaxNameBytes {
		return nil, graph.Invalidf("response_id", "is %d bytes, must be 1 to %d", n, graph.MaxNameBytes)
	}
	size, err := pageSize(req.GetPageSize(), record.MaxMessages)
	if err != nil {
		return nil, err
	}
	defer c.metrics.Read()()
	st, err := c.beginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	seen, err := record.ReadContext(st.lookupView(), req.GetResponseId())
	if err != nil {
		return nil, err
	}
	pages := st.pageTokens(ctx, &pb.GetContextRequest{ResponseId: seen.Response.Id})
	first, err := pages.index(req.GetPageToken(), seen.Len())
	if err != nil {
		return nil, err
	}
	page := &contextPage{ctx: ctx, seen: seen, size: size}
	reply, next, err := page.read(first)
	if err == nil && next <= seen.Len() {
		reply.NextPageToken = pages.sign(uint64(next), 0)
	}
	return reply, err
}

// A contextPage builds one reply of GetContext.
type contextPage struct {
	ctx  context.Context
	seen *record.Context
	// size is the page size, 0 for everything. bytes is the size of the reply so far.
	size, bytes int
}

// read returns the messages from index first on, and the index at which the next page begins. The output counts as the
// message after the last.
func (p *contextPage) read(first int) (reply *pb.GetContextResponse, next int, err error) {
	n := p.seen.Response
	reply = &pb.GetContextResponse{SessionId: n.SessionId, ResponseId: n.Id, Complete: p.seen.Complete, Model: p.seen.Model(), Error: p.seen.Failure()}
	if first == 0 {
		if err := p.readSettings(reply); err != nil {
			return nil, 0, err
		}
	}
	for next = first; next <= p.seen.Len(); next++ {
		isOutput := next == p.seen.Len()
		if p.size > 0 && len(reply.Messages) == p.size && !isOutput {
			break
		}
		item, m, err := p.message(next)
		if err != nil {
			return nil, 0, err
		}
		if p.bytes += proto.Size(m) + len(item.NodeID) + 2*entryOverhead; p.size > 0 && p.bytes > maxPageBytes && next > first {
			break
		}
		if p.bytes > graph.MaxContextBytes {
			return nil, 0, &graph.Error{Kind: graph.Exhausted, Field: "page_size", Reason: graph.ReasonReplyTooLarge,
				Message: "the reply would exceed 64 MiB: set page_size and follow next_page_token"}
		}
		if err := callOf(p.ctx).reserveReply(p.bytes); err != nil {
			return nil, 0, err
		}
		if isOutput {
			reply.Output = m
		} else {
			reply.Messages, reply.NodeIds = append(reply.Messages, m), append(reply.NodeIds, item.NodeID)
		}
	}
	return reply, next, nil
}

func (p *contextPage) message(i int) (item record.Item, m *structpb.Struct, err error) {
	if i == p.seen.Len() {
		item, err = p.seen.Output()
	} else {
		item, err = p.seen.Item(i)
	}
	if err == nil {
		err = p.ctx.Err()
	}
	if err == nil {
		m, err = structpb.NewStruct(item.Chat())
	}
	return item, m, err
}

func (p *contextPage) readSettings(reply *pb.GetContextResponse) error {
	tools, parameters, err := p.seen.Settings()
	if err == nil && tools != nil {
		reply.Tools, err = structpb.NewList(tools)
	}
	if err == nil && parameters != nil {
		reply.Parameters, err = structpb.NewStruct(parameters)
	}
	p.bytes = proto.Size(reply)
	return err
}
