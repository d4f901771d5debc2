package langfuse

import (
	"cmp"
	"context"
	"iter"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/langfuse/legacy"
)

// scoresPerCall is the most that ScoreService takes or lists at once.
const scoresPerCall = 1000

func (a *API) scoreRoutes() []route {
	return []route{
		{"POST /scores", a.createScores}, {"DELETE /scores/{id...}", a.deleteScore},
		{"GET /scores", a.listScores}, {"GET /v2/scores", a.listScores}, {"GET /v3/scores", a.listScores},
		{"GET /scores/{id...}", a.getScore}, {"GET /v2/scores/{id...}", a.getScore},
		{"POST /score-configs", a.createConfig}, {"GET /score-configs", a.listConfigs},
		{"GET /score-configs/{id}", a.getConfig}, {"PATCH /score-configs/{id}", a.updateConfig},
	}
}

func (a *API) scores() graphgrpc.ScoreServiceClient { return graphgrpc.NewScoreServiceClient(a.conn) }

// createScores stores one score, or a list.
func (a *API) createScores(r *request) (any, error) {
	defer r.scheduleBatch()()
	var body any
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	list, isList := body.([]any)
	if !isList {
		list = []any{body}
	}
	if len(list) > maxEvents {
		return nil, graph.Invalidf("body", "has %d scores, at most %d", len(list), maxEvents)
	}
	var events []*event
	for _, item := range list {
		o, _ := item.(object)
		events = append(events, &event{Event: legacy.Event{Body: o}})
	}
	if err := a.putScores(r, events); err != nil {
		return nil, err
	}
	if !isList {
		return withWarnings(object{"id": events[0].id}, events...), events[0].err
	}
	var failures []object
	for _, e := range events {
		if e.err != nil {
			failures = append(failures, object{"message": e.err.Error()})
		}
	}
	if failures == nil {
		return withStatus{http.StatusAccepted, withWarnings(object{"message": "Accepted"}, events...)}, nil
	}
	outcome := object{"accepted": len(events) - len(failures), "rejected": len(failures), "errors": failures}
	return withStatus{http.StatusMultiStatus, withWarnings(outcome, events...)}, nil
}

// putScores stores the scores of events, and sets the error of each that is refused. An event without an id gets its score's.
func (a *API) putScores(r *request, events []*event) error {
	slices.SortStableFunc(events, func(a, b *event) int { return a.Timestamp.Compare(b.Timestamp) })
	for some := range slices.Chunk(events, scoresPerCall) {
		req, sent := &pb.BatchScoresRequest{}, []*event{}
		for _, e := range some {
			s, err := a.scoreOf(r, e)
			if gateway.IsUnavailable(err) { // SDKs repeat a failed batch, but not a failed event
				return err
			}
			if err == nil && s != nil {
				req.Scores = append(req.Scores, s)
				sent = append(sent, e)
			}
			e.err = err
		}
		if len(sent) == 0 {
			continue
		}
		reply, err := a.scores().Batch(r.ctx, req)
		if err != nil {
			return err
		}
		for i, result := range reply.Results {
			sent[i].id = cmp.Or(sent[i].id, result.Id)
			if result.Error != "" {
				sent[i].err = &graph.Error{Kind: graph.Invalid, Message: result.Error}
			}
			if id := result.AwaitsRestoreOf; id != "" {
				sent[i].warnings = append(sent[i].warnings, "the score counts only after `memory-graph archive restore "+id+"`")
			}
		}
	}
	return nil
}

// scoreOf returns the score of an event, or nil if that of a later event is stored: a retry must not undo a changed vote.
func (a *API) scoreOf(r *request, e *event) (s *pb.Score, err error) {
	s, err = legacy.Score(e.Event)
	if err != nil {
		return nil, err
	}
	if err := a.applyConfig(r, s); err != nil {
		return nil, err
	}
	if s.TraceId == "" && s.SpanId != "" {
		if s.TraceId, err = a.traceOfObservation(r, s.SpanId); err != nil {
			return nil, err
		}
	}
	for _, member := range []string{"sessionId", "datasetRunId"} {
		if s.TraceId != "" && e.text(member) != "" {
			e.warnings = append(e.warnings, member+" was ignored: a score has one target, and this one names a trace")
		}
	}
	if e.Timestamp.IsZero() || s.Id == "" {
		return s, nil
	}
	switch known, err := a.scores().Get(r.ctx, &pb.ScoreRequest{Id: s.Id}); {
	case isNotFound(err):
	case err != nil || known.Timestamp.AsTime().After(e.Timestamp):
		return nil, err
	}
	return s, nil
}

// presentScore returns a score as version 3 of the API has it if typed is true. Before that, every value is a number,
// and a text score has none.
func presentScore(s *pb.Score, project string, typed bool) object {
	source := strings.ToUpper(s.Source)
	if source != "EVAL" && source != "ANNOTATION" {
		source = "API"
	}
	o := object{
		"id": s.Id, "projectId": project, "name": s.Name, "value": s.Value.AsInterface(), "dataType": strings.ToUpper(s.DataType),
		"source": source, "comment": orNull(s.Comment), "metadata": s.Metadata.AsInterface(), "authorUserId": nil, "stringValue": nil,
		"environment": cmp.Or(s.Environment, defaultEnvironment), "configId": orNull(s.ConfigId), "queueId": orNull(s.QueueId),
		"timestamp": timeOf(s.Timestamp), "createdAt": timeOf(s.CreatedAt), "updatedAt": timeOf(s.UpdatedAt),
		"traceId": orNull(s.TraceId), "observationId": orNull(s.SpanId), "sessionId": nil, "trace": object{},
		"datasetRunId": orNull(s.RunId), "experimentId": orNull(s.RunId),
	}
	switch {
	case s.SpanId != "":
		o["subject"] = object{"kind": "observation", "id": s.SpanId, "traceId": s.TraceId}
	case s.TraceId != "":
		o["subject"] = object{"kind": "trace", "id": s.TraceId}
	case s.RunId != "":
		o["subject"] = object{"kind": "experiment", "id": s.RunId}
	default:
		o["sessionId"] = cmp.Or(sessionID(s.SessionKey, s.SessionId), s.SessionId)
		o["subject"] = object{"kind": "session", "id": o["sessionId"]}
	}
	switch text, isText := o["value"].(string); {
	case typed:
	case o["dataType"] == "TEXT":
		o["value"], o["stringValue"] = nil, text
	case isText:
		o["value"], o["stringValue"] = 0, text
	case o["value"] == true:
		o["value"], o["stringValue"] = 1, "True"
	case o["value"] == false:
		o["value"], o["stringValue"] = 0, "False"
	}
	return o
}

// A scoreView is how a list reads and presents scores.
type scoreView struct {
	// typed is as in presentScore.
	typed bool
	// id, if not empty, is that of the only score to read.
	id string
	// traces, if not nil, selects the traces that the scores describe in their member `trace`.
	traces *pb.ListTracesRequest
}

func (a *API) scoreList(r *request, req *pb.ListScoresRequest, view scoreView) list[object] {
	call := a.scores().List
	if view.id != "" {
		call = func(ctx context.Context, _ *pb.ListScoresRequest, _ ...grpc.CallOption) (*pb.ListScoresResponse, error) {
			s, err := a.scores().Get(ctx, &pb.ScoreRequest{Id: view.id})
			if isNotFound(err) {
				return &pb.ListScoresResponse{}, nil
			}
			return &pb.ListScoresResponse{Scores: []*pb.Score{s}}, err
		}
	}
	return list[object]{present: r.keep, hasCursors: view.typed, read: func(w window) iter.Seq2[batch[object], error] {
		req.PageToken, req.Limit = w.token, w.limit
		return batches(r, call, req, func(reply *pb.ListScoresResponse) ([]object, error) {
			for _, s := range reply.Scores {
				if req.SessionKey != "" && view.id == "" { // show the selected key, which may be stored masked
					s.SessionKey = req.SessionKey
					s.SessionId = ""
				}
			}
			return a.presentScores(r, reply.Scores, view)
		})
	}}
}

func (a *API) presentScores(r *request, scores []*pb.Score, view scoreView) ([]object, error) {
	var err error
	presented := presentEach(scores, func(s *pb.Score) object {
		s.TraceId = s.GetListedTraceId()
		o := presentScore(s, r.project, view.typed)
		if err == nil {
			err = a.addCategoryValue(r, o)
		}
		return o
	})
	if err != nil || view.traces == nil {
		return presented, err
	}
	return presented, a.addTraces(r, &pb.ListTracesRequest{User: view.traces.User, Tags: view.traces.Tags}, presented...)
}

// addTraces sets the member `trace` of the scores whose trace a request selects.
func (a *API) addTraces(r *request, req *pb.ListTracesRequest, scores ...object) error {
	for _, o := range scores {
		if id, ok := o["traceId"].(string); ok {
			req.TraceIds = append(req.TraceIds, id)
		}
	}
	traces, err := a.findTraces(r, req)
	for _, o := range scores {
		id, _ := o["traceId"].(string)
		if summary := traces[id]; summary != nil && (req.User == "" || req.User == summary.User) {
			t := presentTrace(summary, r.project)
			o["trace"] = object{"userId": t["userId"], "sessionId": t["sessionId"], "tags": t["tags"], "environment": t["environment"]}
		}
	}
	return err
}

// scoreFilter returns the conditions of a list. In version 3 (typed), each parameter is a list with commas.
func scoreFilter(r *request, typed bool) (filter, error) {
	const columns = "id name source dataType environment configId queueId authorUserId traceId observationId sessionId datasetRunId experimentId"
	q := r.query
	q.Set("id", cmp.Or(q.Get("id"), q.Get("scoreIds")))
	q.Set("source", strings.ToUpper(q.Get("source")))
	q.Set("dataType", strings.ToUpper(q.Get("dataType")))
	for name := range strings.FieldsSeq(columns + " value") {
		if typed || name == "id" {
			q[name] = strings.Split(strings.Join(q[name], ","), ",")
		}
	}
	f, err := r.filter(presentScore(&pb.Score{}, "", typed), "timestamp", columns)
	for name, operator := range map[string]string{"value": cmp.Or(q.Get("operator"), "="), "valueMin": ">=", "valueMax": "<="} {
		if operators[operator] == nil || len(q[name]) > maxValues {
			return nil, graph.Invalidf(name, "needs an operator such as >=, and at most %d values", maxValues)
		}
		if q.Get(name) != "" {
			f = append(f, condition{Column: "value", Operator: operator, Value: q[name]})
		}
	}
	return f, err
}

func (a *API) listScores(r *request) (any, error) {
	typed := strings.HasPrefix(r.sent.URL.Path, Path+"/v3/")
	f, err := scoreFilter(r, typed)
	if err != nil {
		return nil, err
	}
	req := &pb.ListScoresRequest{
		Name: f.only("name"), TraceId: f.only("traceId"),
		RunId: cmp.Or(f.only("datasetRunId"), f.only("experimentId")),
	}
	if req.SessionId, req.SessionKey, err = a.selectSession(r, f.only("sessionId")); err != nil {
		return nil, err
	}
	view := scoreView{typed: typed, id: f.only("id")}
	if view.id == "" {
		req.After, req.Before = f.takeRange("timestamp")
	}
	showsTrace := !typed && r.allows("fields", "trace")
	needsTrace := r.query.Has("userId") || r.query.Has("traceTags")
	filtersOnTrace := showsTrace && slices.Contains(f.columns(), "trace")
	if needsTrace || filtersOnTrace {
		view.traces = &pb.ListTracesRequest{User: r.query.Get("userId"), Tags: r.query["traceTags"]}
	}
	l := a.scoreList(r, req, view)
	onlyOfTraces := r.sent.URL.Path == Path+"/scores" // the first version has no other scores
	rest := slices.Clone(f)
	rest.take("name")
	if len(rest) == 0 && !needsTrace {
		l.count = &paging.Count{OnlyOfTraces: onlyOfTraces}
	}
	if onlyOfTraces {
		f = append(f, condition{Column: "traceId", Operator: "is not null"})
	}
	l.accepts = func(s object) (bool, error) {
		return f.accepts(s) && (!needsTrace || len(s["trace"].(object)) > 0), nil
	}
	l.present = func(s object) (object, error) {
		if !showsTrace {
			s["trace"] = object{}
		} else if view.traces == nil {
			if err := a.addTraces(r, &pb.ListTracesRequest{}, s); err != nil {
				return nil, err
			}
		}
		return r.keep(s)
	}
	return l.reply(r)
}

func (a *API) getScore(r *request) (any, error) {
	s, err := a.scores().Get(r.ctx, &pb.ScoreRequest{Id: r.path("id")})
	if err != nil {
		return nil, err
	}
	s.TraceId = s.ListedTraceId
	o := presentScore(s, r.project, false)
	return o, a.addCategoryValue(r, o)
}

func (a *API) deleteScore(r *request) (any, error) {
	_, err := a.scores().Delete(r.ctx, &pb.ScoreRequest{Id: r.path("id")})
	return withStatus{http.StatusAccepted, object{"message": "Deleted"}}, err
}
