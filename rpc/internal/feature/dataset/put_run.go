package dataset

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"strconv"

	"google.golang.org/protobuf/types/known/structpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Limits of a put, and of one result.
const (
	maxResults     = 1000
	maxCalls       = 64
	maxScores      = 64
	maxNumber      = 1e12
	maxRepetition  = 1000
	maxReasonBytes = 16_000
)

func resultID(runID string, sent *pb.DatasetRunItem) string {
	if sent.Repetition > 0 {
		return stored.DerivedID("dataset repetition", runID, sent.ItemId, strconv.Itoa(int(sent.Repetition)))
	}
	return stored.DerivedID("dataset result", runID, sent.ItemId, sent.TraceId)
}

func checkRun(req *pb.PutDatasetRunRequest) error {
	if len(req.Items) > maxResults {
		return graph.Invalidf("items", "has %d entries, at most %d", len(req.Items), maxResults)
	}
	err := cmp.Or(checkName("run.id", req.Run.GetId(), false), checkName("run.name", req.Run.GetName(), req.Run.GetId() == ""))
	for i, sent := range req.Items {
		err = cmp.Or(err, checkResult(txn.At("items", i)+".", sent))
	}
	return err
}

func checkResult(path string, sent *pb.DatasetRunItem) error {
	switch {
	case len(sent.CallIds) > maxCalls:
		return graph.Invalidf(path+"call_ids", "has %d entries, at most %d", len(sent.CallIds), maxCalls)
	case len(sent.Scores) > maxScores:
		return graph.Invalidf(path+"scores", "has %d entries, at most %d", len(sent.Scores), maxScores)
	case sent.Repetition < 0 || sent.Repetition > maxRepetition:
		return graph.Invalidf(path+"repetition", "must be 1 to %d, or 0 for none", maxRepetition)
	case !(sent.GetLatencyMs() >= 0 && sent.GetLatencyMs() <= maxNumber):
		return graph.Invalidf(path+"latency_ms", "must be 0 to %g", maxNumber)
	}
	err := cmp.Or(checkName(path+"item_id", sent.ItemId, true), checkName(path+"trace_id", sent.TraceId, sent.SpanId != ""),
		checkName(path+"span_id", sent.SpanId, false), graph.CheckTime(path+"item_as_of", sent.ItemAsOf))
	for _, id := range sent.CallIds {
		err = cmp.Or(err, checkName(path+"call_ids", id, true))
	}
	for name, value := range sent.Scores {
		number, numeric := numberOf(value)
		label := value.GetStringValue()
		inRange := math.Abs(number) <= maxNumber // false for NaN
		isEmpty := !numeric && label == ""
		if !inRange || isEmpty || len(label) > graph.MaxNameBytes {
			return graph.Invalidf(path+"scores", "%.80q must be a number within ±%g, a boolean, or a label of 1 to %d bytes",
				name, maxNumber, graph.MaxNameBytes)
		}
		err = cmp.Or(err, checkName(path+"scores.name", name, true))
	}
	for name, reason := range sent.ScoreReasons {
		if sent.Scores[name] == nil {
			return graph.Invalidf(path+"score_reasons", "%.80q is not among the scores that are sent", name)
		}
		if len(reason) > maxReasonBytes {
			return graph.Invalidf(path+"score_reasons", "%.80q is %d bytes, at most %d", name, len(reason), maxReasonBytes)
		}
	}
	return err
}

// PutRun creates or updates a run, and adds results. Many results take several commands.
func (s *Service) PutRun(ctx context.Context, req *pb.PutDatasetRunRequest) (*pb.DatasetRunResponse, error) {
	if err := checkRun(req); err != nil {
		return nil, err
	}
	c := putRun(req, false)
	c.reply = func(r *reader, n *pb.Node) *pb.DatasetRunResponse {
		reply := &pb.DatasetRunResponse{Run: r.showRun(n, true)}
		for _, sent := range req.Items {
			result := storedResult(r.node(resultID(reply.Run.Id, sent), stored.RunItemType).Node)
			if len(req.Items) > 1 || sent.Repetition == 0 { // with several texts the reply could exceed its limit
				result.Output = nil
				result.Error = ""
				result.ScoreReasons = nil
			}
			reply.Items = append(reply.Items, result)
		}
		return reply
	}
	reply, err := write(ctx, s, req, c)
	if errors.Is(err, graph.NotFound) {
		t, lateErr := s.Graph.Begin(ctx, nil)
		if lateErr != nil {
			return nil, lateErr
		}
		_, lateErr = eraseLate(ctx, t, req.Items)
		err = cmp.Or(lateErr, err)
	}
	return reply, err
}

// putRun returns the change for a valid request, with no reply. An exporter cannot correct what it sends, so a run
// fromSpans may name a dataset and items that do not exist, and erased traces are skipped.
func putRun(req *pb.PutDatasetRunRequest, fromSpans bool) change[*pb.DatasetRunResponse] {
	var done, next int
	plan := func(p *planner) {
		dataset := p.node(req.Run.Dataset, stored.DatasetType).GetId()
		if !fromSpans {
			dataset = p.optionalDataset(req.Run.Dataset)
		}
		run, planned := p.saveRun(req.Run, dataset), map[string]bool{}
		replaced := &deletion{planner: p, keepsItems: true, seen: map[string]bool{}}
		for next = done; next < len(req.Items) && p.err == nil; next++ {
			sent := req.Items[next]
			id := resultID(run.Id, sent)
			isPlanFull := next > done && p.full() // a plan takes at least one result
			if isPlanFull || planned[id] {
				break
			}
			planned[id] = true
			if !fromSpans || !p.isErased(recorded.TraceMark(sent.TraceId)) {
				replaced.keepReplacedCalls(id, sent)
				p.saveResult(run, sent, fromSpans)
				for _, field := range []string{"output", "error", "scores", "score_reasons"} {
					p.err = graph.Moved(p.err, field, txn.At("items", next)+"."+field)
				}
			}
		}
		p.plan.Final = next == len(req.Items)
	}
	return change[*pb.DatasetRunResponse]{
		lock: cmp.Or(req.Run.Id, req.Run.Dataset+req.Run.Name), plan: plan, committed: func() { done = next },
		reply: func(*reader, *pb.Node) *pb.DatasetRunResponse { return nil },
	}
}

func (p *planner) saveRun(sent *pb.DatasetRun, dataset string) *pb.StoredDatasetRun {
	id := cmp.Or(sent.Id, runOf(p.namedRun(dataset, sent.Name)).Id, stored.DerivedID("named run", dataset, sent.Name))
	old, n := p.edit(stored.RunNodeID(id), stored.RunType)
	run := cmp.Or(n.Recording.GetDatasetRun(), &pb.StoredDatasetRun{Id: id, DatasetId: dataset, Name: sent.Name})
	n.Recording.Kind = &pb.Recording_DatasetRun{DatasetRun: run}
	p.ok(checkName("run.name", run.Name, true))
	changesDataset := dataset != "" && dataset != run.DatasetId
	changesName := sent.Name != "" && sent.Name != run.Name
	if changesDataset || changesName {
		p.ok(graph.Invalidf("run.id", "is that of run %q, whose name and dataset cannot change", run.Name))
	}
	if dataset != "" {
		p.belongTo(n, dataset)
	}
	p.setText(n, "description", &run.Description, sent.Description)
	p.setValue(n, "metadata", &run.Metadata, sent.Metadata)
	p.save(old, n, &run.UpdatedAt, runs.of(""), runs.of(run.DatasetId), namedRuns.of(run.DatasetId+run.Name))
	p.plan.ResultID = n.Id
	return run
}

// replacesResult reports whether a sent result comes from a new execution of its task.
func replacesResult(sent *pb.DatasetRunItem, old *pb.Origin) bool {
	hasOtherTrace := sent.TraceId != "" && removesTrace(sent, old)
	return sent.Output != nil || sent.Error != "" || hasOtherTrace
}

// removesTrace reports whether a sent result lacks the trace of the stored result. That is possible only for a numbered
// repetition, because the id of any other result is derived from its trace id.
func removesTrace(sent *pb.DatasetRunItem, old *pb.Origin) bool {
	return old.GetTraceId() != "" && old.GetTraceId() != sent.TraceId
}

func (p *planner) saveResult(run *pb.StoredDatasetRun, sent *pb.DatasetRunItem, fromSpans bool) {
	old, n := p.edit(resultID(run.Id, sent), stored.RunItemType)
	result := resultOf(n)
	n.Recording.Kind = &pb.Recording_DatasetRunItem{DatasetRunItem: result}
	result.RunId = run.Id
	result.ItemId = sent.ItemId
	result.SpanId = cmp.Or(sent.SpanId, result.SpanId)
	result.LatencyMs = cmp.Or(sent.LatencyMs, result.LatencyMs)
	result.ItemAsOf = cmp.Or(sent.ItemAsOf, result.ItemAsOf)
	if sent.Repetition > 0 {
		result.Repetition = sent.Repetition
	}
	addOnce(&originOf(n).SourceIds, stored.RunNodeID(run.Id))
	switch item := p.node(stored.ItemNodeID(sent.ItemId), stored.ItemType); {
	case run.DatasetId == "": // a run without a dataset has no stored items
	case itemOf(item.Node).DatasetId == run.DatasetId:
		p.belongTo(n, item.Id)
	case !fromSpans:
		p.ok(stored.NotFound("dataset item", "Item of dataset "+p.datasetName(run.DatasetId), sent.ItemId))
	}
	if replacesResult(sent, originOf(n)) {
		if removesTrace(sent, originOf(n)) {
			originOf(n).TraceId = ""
			result.SpanId = sent.SpanId
		}
		originOf(n).CallIds = nil
		result.Output = ""
		result.Error = ""
		result.Scores = ""
		result.ScoreReasons = ""
		result.LatencyMs, result.ItemAsOf = sent.LatencyMs, sent.ItemAsOf
		if old != nil && sent.ItemAsOf == nil {
			result.ItemAsOf = timestamppb.New(p.Now)
		}
	}
	p.deriveFromTrace(n, sent.TraceId)
	for _, id := range sent.CallIds {
		p.refuseErased(recorded.CallMark(id), "call "+id)
		addOnce(&originOf(n).CallIds, id)
		p.deriveFrom(n, p.response(id).GetSessionId())
	}
	p.setValue(n, "output", &result.Output, sent.Output)
	p.setText(n, "error", &result.Error, optional(sent.Error))
	if len(sent.Scores) > 0 {
		scores := storedResult(n).Scores
		maps.Copy(scores, sent.Scores)
		p.setValue(n, "scores", &result.Scores, structpb.NewStructValue(&structpb.Struct{Fields: scores}))
		p.setReasons(n, sent)
	}
	p.save(old, n, &result.UpdatedAt, results.of(run.Id))
}

// setReasons replaces the reasons for the scores that are sent, and keeps the others.
func (p *planner) setReasons(n *pb.Node, sent *pb.DatasetRunItem) {
	result := resultOf(n)
	reasons := reasonsOf(result)
	for name := range sent.Scores {
		reasons[name] = sent.ScoreReasons[name]
	}
	maps.DeleteFunc(reasons, func(_, reason string) bool { return reason == "" })
	result.ScoreReasons = ""
	if len(reasons) > 0 {
		p.setJSON(n, "score_reasons", &result.ScoreReasons, p.encode(reasons))
	}
}
