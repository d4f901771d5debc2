package cli

// This file lets the flags of reads take the application's own ids. A value that matches no record stays unchanged.

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// matches returns the records that a text identifies, by any kind of id or key. An invalid text has none.
func (c *Call) matches(ctx context.Context, ref, kind string) (*pb.ResolveResponse, error) {
	if ref == "" {
		return nil, nil
	}
	reply, err := c.Usage().Resolve(ctx, &pb.ResolveRequest{Ref: ref, Kind: kind})
	if status.Code(err) == codes.InvalidArgument {
		return nil, nil
	}
	return reply, err
}

// responseOfCall returns the id of the response with a call_id, or "". A node's own id takes precedence.
func (c *Call) responseOfCall(ctx context.Context, callID string) (string, error) {
	found, err := c.matches(ctx, callID, nodeKind)
	if len(found.GetMatches()) == 0 || found.Matches[0].MatchedBy != matchedByCallID {
		return "", err
	}
	return found.Matches[0].Id, nil
}

// ResolveResponse replaces a call_id with the id of its response.
func (c *Call) ResolveResponse(ctx context.Context, ref *string) error {
	id, err := c.responseOfCall(ctx, *ref)
	*ref = cmp.Or(id, *ref)
	return err
}

// ResolveTrace replaces a call_id with the id of the call's trace, unless a trace has that id too.
func (c *Call) ResolveTrace(ctx context.Context, ref *string) error {
	traces, err := c.matches(ctx, *ref, TraceKind)
	if err != nil || len(traces.GetMatches()) > 0 {
		return err
	}
	response, err := c.responseOfCall(ctx, *ref)
	if response == "" {
		return err
	}
	id, err := c.TraceOfNode(ctx, response)
	*ref = cmp.Or(id, *ref)
	return err
}

// ResolveSpan replaces a call_id with the id of the call's span in a trace, unless a span there has that id too. An empty
// traceID stands for the call's own trace.
func (c *Call) ResolveSpan(ctx context.Context, traceID string, ref *string) error {
	response, err := c.responseOfCall(ctx, *ref)
	if response != "" && traceID == "" {
		traceID, err = c.TraceOfNode(ctx, response)
	}
	if response == "" || traceID == "" {
		return err
	}
	id := *ref
	req := &pb.ListSpansRequest{TraceId: traceID, PageSize: render.PageSize}
	for page, err := range client.Pages(ctx, graphgrpc.NewTraceServiceClient(c.Conn).ListSpans, req) {
		if err != nil {
			return err
		}
		for _, span := range page.Spans {
			if span.SpanId == *ref {
				return nil
			}
			if span.ResponseId == response {
				id = span.SpanId
			}
		}
	}
	*ref = id
	return nil
}

// RecordIDs returns the ids of the sessions with a key, and of the response with a call_id. It only warns of a failure, for
// a command that works without the graph.
func (c *Call) RecordIDs(ctx context.Context, ref string) (ids []string) {
	found, err := c.matches(ctx, ref, "")
	if err != nil {
		c.PrintWarnings([]string{"the id was not looked up as a session_key or a call_id: " + status.Convert(err).Message()})
	}
	for _, m := range found.GetMatches() {
		if m.MatchedBy == matchedByKey || m.MatchedBy == matchedByCallID {
			ids = append(ids, m.Id)
		}
	}
	if len(ids) > 0 && found.Truncated {
		c.PrintWarnings([]string{"only the newest sessions of the key are selected"})
	}
	return ids
}

// nodeOrStub returns a node, or only its session id if it is archived. GetNode refuses such a node, but Provenance has its remnants.
func nodeOrStub(ctx context.Context, c *Call, id string) (*pb.Node, error) {
	n, err := c.Graph.GetNode(ctx, &pb.GetNodeRequest{NodeId: id})
	if ReasonOf(status.Convert(err)) != graph.ReasonSessionArchived {
		return n, err
	}
	walk, err := graphgrpc.NewProvenanceServiceClient(c.Conn).Provenance(ctx, &pb.ProvenanceRequest{NodeId: id, Depth: 1, Limit: 1})
	if len(walk.GetNodes()) == 0 {
		return nil, err
	}
	return &pb.Node{SessionId: walk.Nodes[0].SessionId}, nil
}

// TraceOfNode returns the trace of a node, or "". It searches the steps of the node's session, because a call in a user
// turn stores no trace id.
func (c *Call) TraceOfNode(ctx context.Context, id string) (string, error) {
	n, err := nodeOrStub(ctx, c, id)
	stored := cmp.Or(n.GetRecording().GetCall().GetTraceId(), n.GetRecording().GetTraceId(), n.GetRecording().GetSpan().GetTraceId())
	if stored != "" || n.GetSessionId() == "" {
		return stored, err
	}
	req := &pb.ListSpansRequest{SessionId: n.SessionId, OrderBy: "time", PageSize: render.PageSize}
	for page, err := range client.Pages(ctx, graphgrpc.NewTraceServiceClient(c.Conn).ListSpans, req) {
		if err != nil {
			return "", err
		}
		for _, span := range page.Spans {
			isOwnID := span.TraceId == id || span.SpanId == id || span.ResponseId == id
			if isOwnID || slices.Contains(span.NodeIds, id) {
				return span.TraceId, nil
			}
		}
	}
	return "", nil
}
