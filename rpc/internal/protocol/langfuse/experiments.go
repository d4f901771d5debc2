package langfuse

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// Older SDKs call a run a dataset run, and newer ones an experiment.
func (a *API) experimentRoutes() []route {
	return []route{
		{"POST /dataset-run-items", a.putRunItem}, {"GET /dataset-run-items", a.listRunItems},
		{"GET /datasets/{name...}/runs/{run...}", a.getRun}, {"DELETE /datasets/{name...}/runs/{run...}", a.deleteRun},
		{"GET /datasets/{name...}/runs", a.listRuns},
		{"GET /experiments", a.listExperiments}, {"GET /experiment-items", a.listExperimentItems},
	}
}

func presentRun(run *pb.DatasetRun) object {
	return object{
		"id": run.Id, "name": run.Name, "description": run.Description, "metadata": run.Metadata, "datasetId": run.DatasetId,
		"datasetName": run.Dataset, "createdAt": timeOf(run.CreatedAt), "updatedAt": timeOf(run.UpdatedAt),
	}
}

func presentRunItems(reply *pb.DatasetRunResponse) []object {
	return presentEach(reply.GetItems(), func(result *pb.DatasetRunItem) object {
		return object{
			"id": result.Id, "datasetRunId": reply.Run.Id, "datasetRunName": reply.Run.Name, "datasetItemId": result.ItemId,
			"traceId": result.TraceId, "observationId": orNull(result.SpanId),
			"createdAt": timeOf(result.CreatedAt), "updatedAt": timeOf(result.CreatedAt),
		}
	})
}

func (a *API) putRunItem(r *request) (any, error) {
	var body struct {
		RunName, DatasetItemID, TraceID, ObservationID string
		RunDescription                                 *string
		Metadata                                       *structpb.Value
		DatasetVersion                                 *time.Time
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if body.TraceID+body.ObservationID == "" {
		return nil, graph.Invalidf("traceId", "or observationId is required")
	}
	item, err := a.datasets().GetItem(r.ctx, &pb.DatasetItemRequest{Id: body.DatasetItemID, AsJson: true})
	if err == nil && body.TraceID == "" {
		body.TraceID, err = a.traceOfObservation(r, body.ObservationID)
	}
	if err != nil {
		return nil, err
	}
	result := &pb.DatasetRunItem{ItemId: item.Id, TraceId: body.TraceID, SpanId: body.ObservationID}
	if body.DatasetVersion != nil {
		result.ItemAsOf = stored.EndOfMillisecond(timestamppb.New(*body.DatasetVersion))
	}
	reply, err := a.datasets().PutRun(r.ctx, &pb.PutDatasetRunRequest{
		Run:   &pb.DatasetRun{Dataset: item.Dataset, Name: body.RunName, Description: body.RunDescription, Metadata: body.Metadata},
		Items: []*pb.DatasetRunItem{result},
	})
	if err != nil {
		return nil, err
	}
	return presentRunItems(reply)[0], nil
}

func (a *API) listRunItems(r *request) (any, error) {
	return fillPage(r, func(offset, limit int32) ([]object, int32, error) {
		reply, err := a.datasets().GetRun(r.ctx, &pb.GetDatasetRunRequest{
			Dataset: r.query.Get("datasetId"), Run: r.query.Get("runName"), Offset: offset, Limit: limit, Brief: true,
		})
		return presentRunItems(reply), reply.GetRun().GetItemCount(), err
	})
}

// readRun returns a run with all its results, as they were put.
func (a *API) readRun(r *request, datasetName, run string) (*pb.DatasetRunResponse, error) {
	all := &pb.DatasetRunResponse{}
	req := &pb.GetDatasetRunRequest{Dataset: datasetName, Run: run, Limit: maxLimit, Brief: true}
	for reply, err := range paging.Pages(r.ctx, a.datasets().GetRun, req) {
		if err := r.hold(reply, err); err != nil {
			return nil, err
		}
		all.Run = reply.Run
		all.Items = append(all.Items, reply.Items...)
	}
	return all, nil
}

// findRun is readRun for the names in the path, which may be escaped twice.
func (a *API) findRun(r *request) (*pb.DatasetRunResponse, error) {
	d, err := a.findDataset(r, r.path("name"))
	if err != nil {
		return nil, err
	}
	reply, err := a.readRun(r, d.Name, r.path("run"))
	if plain, _ := url.PathUnescape(r.path("run")); isNotFound(err) && plain != "" && utf8.ValidString(plain) {
		return a.readRun(r, d.Name, plain)
	}
	return reply, err
}

func (a *API) getRun(r *request) (any, error) {
	reply, err := a.findRun(r)
	if err != nil {
		return nil, err
	}
	shown := presentRun(reply.Run)
	shown["datasetRunItems"] = presentRunItems(reply)
	return shown, nil
}

func (a *API) deleteRun(r *request) (any, error) {
	reply, err := a.findRun(r)
	if err == nil {
		_, err = a.datasets().DeleteRun(r.ctx, &pb.DeleteDatasetRunRequest{Run: reply.Run.Id})
	}
	return object{"message": "Dataset run successfully deleted"}, err
}

func (a *API) listRuns(r *request) (any, error) {
	d, err := a.findDataset(r, r.path("name"))
	if err != nil {
		return nil, err
	}
	return fillPage(r, func(offset, limit int32) ([]object, int32, error) {
		reply, err := a.datasets().ListRuns(r.ctx, &pb.ListDatasetRunsRequest{Dataset: d.Name, Offset: offset, Limit: limit, Brief: true})
		return presentEach(reply.GetRuns(), presentRun), reply.GetTotal(), r.hold(reply, err)
	})
}

// allows reports whether a parameter, a list with commas, is absent or has a value.
func (r *request) allows(name, value string) bool {
	list := strings.Join(r.query[name], ",")
	return list == "" || list == value || slices.Contains(strings.Split(list, ","), value)
}

// An experimentQuery is the part of a request that both lists of experiments have.
type experimentQuery struct {
	page
	from, to   *timestamppb.Timestamp
	withScores bool
	// runs passed the filters by id, name and dataset.
	runs []*pb.DatasetRun
}

func (q experimentQuery) covers(t *timestamppb.Timestamp) bool {
	return !t.AsTime().Before(q.from.AsTime()) && (q.to == nil || t.AsTime().Before(q.to.AsTime()))
}

// isNext reports whether the entry that follows some others is on the page.
func (q experimentQuery) isNext(others int) bool {
	return others >= q.offset() && others < q.offset()+q.limit
}

func (a *API) findExperiments(r *request, idParameter, nameParameter string) (q experimentQuery, err error) {
	if r.query.Get("filter") != "" {
		return q, graph.Invalidf("filter", "is not supported: use the other parameters")
	}
	var problems [3]error
	q.page, problems[0] = r.page()
	q.from, problems[1] = r.time("fromStartTime")
	q.to, problems[2] = r.time("toStartTime")
	q.withScores = strings.Contains(r.query.Get("fields"), "scores")
	for reply, err := range paging.Pages(r.ctx, a.datasets().ListRuns, &pb.ListDatasetRunsRequest{Limit: maxLimit, Brief: true}) {
		if err := cmp.Or(cmp.Or(problems[:]...), r.hold(reply, err)); err != nil {
			return q, err
		}
		for _, run := range reply.Runs {
			if r.allows(idParameter, run.Id) && r.allows(nameParameter, run.Name) && r.allows("datasetId", run.DatasetId) {
				q.runs = append(q.runs, run)
			}
		}
	}
	return q, nil
}

func (a *API) listExperiments(r *request) (any, error) {
	q, err := a.findExperiments(r, "id", "name")
	q.runs = slices.DeleteFunc(q.runs, func(run *pb.DatasetRun) bool { return !q.covers(run.CreatedAt) })
	found := []object{}
	for i := q.offset(); err == nil && i < len(q.runs) && q.isNext(i); i++ {
		run, shown := q.runs[i], presentRun(q.runs[i])
		var reply *pb.DatasetRunResponse
		reply, err = a.datasets().GetRun(r.ctx, &pb.GetDatasetRunRequest{Run: run.Id, Limit: 1})
		summary := reply.GetRun().GetSummary()
		maps.Copy(shown, object{
			"startTime": timeOf(cmp.Or(summary.GetStartTime(), run.CreatedAt)), "itemCount": run.ItemCount,
			"endTime": timeOf(cmp.Or(summary.GetEndTime(), run.CreatedAt)), "datasetId": orNull(run.DatasetId),
			"metadata": run.Metadata.GetStructValue(),
		})
		if q.withScores && err == nil {
			shown["scores"], err = a.experimentScores(r, &pb.ListScoresRequest{RunId: run.Id})
		}
		found = append(found, shown)
	}
	if err != nil {
		return nil, err
	}
	return q.reply(found, len(q.runs)), nil
}

func (a *API) listExperimentItems(r *request) (any, error) {
	q, err := a.findExperiments(r, "experimentId", "experimentName")
	if err != nil {
		return nil, err
	}
	found, matched := []object{}, 0
	for i := 0; i < len(q.runs) && matched <= q.offset()+q.limit; i++ {
		reply, err := a.readRun(r, "", q.runs[i].Id)
		if err != nil {
			return nil, err
		}
		for _, result := range slices.Backward(reply.Items) {
			if !q.covers(result.CreatedAt) || !r.allows("experimentItemId", result.ItemId) {
				continue
			}
			if q.isNext(matched) {
				shown, err := a.presentExperimentItem(r, reply.Run, result, q.withScores)
				if err != nil {
					return nil, err
				}
				found = append(found, shown)
			}
			matched++
		}
	}
	return q.reply(found, matched), nil
}

// presentExperimentItem describes a result by its span, if that has arrived.
func (a *API) presentExperimentItem(r *request, run *pb.DatasetRun, result *pb.DatasetRunItem, withScores bool) (object, error) {
	shown := object{"startTime": timeOf(result.CreatedAt), "level": "DEFAULT", "environment": "default", "output": result.Output}
	var span *pb.Span
	var err error
	if result.SpanId != "" {
		span, err = a.readSpan(r, result.TraceId, result.SpanId)
	}
	if isNotFound(err) {
		err = nil
	}
	if span != nil {
		if shown, err = a.observationOf(r, span); err != nil {
			return nil, err
		}
		attributes := span.Attributes.GetFields()
		shown["expectedOutput"] = jsonValue(attributes["langfuse.experiment.item.expected_output"].GetStringValue())
		shown["experimentItemMetadata"] = jsonValue(attributes["langfuse.experiment.item.metadata"].GetStringValue())
	}
	maps.Copy(shown, object{
		"id": cmp.Or(result.SpanId, result.Id), "traceId": result.TraceId, "experimentId": run.Id, "experimentName": run.Name,
		"experimentItemId": result.ItemId, "experimentItemVersion": timeOf(result.ItemAsOf), "experimentDescription": run.Description,
		"experimentDatasetId": orNull(run.DatasetId), "experimentMetadata": run.Metadata.GetStructValue(),
	})
	if withScores && result.TraceId != "" && err == nil {
		shown["scores"], err = a.experimentScores(r, &pb.ListScoresRequest{TraceId: result.TraceId})
	}
	return shown, err
}

func (a *API) experimentScores(r *request, req *pb.ListScoresRequest) ([]object, error) {
	return a.scoreList(r, req, scoreView{typed: true}).all()
}
