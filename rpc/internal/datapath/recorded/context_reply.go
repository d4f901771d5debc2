package recorded

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// ContextPage returns one reply of GetContext. size is the page size, or 0 for all messages.
func ContextPage(ctx context.Context, st *txn.Snapshot, req *pb.GetContextRequest, size int) (*pb.GetContextResponse, error) {
	seen, err := openContext(st.Graph, req.GetResponseId())
	if err != nil {
		return nil, err
	}
	pages := st.PageTokens(&pb.GetContextRequest{ResponseId: seen.Response.Id})
	first, err := seen.resume(pages, req.GetPageToken())
	if err != nil {
		return nil, err
	}
	if first == 0 || size == 0 { // the first page needs the whole input for its documents
		seen.load(first, seen.Len())
	} else {
		seen.load(first, seen.pageEnd(first+size))
	}
	page := &contextPage{ctx: ctx, view: st.Graph, req: req, seen: seen, size: size}
	reply, next, err := page.read(first)
	if err == nil && next <= seen.Len() {
		reply.NextPageToken = seen.token(pages, next)
	}
	return reply, err
}

// A contextPage builds one reply of GetContext.
type contextPage struct {
	ctx  context.Context
	view graph.View
	req  *pb.GetContextRequest
	seen *Context
	// size is the page size, 0 for everything. bytes is the size of the reply so far.
	size, bytes int
}

// read returns the messages from index first on, and the index at which the next page begins. The output counts as the
// message after the last.
func (p *contextPage) read(first int) (reply *pb.GetContextResponse, next int, err error) {
	n := p.seen.Response
	reply = &pb.GetContextResponse{SessionId: n.SessionId, ResponseId: n.Id, Complete: p.seen.Complete, Model: stored.Model(n)}
	reply.Inferred = p.seen.Inferred
	if message, failed := stored.Failure(n); failed {
		reply.Error = cmp.Or(message, "error")
	}
	if first == 0 {
		if err := cmp.Or(p.readTrace(reply), p.readSettings(reply)); err != nil {
			return nil, 0, err
		}
	}
	for next = first; next <= p.seen.Len(); {
		isOutput := next == p.seen.Len()
		if p.size > 0 && next-first >= p.size && !isOutput {
			break
		}
		item, m, after, err := p.message(next)
		if err != nil {
			return nil, 0, err
		}
		p.bytes += proto.Size(m) + len(item.NodeID) + 2*txn.EntryOverhead
		if p.size > 0 && p.bytes > txn.MaxPageBytes && next > first {
			break
		}
		if p.bytes > graph.MaxContextBytes {
			return nil, 0, &graph.Error{Kind: graph.Exhausted, Field: "page_size", Reason: graph.ReasonReplyTooLarge,
				Message: "the reply would exceed 64 MiB: set page_size and follow next_page_token"}
		}
		if err := txn.CallOf(p.ctx).ReserveReply(p.bytes); err != nil {
			return nil, 0, err
		}
		if isOutput {
			reply.Output = m
			if stored.Call(n).GetOutputDigest() != nil && isEmpty(item) {
				reply.Warnings = append(reply.Warnings, &pb.Warning{Reason: message.EmptyAnswerReason, Message: message.EmptyAnswerMessage})
			}
		} else {
			reply.Complete = reply.Complete && !lacksUpload(p.view, item.Parts)
			reply.Messages = append(reply.Messages, m)
			reply.NodeIds = append(reply.NodeIds, item.NodeID)
		}
		next = after
	}
	return reply, next, nil
}

// message returns the message at an index, and the index of the next.
func (p *contextPage) message(i int) (item Item, m *structpb.Struct, next int, err error) {
	next = i + 1
	if i == p.seen.Len() {
		item, err = p.seen.Output()
	} else {
		item, next, err = p.seen.Joined(i)
	}
	if err := cmp.Or(err, p.ctx.Err()); err != nil {
		return item, nil, 0, err
	}
	m, err = structpb.NewStruct(item.Chat())
	return item, m, next, err
}

// isEmpty reports whether a message was recorded with nothing but reasoning.
func isEmpty(it Item) bool {
	hasParts := slices.ContainsFunc(it.Parts, func(p message.Part) bool { return p.Kind != message.Reasoning })
	return !hasParts && len(it.ToolCalls) == 0 && !it.Deleted && !it.Refused && !it.Changed
}

// readTrace adds the documents of the call, and its span.
func (p *contextPage) readTrace(reply *pb.GetContextResponse) (err error) {
	call := p.seen.Response.GetRecording().GetCall()
	reply.TraceId, reply.SpanId = call.GetTraceId(), call.GetSpanId()
	if reply.SpanId != "" {
		span, err := Trace{p.view, reply.TraceId}.Span(reply.SpanId)
		if err != nil {
			return err
		}
		reply.Warnings = stored.Span(span).GetWarnings()
	}
	if id := p.seen.Response.GetResponse().GetMetadata().GetCustom()[DuplicateMetadata]; id != "" {
		reply.Warnings = append(reply.Warnings, DuplicateWarning(id))
	}
	reply.Documents, err = p.seen.Documents(p.view)
	return err
}

func (p *contextPage) readSettings(reply *pb.GetContextResponse) error {
	tools, parameters, err := p.seen.Settings()
	if err != nil {
		return err
	}
	if tools != nil {
		reply.Tools, err = structpb.NewList(tools)
		if err != nil {
			return err
		}
	}
	if parameters != nil {
		reply.Parameters, err = structpb.NewStruct(parameters)
	}
	if err != nil {
		return err
	}
	err = p.readRequest(reply)
	p.bytes = proto.Size(reply)
	return err
}

// readRequest adds what is needed to send the context again.
func (p *contextPage) readRequest(reply *pb.GetContextResponse) error {
	call := stored.Call(p.seen.Response)
	tools, parameters := p.seen.OrderedSettings()
	reply.ToolsJson = tools.reordered
	reply.ParametersJson = parameters.reordered
	if requested := call.GetRequestedModel(); requested != stored.Model(p.seen.Response) {
		reply.RequestedModel = requested
	}
	reply.Missing = p.seen.missing()
	if !slices.Equal(reply.Missing, []string{message.Signature}) { // every turn of a reasoning model has one
		reply.Warnings = slices.Concat(reply.Warnings, missingWarning(reply.Missing))
	}
	if len(call.GetSent().GetBreakpoints()) > 0 { // it does not shape the answer
		reply.Missing = append(reply.Missing, "cache_control")
	}
	if !p.req.GetChatRequest() {
		return p.seen.Err
	}
	return p.seen.addChatRequest(reply, p.req.GetWithoutSources())
}
