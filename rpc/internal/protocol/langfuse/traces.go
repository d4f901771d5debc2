package langfuse

// This file reads traces.

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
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

// traceList returns the traces that a request selects. They show its session key, which may be stored masked.
func (a *API) traceList(r *request, req *pb.ListTracesRequest) (l list[*pb.TraceSummary]) {
	req.WithoutContent = true
	l.read = func(w window) iter.Seq2[batch[*pb.TraceSummary], error] {
		req.PageToken, req.Limit = w.token, w.limit
		req.Offset, req.WithTotal = w.offset, w.withTotal
		return batches(r, a.traces().ListTraces, req, func(reply *pb.ListTracesResponse) ([]*pb.TraceSummary, error) {
			for _, t := range reply.Traces {
				t.SessionKey = cmp.Or(req.SessionKey, t.SessionKey)
			}
			return reply.Traces, nil
		})
	}
	l.present = func(t *pb.TraceSummary) (object, error) { return a.readTrace(r, t, false) }
	return l
}

// findTraces returns, by id, those of a request's trace ids that it selects.
func (a *API) findTraces(r *request, req *pb.ListTracesRequest) (map[string]*pb.TraceSummary, error) {
	if len(req.TraceIds) == 0 {
		return nil, nil
	}
	found := map[string]*pb.TraceSummary{}
	for b, err := range a.traceList(r, req).read(window{limit: maxLimit}) {
		if err != nil {
			return nil, err
		}
		for _, t := range b.items {
			found[t.TraceId] = t
		}
	}
	return found, nil
}

// spanColumns are the members of a trace that its summary lacks.
var spanColumns = []string{"metadata", "version", "latency", "totalCost"}

// addSpanColumns reads the spans of a trace for its spanColumns, and passes each to visit.
func (a *API) addSpanColumns(r *request, t object, summary *pb.TraceSummary, visit func(*pb.Span) error) error {
	metadata, stated := object{}, object{}
	var cost, latency float64
	var start *timestamppb.Timestamp
	for page, err := range paging.Pages(r.ctx, a.traces().GetTrace, &pb.GetTraceRequest{TraceId: summary.TraceId, PageSize: maxLimit}) {
		if err != nil {
			return err
		}
		for _, s := range page.Spans {
			if s.SpanId == summary.RootSpanId {
				metadata = spanObject(s, legacy.Observation+"metadata")
				t["version"] = orNull(spanText(s, "langfuse.version"))
			}
			if !isTrace(s) {
				start = cmp.Or(start, s.StartTime)
			}
			seconds, _ := secondsBetween(start, s.EndTime).(float64)
			latency = max(latency, seconds)
			cost += costsOf(s)["total"]
			maps.Copy(stated, spanObject(s, legacy.Trace+"metadata"))
			if err := visit(s); err != nil {
				return err
			}
		}
	}
	// The summary leaves out the pauses between calls, but also fractions of a millisecond.
	listed := float64(summary.DurationMs) / 1000
	hasPauses := summary.RootSpanId == "" && latency-listed > 0.001
	if summary.DurationUnknown || hasPauses {
		latency = listed
	}
	maps.Copy(metadata, stated)
	maps.Copy(t, object{"metadata": metadata, "latency": latency, "totalCost": cost})
	return nil
}

// readTrace returns a trace with its observations and scores if whole is true, and else with their ids.
func (a *API) readTrace(r *request, summary *pb.TraceSummary, whole bool) (object, error) {
	t := presentTrace(summary, r.project)
	texts := object{"input": nil, "output": nil}
	observations := []any{}
	err := a.addSpanColumns(r, t, summary, func(s *pb.Span) error {
		var shown any = s.SpanId
		// Without a root, the answering call has the question and the answer of the turn.
		if isMain := s.SpanId == cmp.Or(summary.RootSpanId, summary.ResponseId); isMain || whole {
			o := presentObservation(s, t)
			if err := r.hold(s, a.addContent(r, o, s)); err != nil {
				return err
			}
			if isMain {
				texts = object{"input": o["input"], "output": o["output"]}
			}
			if whole {
				shown = o
			}
		}
		for name := range texts {
			if text := spanText(s, legacy.Trace+name); text != "" {
				t[name] = jsonValue(text)
			}
		}
		if !isTrace(s) {
			observations = append(observations, shown)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for name, text := range texts {
		if t[name] == nil {
			t[name] = text
		}
	}
	scores, err := a.scoreList(r, &pb.ListScoresRequest{TraceId: summary.TraceId}, scoreView{}).all()
	if err != nil {
		return nil, err
	}
	t["observations"] = observations
	if whole {
		t["scores"] = scores
		return t, nil
	}
	t["scores"] = idsOf(scores)
	return r.keep(t)
}

func idsOf(items []object) []string {
	ids := []string{}
	for _, item := range items {
		ids = append(ids, item["id"].(string))
	}
	return ids
}

func (a *API) getTrace(r *request) (any, error) {
	found, err := a.findTraces(r, &pb.ListTracesRequest{TraceIds: []string{r.path("id")}})
	for _, t := range found {
		return a.readTrace(r, t, true)
	}
	return nil, cmp.Or(err, notFound("Trace not found: %.200s", r.path("id")))
}

// traceColumns returns a trace with at least some of its members. It reads the spans only if it must.
func (a *API) traceColumns(r *request, summary *pb.TraceSummary, columns ...string) (object, error) {
	t := filterableTrace(summary, r.project)
	if !anyOf(columns, spanColumns) && !anyOf(columns, levelColumns) {
		return t, nil
	}
	counts := map[string]int{}
	err := a.addSpanColumns(r, t, summary, func(s *pb.Span) error {
		if !isTrace(s) {
			counts[levelOf(s)]++
		}
		return nil
	})
	addLevelColumns(t, counts)
	return t, err
}

// levelColumns summarize the levels of a trace's observations.
var levelColumns = []string{"level", "debugCount", "defaultCount", "warningCount", "errorCount"}

func addLevelColumns(t object, counts map[string]int) {
	t["level"] = "DEFAULT"
	for _, level := range []string{"DEBUG", "DEFAULT", "WARNING", "ERROR"} {
		t[strings.ToLower(level)+"Count"] = counts[level]
		if counts[level] > 0 {
			t["level"] = level
		}
	}
}

// filterableTrace returns a trace with the columns that only filters have. The key of a score column is a score's name.
func filterableTrace(summary *pb.TraceSummary, project string) object {
	means, labels := object{}, object{}
	var all scoring.Ratings
	for name, s := range summary.GetUsage().GetScores() {
		labels[name] = slices.Collect(maps.Keys(s.Labels))
		if s.Mean != nil {
			means[name] = *s.Mean
			all = append(all, scoring.Rating{Number: *s.Mean})
		}
	}
	if len(all) > 0 {
		means[""] = all.Mean() // for a condition without a key
	}
	t := presentTrace(summary, project)
	maps.Copy(t, object{"scores_avg": means, "scores": means, "score_categories": labels})
	addLevelColumns(t, nil)
	return t
}

func (a *API) listTraces(r *request) (any, error) {
	f, err := r.filter(filterableTrace(nil, ""), "timestamp", "name userId sessionId version release environment")
	if err != nil {
		return nil, err
	}
	f = append(f, condition{Column: "tags", Operator: "all of", Value: r.query["tags"]})
	column, direction, _ := strings.Cut(cmp.Or(r.query.Get("orderBy"), "timestamp"), ".")
	// The condition on the user stays in the filter, because a trace may name another user than its session.
	req := &pb.ListTracesRequest{
		User: f.only("userId"), Name: f.take("name"), Tags: f.takeTags(),
		OldestFirst: strings.EqualFold(direction, "asc"),
	}
	if req.SessionId, req.SessionKey, err = a.selectSession(r, f.take("sessionId")); err != nil {
		return nil, err
	}
	req.After, req.Before = f.takeRange("timestamp")
	if id := f.take("id"); id != "" {
		req.TraceIds = []string{id}
	}
	if release := f.take("release"); release != "" {
		req.Release = &release
	}
	// The default environment is also that of the traces without one.
	if name := f.only("environment"); name != "" && name != defaultEnvironment {
		req.Environment = new(f.take("environment"))
	}
	l := a.traceList(r, req)
	if len(f) > 0 {
		l.accepts = func(summary *pb.TraceSummary) (bool, error) {
			t, err := a.traceColumns(r, summary, f.columns()...)
			return f.accepts(t), err
		}
	}
	if column != "timestamp" {
		return a.sortTraces(r, l, req, column)
	}
	return l.reply(r)
}

// sortTraces returns a page in the order of a column that has no index. It keeps the id and the sort key of every match.
func (a *API) sortTraces(r *request, l list[*pb.TraceSummary], req *pb.ListTracesRequest, column string) (any, error) {
	p, err := r.page()
	if err != nil {
		return nil, err
	}
	l.present = func(summary *pb.TraceSummary) (object, error) {
		t, err := a.traceColumns(r, summary, column)
		if err != nil {
			return nil, err
		}
		return r.keep(object{"id": summary.TraceId, "key": message.JSONText(t[column])})
	}
	all, err := l.all()
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all, func(a, b object) int {
		return cmp.Or(compare(a["key"].(string), b["key"].(string)), cmp.Compare(a["id"].(string), b["id"].(string)))
	})
	if !req.OldestFirst {
		slices.Reverse(all)
	}
	items := all[min(len(all), p.offset()):min(len(all), p.end())]
	req.TraceIds = idsOf(items)
	summaries, err := a.findTraces(r, req)
	for i := 0; i < len(items) && err == nil; i++ {
		items[i], err = a.readTrace(r, summaries[req.TraceIds[i]], false)
	}
	return p.reply(items, len(all)), err
}
