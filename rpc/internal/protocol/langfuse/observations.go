package langfuse

// This file reads observations.

import (
	"cmp"
	"iter"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// traceOfObservation returns the id of the trace that has an observation.
func (a *API) traceOfObservation(r *request, id string) (string, error) {
	found, err := a.traces().ListSpans(r.ctx, &pb.ListSpansRequest{SpanId: id, PageSize: 1})
	if err != nil || id == "" || len(found.Spans) == 0 {
		return "", cmp.Or(err, notFound("Observation not found: %.200s", id))
	}
	return found.Spans[0].TraceId, nil
}

// readSpan returns a span with its content.
func (a *API) readSpan(r *request, traceID, spanID string) (*pb.Span, error) {
	t, err := a.traces().GetTrace(r.ctx, &pb.GetTraceRequest{TraceId: traceID, SpanId: spanID, PageSize: 1})
	if err := r.hold(t, err); err != nil {
		return nil, err
	}
	return t.Spans[0], nil
}

// observationOf returns the whole observation of a span that has its content.
func (a *API) observationOf(r *request, s *pb.Span) (object, error) {
	traces, err := a.findTraces(r, &pb.ListTracesRequest{TraceIds: []string{s.TraceId}})
	if err != nil {
		return nil, err
	}
	o := presentObservation(s, presentTrace(traces[s.TraceId], r.project))
	return o, a.addContent(r, o, s)
}

// addContent gives an observation its input and output, which its call or its documents may hold.
func (a *API) addContent(r *request, o object, s *pb.Span) error {
	// Clients expect these members. They are not in presentObservation, where a filter would accept them and match nothing.
	for _, name := range []string{"promptId", "modelId", "inputPrice", "outputPrice", "totalPrice"} {
		o[name] = nil
	}
	if err := a.addPromptID(r, o); err != nil {
		return err
	}
	o["input"] = jsonValue(s.Input)
	o["output"] = jsonValue(s.Output)
	if s.Archived {
		o["archived"] = true
		return nil
	}
	// A call without a stored span has the id of its response, and its texts are in the span.
	if s.ResponseId != "" && s.ResponseId != s.SpanId {
		c, err := graphgrpc.NewCallServiceClient(a.conn).GetContext(r.ctx, &pb.GetContextRequest{ResponseId: s.ResponseId})
		if err == nil {
			o["input"], o["output"] = callContent(s, c)
		}
		return r.hold(c, err)
	}
	if s.Kind != "retriever" || len(s.NodeIds) == 0 {
		return nil
	}
	nodes, err := graphgrpc.NewMemoryGraphServiceClient(a.conn).BatchGetNodes(r.ctx, &pb.BatchGetNodesRequest{NodeIds: s.NodeIds})
	var documents []object
	for _, n := range nodes.GetNodes() {
		if d := n.GetRecording().GetDocument(); d != nil {
			documents = append(documents, object{"id": orNull(d.Id), "source": orNull(d.Source), "text": stored.Texts(n)[0]})
			o["output"] = documents
		}
	}
	return r.hold(nodes, err)
}

func (a *API) getObservation(r *request) (any, error) {
	traceID, err := a.traceOfObservation(r, r.path("id"))
	if err != nil {
		return nil, err
	}
	s, err := a.readSpan(r, traceID, r.path("id"))
	if err != nil {
		return nil, err
	}
	return a.observationOf(r, s)
}

func (a *API) listObservations(r *request) (any, error) {
	f, err := r.filter(presentObservation(&pb.Span{}, nil), "startTime",
		"name userId sessionId type traceId level parentObservationId isRootObservation environment version")
	if err != nil {
		return nil, err
	}
	// The condition on the user stays in the filter, because a trace may name another user than its session.
	req := &pb.ListSpansRequest{
		OrderBy: "time", User: f.only("userId"), TraceId: f.take("traceId"),
		Name: f.take("name"), ObservationType: f.take("type"), Tags: f.takeTags(),
	}
	if req.SessionId, req.SessionKey, err = a.selectSession(r, f.take("sessionId")); err != nil {
		return nil, err
	}
	req.After, req.Before = f.takeRange("startTime")
	if id := f.only("id"); id != "" && req.TraceId == "" {
		req.TraceId, _ = a.traceOfObservation(r, id) // without it, the list is searched
	}
	isV2 := strings.HasPrefix(r.sent.URL.Path, Path+"/v2/")
	l := list[object]{hasCursors: isV2}
	l.read = func(w window) iter.Seq2[batch[object], error] {
		req.PageToken, req.PageSize = w.token, w.limit
		req.Offset, req.WithTotal = w.offset, w.withTotal
		return batches(r, a.traces().ListSpans, req, func(reply *pb.ListSpansResponse) ([]object, error) {
			return a.presentSpans(r, reply.Spans, &pb.ListTracesRequest{User: req.User, SessionId: req.SessionId, SessionKey: req.SessionKey})
		})
	}
	if len(f) > 0 {
		l.accepts = func(o object) (bool, error) { return f.accepts(o), nil }
	}
	l.present = func(o object) (object, error) {
		s, err := a.readSpan(r, o["traceId"].(string), o["id"].(string))
		if err == nil {
			err = a.addContent(r, o, s)
		}
		if isV2 && r.query.Get("parseIoAsJson") != "true" {
			o["input"] = orNull(message.JSONText(o["input"]))
			o["output"] = orNull(message.JSONText(o["output"]))
		}
		return o, err
	}
	return l.reply(r)
}

// presentSpans returns observations without their content. req has the user and the session that selected them.
func (a *API) presentSpans(r *request, spans []*pb.Span, req *pb.ListTracesRequest) ([]object, error) {
	for _, s := range spans {
		req.TraceIds = append(req.TraceIds, s.TraceId)
	}
	traces, err := a.findTraces(r, req)
	return presentEach(spans, func(s *pb.Span) object { return presentObservation(s, presentTrace(traces[s.TraceId], r.project)) }), err
}
