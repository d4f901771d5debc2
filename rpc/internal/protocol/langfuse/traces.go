package langfuse

// This file reads traces, observations and sessions.

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

func (a *API) traceRoutes() []route {
	return []route{
		{"GET /traces", a.listTraces}, {"GET /traces/{id...}", a.getTrace},
		{"GET /observations", a.listObservations}, {"GET /v2/observations", a.listObservations},
		{"GET /observations/{id...}", a.getObservation},
		{"GET /sessions", a.listSessions}, {"GET /sessions/{id...}", a.getSession},
	}
}

func (a *API) traces() graphgrpc.TraceServiceClient { return graphgrpc.NewTraceServiceClient(a.conn) }

// hold charges the reply of a call to the request, which keeps it.
func (r *request) hold(reply proto.Message, err error) error {
	if err != nil {
		return err
	}
	return r.sent.Reserve(2 * proto.Size(reply))
}

// readSpans returns the spans of a trace with their content, or only one unless its id is empty.
func (a *API) readSpans(r *request, traceID, spanID string) ([]*pb.Span, error) {
	t, err := a.traces().GetTrace(r.ctx, &pb.GetTraceRequest{TraceId: traceID, SpanId: spanID})
	if t.GetNextPageToken() != "" {
		return nil, graph.Invalidf("id", "names a trace that is too large for one reply: read it in pages from /v1/traces")
	}
	return t.GetSpans(), r.hold(t, err)
}

// traceOfObservation returns the id of the trace that has an observation.
func (a *API) traceOfObservation(r *request, id string) (string, error) {
	found, err := a.traces().ListSpans(r.ctx, &pb.ListSpansRequest{SpanId: id, PageSize: 1})
	if err != nil || id == "" || len(found.Spans) == 0 {
		return "", cmp.Or(err, notFound("Observation not found: %.200s", id))
	}
	return found.Spans[0].TraceId, nil
}

// addPrice gives an observation without a stated cost that of the price table.
func (a *API) addPrice(r *request, o object, s *pb.Span) error {
	if s.ResponseId == "" && s.Kind != "embedding" || len(amounts(s, "cost_details")) > 0 {
		return nil
	}
	req := &pb.ListCallsRequest{TraceId: s.TraceId, Kind: "all", Limit: maxLimit}
	for more := r.costs[s.TraceId] == nil; more; more = req.PageToken != "" {
		reply, err := graphgrpc.NewUsageServiceClient(a.conn).ListCalls(r.ctx, req)
		if err != nil {
			return err
		}
		if req.PageToken == "" {
			r.costs[s.TraceId] = map[string]float64{}
		}
		for _, c := range reply.Calls {
			r.costs[s.TraceId][c.SpanId] += c.GetCost()
		}
		req.PageToken = reply.NextPageToken
	}
	if cost := r.costs[s.TraceId][s.SpanId]; cost > 0 {
		o["costDetails"], o["totalCost"], o["calculatedTotalCost"] = object{"total": cost}, cost, cost
	}
	return nil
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
	o["input"], o["output"] = jsonValue(s.Input), jsonValue(s.Output)
	isRetrieval := s.Kind == "retriever" && len(s.NodeIds) > 0
	ids := s.NodeIds
	if s.ResponseId != "" {
		c, err := graphgrpc.NewCallServiceClient(a.conn).GetContext(r.ctx, &pb.GetContextRequest{ResponseId: s.ResponseId})
		if err := r.hold(c, err); err != nil {
			return err
		}
		o["input"], o["output"] = callContent(s, c)
		o["model"], ids = orNull(c.Model), []string{s.ResponseId}
	}
	if !isRetrieval && (s.ResponseId == "" || o["totalTokens"] != int64(0)) {
		return nil
	}
	nodes, err := graphgrpc.NewMemoryGraphServiceClient(a.conn).BatchGetNodes(r.ctx, &pb.BatchGetNodesRequest{NodeIds: ids})
	var documents []object
	for _, n := range nodes.GetNodes() {
		if u := n.GetResponse().GetTokenUsage(); u.GetTotalTokens() > 0 { // the span has them in another convention
			setUsage(o, map[string]int64{"input": u.PromptTokens, "output": u.CompletionTokens, "total": u.TotalTokens}, "TOKENS")
		} else if d := n.GetRecording().GetDocument(); d != nil {
			documents = append(documents, object{"id": orNull(d.Id), "source": orNull(d.Source), "text": stored.Texts(n)[0]})
			o["output"] = documents
		}
	}
	return r.hold(nodes, err)
}

// readTrace returns a trace with its observations and scores if whole is true, and else with their ids.
func (a *API) readTrace(r *request, id string, whole bool) (object, error) {
	spans, err := a.readSpans(r, id, "")
	if err != nil {
		return nil, err
	}
	t, root, observations := presentTrace(spans, r.project), rootOf(spans), []object{}
	cost := 0.0
	for _, s := range spans {
		o := presentObservation(s, t)
		err := a.addPrice(r, o, s)
		if err == nil && (whole || s == root) {
			err = a.addContent(r, o, s)
		}
		if err != nil {
			return nil, err
		}
		cost += o["totalCost"].(float64)
		if s == root {
			t["input"], t["output"] = o["input"], o["output"]
		}
		if !isTrace(s) {
			observations = append(observations, o)
		}
	}
	for _, name := range []string{"input", "output"} {
		if text := traceText(spans, legacy.Trace+name); text != "" {
			t[name] = jsonValue(text)
		}
	}
	scores, err := a.scoresOfTrace(r, root.TraceId)
	t["observations"], t["scores"], t["totalCost"] = observations, scores, cost
	if !whole {
		t["observations"], t["scores"] = idsOf(observations), idsOf(scores)
	}
	return t, err
}

func idsOf(items []object) []any {
	ids := []any{}
	for _, item := range items {
		ids = append(ids, item["id"])
	}
	return ids
}

func (a *API) getTrace(r *request) (any, error) { return a.readTrace(r, r.path("id"), true) }

func (a *API) getObservation(r *request) (any, error) {
	traceID, err := a.traceOfObservation(r, r.path("id"))
	if err != nil {
		return nil, err
	}
	spans, err := a.readSpans(r, traceID, r.path("id"))
	if err != nil {
		return nil, err
	}
	o := presentObservation(spans[0], presentTrace(spans, r.project))
	return o, cmp.Or(a.addContent(r, o, spans[0]), a.addPrice(r, o, spans[0]))
}

// findSessions returns the newest sessions that a request selects.
func (a *API) findSessions(r *request, req *pb.ListSessionSummariesRequest) (l listing[*pb.SessionSummary], err error) {
	req.Limit = maxLimit
	for {
		reply, err := graphgrpc.NewUsageServiceClient(a.conn).ListSessionSummaries(r.ctx, req)
		if err := r.hold(reply, err); err != nil {
			return l, err
		}
		l.items, l.cut, req.PageToken = append(l.items, reply.Sessions...), reply.NextPageToken != "", reply.NextPageToken
		if !l.cut || len(l.items) >= maxListed {
			return l, nil
		}
	}
}

// findSpans returns the newest spans of the session or the user that a filter names, or else of the tenant.
func (a *API) findSpans(r *request, f filter) (l listing[*pb.Span], err error) {
	sessions := listing[*pb.SessionSummary]{items: []*pb.SessionSummary{{}}}
	if key := f.only("sessionId"); key != "" {
		sessions, err = a.findSessions(r, &pb.ListSessionSummariesRequest{SessionKey: key})
	} else if user := f.only("userId"); user != "" {
		sessions, err = a.findSessions(r, &pb.ListSessionSummariesRequest{Metadata: map[string]string{"user_id": user}})
	}
	l.cut = sessions.cut
	for _, session := range sessions.items {
		req := &pb.ListSpansRequest{SessionId: session.Id, PageSize: maxLimit}
		for more := true; more && err == nil; more = req.PageToken != "" {
			if len(l.items) >= maxListed {
				l.cut = session.Id != "" || !f.startsAfter(startOf(l.items[len(l.items)-1]))
				return l, nil
			}
			reply, failure := a.traces().ListSpans(r.ctx, req)
			l.items, req.PageToken, err = append(l.items, reply.GetSpans()...), reply.GetNextPageToken(), r.hold(reply, failure)
		}
	}
	return l, err
}

// eachTrace visits the traces that a filter may accept, or only one unless its id is empty.
func (a *API) eachTrace(r *request, f filter, id string, visit func(trace object, spans []*pb.Span)) (cut bool, err error) {
	var l listing[*pb.Span]
	if id == "" {
		l, err = a.findSpans(r, f)
	} else if l.items, err = a.readSpans(r, id, ""); isNotFound(err) {
		return false, nil
	}
	byTrace := map[string][]*pb.Span{}
	for _, s := range l.items {
		byTrace[s.TraceId] = append(byTrace[s.TraceId], s)
	}
	for _, spans := range byTrace {
		slices.SortStableFunc(spans, func(a, b *pb.Span) int { return startOf(a).AsTime().Compare(startOf(b).AsTime()) })
		t := presentTrace(spans, r.project)
		// The session was found by the value as it was sent, and its spans lack one that plugins masked.
		if key := f.only("sessionId"); id == "" && key != "" {
			t["sessionId"] = key
		} else if id == "" && t["userId"] == nil {
			t["userId"] = orNull(f.only("userId"))
		}
		visit(t, spans)
	}
	return l.cut, err
}

// sortBy sorts items by an order such as "name.asc".
func sortBy(items []object, order string) {
	column, direction, _ := strings.Cut(order, ".")
	slices.SortFunc(items, func(a, b object) int {
		return cmp.Or(compare(message.JSONText(a[column]), message.JSONText(b[column])), cmp.Compare(a["id"].(string), b["id"].(string)))
	})
	if !strings.EqualFold(direction, "asc") {
		slices.Reverse(items)
	}
}

func (a *API) findTraces(r *request, f filter, order string) (l listing[object], err error) {
	l.cut, err = a.eachTrace(r, f, f.only("id"), func(t object, _ []*pb.Span) {
		if f.accepts(t) {
			l.items = append(l.items, t)
		}
	})
	sortBy(l.items, order)
	return l, err
}

func (a *API) listTraces(r *request) (any, error) {
	f, err := r.filter(presentTrace([]*pb.Span{{}}, ""), "timestamp", "name userId sessionId version release environment")
	if err != nil {
		return nil, err
	}
	f = append(f, condition{Column: "tags", Operator: "all of", Value: r.query["tags"]})
	l, err := a.findTraces(r, f, cmp.Or(r.query.Get("orderBy"), "timestamp.desc"))
	if err != nil {
		return nil, err
	}
	return l.reply(r, func(t object) (object, error) { return a.readTrace(r, t["id"].(string), false) })
}

func (a *API) listObservations(r *request) (any, error) {
	f, err := r.filter(presentObservation(&pb.Span{}, nil), "startTime",
		"name userId sessionId type traceId level parentObservationId isRootObservation environment version")
	if err != nil {
		return nil, err
	}
	traceID := f.only("traceId")
	if id := f.only("id"); id != "" && traceID == "" {
		traceID, _ = a.traceOfObservation(r, id) // without it, the list is searched
	}
	var l listing[object]
	l.cut, err = a.eachTrace(r, f, traceID, func(t object, spans []*pb.Span) {
		for _, s := range spans {
			if o := presentObservation(s, t); !isTrace(s) && f.accepts(o) {
				l.items = append(l.items, o)
			}
		}
	})
	if err != nil {
		return nil, err
	}
	sortBy(l.items, "startTime.desc")
	asText := strings.HasPrefix(r.sent.URL.Path, Path+"/v2/") && r.query.Get("parseIoAsJson") != "true"
	return l.reply(r, func(o object) (object, error) {
		spans, err := a.readSpans(r, o["traceId"].(string), o["id"].(string))
		if err == nil {
			err = cmp.Or(a.addContent(r, o, spans[0]), a.addPrice(r, o, spans[0]))
		}
		if asText {
			o["input"], o["output"] = orNull(message.JSONText(o["input"])), orNull(message.JSONText(o["output"]))
		}
		return o, err
	})
}

func presentSession(s *pb.SessionSummary, project string) object {
	return object{
		"id": s.Metadata[stored.SessionKeyMetadata], "createdAt": timeOf(s.StartedAt), "projectId": project,
		"environment": cmp.Or(cmp.Or(s.Environments...), defaultEnvironment),
	}
}

// listSessions lists each session key once.
func (a *API) listSessions(r *request) (any, error) {
	f, err := r.filter(presentSession(&pb.SessionSummary{}, ""), "createdAt", "environment")
	if err != nil {
		return nil, err
	}
	after, _ := r.time("fromTimestamp") // the filter has checked both
	before, _ := r.time("toTimestamp")
	found, err := a.findSessions(r, &pb.ListSessionSummariesRequest{After: after, Before: before})
	if err != nil {
		return nil, err
	}
	l, seen := listing[object]{cut: found.cut}, map[any]bool{"": true}
	for _, s := range found.items {
		if o := presentSession(s, r.project); !seen[o["id"]] && f.accepts(o) {
			l.items, seen[o["id"]] = append(l.items, o), true
		}
	}
	return l.reply(r, asItIs)
}

func (a *API) getSession(r *request) (any, error) {
	key := r.path("id")
	found, err := a.findSessions(r, &pb.ListSessionSummariesRequest{SessionKey: key})
	if err != nil || key == "" || len(found.items) == 0 {
		return nil, cmp.Or(err, notFound("Session not found: %.200s", key))
	}
	l, err := a.findTraces(r, filter{{Column: "sessionId", Operator: "any of", Value: key}}, "timestamp.asc")
	if l.cut {
		err = graph.Invalidf("id", "names a session of more than %d spans: read it in pages from /v1/spans", maxListed)
	}
	for i := 0; i < len(l.items) && err == nil; i++ {
		l.items[i], err = a.readTrace(r, l.items[i]["id"].(string), false)
	}
	session := presentSession(found.items[len(found.items)-1], r.project)
	session["traces"] = append([]object{}, l.items...)
	return session, err
}
