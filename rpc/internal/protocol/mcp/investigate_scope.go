package mcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// errOutOfScope is the same for a record that is missing and for another user's.
var errOutOfScope = errors.New("not found in the sessions of this connection, or archived")

// A sessionScope keeps one tool call within the sessions that have the connection's metadata. The server enforces the
// key's role and tenant.
type sessionScope struct {
	client *Client
	// known caches excludes, and err is its first failure.
	known map[string]bool
	err   error
}

// narrow adds the connection's metadata to the filters of a request, and refuses a request that cannot be restricted.
func (s *sessionScope) narrow(ctx context.Context, req proto.Message) error {
	c := s.client
	if len(c.Namespace) > 0 && len(c.Metadata) == 0 {
		return errors.New("this connection is bound to a namespace, which holds no recorded calls: " +
			"connect without it, or also with the metadata of the sessions to read")
	}
	if len(c.Metadata) == 0 || isReadByID(req) {
		return nil
	}
	if list, _ := req.(*pb.ListTracesRequest); list.GetWithGraph() {
		return errors.New("with_graph could show the steps of other sessions in a shared trace: use usage, grouped by agent and tool")
	}
	if _, isWalk := req.(*pb.ProvenanceRequest); isWalk {
		return errors.New("a walk could reach other sessions than those of this connection: use context, or connect without metadata")
	}
	field := fieldOf(req, "metadata", "session_metadata")
	if field == nil {
		return errors.New("this connection is bound to some sessions, but experiments belong to the whole tenant: connect without metadata")
	}
	filter := req.ProtoReflect().Mutable(field).Map()
	for name, value := range c.Metadata {
		key := protoreflect.ValueOfString(name).MapKey()
		if filter.Has(key) && filter.Get(key).String() != value {
			return fmt.Errorf("this connection is bound to another value of the metadata %q", name)
		}
		filter.Set(key, protoreflect.ValueOfString(value))
	}
	return nil
}

func isReadByID(req proto.Message) bool {
	switch req.(type) {
	case *pb.GetTraceRequest, *pb.GetContextRequest:
		return true
	}
	return false
}

// invoke makes a call that narrow has accepted, and removes from its reply what no filter can exclude.
func (s *sessionScope) invoke(ctx context.Context, method string, req, reply proto.Message) error {
	err := s.client.Conn.Invoke(ctx, method, req, reply)
	if len(s.client.Metadata) == 0 {
		return err
	}
	if isReadByID(req) && slices.Contains([]string{"NotFound", "FailedPrecondition"}, status.Code(err).String()) {
		return errOutOfScope
	}
	if err != nil {
		return err
	}
	switch reply := reply.(type) {
	case *pb.GetContextResponse:
		if s.excludes(ctx, reply.SessionId) {
			err = errOutOfScope
		}
	case *pb.SearchResponse: // memories and templates are in no session
		reply.Hits = slices.DeleteFunc(reply.Hits, func(hit *pb.SearchHit) bool {
			return s.excludes(ctx, cmp.Or(hit.Node.GetSession().GetId(), hit.Node.GetSessionId()))
		})
	case *pb.Trace:
		err = s.filterSpans(ctx, reply)
	case *pb.ListTracesResponse:
		err = s.filterSummaries(ctx, reply)
	}
	return cmp.Or(s.err, err)
}

// excludes reports whether a session is outside the scope. The server compares the metadata, because it may be masked.
func (s *sessionScope) excludes(ctx context.Context, sessionID string) bool {
	if sessionID == "" || s.err != nil {
		return true
	}
	if excluded, ok := s.known[sessionID]; ok {
		return excluded
	}
	req := &pb.ListSessionSummariesRequest{SessionId: sessionID, Metadata: s.client.Metadata, Limit: 1}
	list, err := graphgrpc.NewUsageServiceClient(s.client.Conn).ListSessionSummaries(ctx, req)
	s.err = err
	s.known[sessionID] = len(list.GetSessions()) == 0 || list.Sessions[0].Id != sessionID
	return s.known[sessionID]
}

// filterSpans keeps the spans in the scope. It drops the trace's labels and warnings, which may come from other spans.
func (s *sessionScope) filterSpans(ctx context.Context, trace *pb.Trace) error {
	spans := slices.DeleteFunc(trace.Spans, func(span *pb.Span) bool { return s.excludes(ctx, span.SessionId) })
	*trace = pb.Trace{TraceId: trace.TraceId, Spans: spans, NextPageToken: trace.NextPageToken, Incomplete: trace.Incomplete}
	if len(spans) > 0 {
		return nil
	}
	req := &pb.ListTracesRequest{TraceIds: []string{trace.TraceId}, Metadata: s.client.Metadata, WithoutContent: true}
	list, err := graphgrpc.NewTraceServiceClient(s.client.Conn).ListTraces(ctx, req)
	if len(list.GetTraces()) == 0 { // otherwise its spans are on another page
		return cmp.Or(err, errOutOfScope)
	}
	return nil
}

// filterSummaries reduces a trace that also has steps outside the scope to its ids, because a summary covers all steps.
func (s *sessionScope) filterSummaries(ctx context.Context, list *pb.ListTracesResponse) error {
	for i, t := range list.Traces {
		steps, err := graphgrpc.NewTraceServiceClient(s.client.Conn).GetTrace(ctx, &pb.GetTraceRequest{TraceId: t.TraceId, WithoutContent: true})
		if err != nil {
			return err
		}
		calls, err := graphgrpc.NewUsageServiceClient(s.client.Conn).Usage(ctx, &pb.UsageRequest{TraceId: t.TraceId, GroupBy: []string{"session"}})
		if err != nil {
			return err
		}
		sharesSpans := slices.ContainsFunc(steps.Spans, func(span *pb.Span) bool { return s.excludes(ctx, span.SessionId) })
		sharesCalls := slices.ContainsFunc(calls.Rows, func(row *pb.UsageRow) bool { return s.excludes(ctx, row.Group["session"]) })
		if sharesSpans || sharesCalls || steps.NextPageToken != "" {
			list.Traces[i] = &pb.TraceSummary{TraceId: t.TraceId, SessionId: t.SessionId, SessionKey: t.SessionKey}
			list.Warnings = append(list.Warnings, "trace "+t.TraceId+" has steps outside this connection's sessions; the tool trace returns the others")
		}
	}
	return nil
}
