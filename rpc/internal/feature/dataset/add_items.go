package dataset

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// Limits of AddItems.
const (
	maxSelected  = 10_000
	selectedPage = 1000
	maxWarnings  = 20
)

// Lists selects calls and traces.
type Lists interface {
	ListCalls(context.Context, *pb.ListCallsRequest) (*pb.ListCallsResponse, error)
	ListTraces(context.Context, *pb.ListTracesRequest) (*pb.ListTracesResponse, error)
}

// AddItems copies a selection of calls into a dataset. A large selection takes several commands, and repeating the
// request completes it.
func (s *Service) AddItems(ctx context.Context, req *pb.AddDatasetItemsRequest) (*pb.AddDatasetItemsResponse, error) {
	ids, warnings, err := s.selectCalls(ctx, req)
	if err != nil {
		return nil, err
	}
	total := &pb.AddDatasetItemsResponse{Warnings: warnings}
	var planned *pb.AddDatasetItemsResponse
	var next int
	var cases caseSet
	var uploads []itemUpload
	reply, err := write(ctx, s, nil, change[*pb.AddDatasetItemsResponse]{
		lock: req.Dataset,
		plan: func(p *planner) {
			planned = proto.CloneOf(total)
			planned.DatasetId = p.dataset(req.Dataset).GetId()
			if cases == nil {
				cases = p.cases(req, len(ids))
			}
			seen := map[string]bool{}
			for next = 0; next < min(len(ids), planSteps) && p.err == nil && !p.full(); next++ {
				p.addCall(req, ids[next], seen, cases, planned)
			}
			uploads = append(uploads, p.uploads...)
			p.plan.Final = next == len(ids)
			p.plan.Atomic = len(p.plan.Steps) > 0
			p.plan.ResultID = ""
		},
		committed: func() {
			total = planned
			ids = ids[next:]
		},
		reply: func(*reader, *pb.Node) *pb.AddDatasetItemsResponse { return total },
	})
	copyErr := s.copyUploads(ctx, uploads) // also for the items that were stored before an error
	return reply, cmp.Or(err, copyErr)
}

// selectCalls returns the ids of the selected calls, and the warnings of their list.
func (s *Service) selectCalls(ctx context.Context, req *pb.AddDatasetItemsRequest) (ids, warnings []string, err error) {
	calls, traces := proto.CloneOf(req.Calls), proto.CloneOf(req.Traces)
	hasList := calls != nil || traces != nil
	hasBothLists := calls != nil && traces != nil
	hasEitherIDsOrList := hasList != (len(req.Ids) > 0)
	if !hasEitherIDsOrList || hasBothLists {
		return nil, nil, graph.Invalidf("request", "needs exactly one of ids, calls and traces")
	}
	ctx = paging.WithoutBudget(ctx) // a limit selects that many, however far apart they are
	ids = req.Ids
	for more := calls != nil; more && len(ids) <= maxSelected; {
		calls.ExcludeAsides = calls.ExcludeAsides || calls.GetAgent() != stored.ExtractionService
		calls.Limit = cmp.Or(calls.Limit, selectedPage)
		list, err := s.Lists.ListCalls(ctx, calls)
		if err != nil {
			return nil, nil, err
		}
		for _, call := range list.Calls {
			ids = append(ids, call.ResponseId)
		}
		warnings = list.Warnings
		calls.PageToken = list.NextPageToken
		more = list.NextPageToken != "" && req.Calls.Limit == 0
	}
	for more := traces != nil; more && len(ids) <= maxSelected; {
		traces.Limit = cmp.Or(traces.Limit, selectedPage)
		list, err := s.Lists.ListTraces(ctx, traces)
		if err != nil {
			return nil, nil, err
		}
		for _, trace := range list.Traces {
			ids = append(ids, cmp.Or(trace.ResponseId, trace.TraceId))
		}
		warnings = list.Warnings
		traces.PageToken = list.NextPageToken
		more = list.NextPageToken != "" && req.Traces.Limit == 0
	}
	if len(ids) > maxSelected {
		return nil, nil, graph.Invalidf("request", "selects more than %d calls: narrow the selection", maxSelected)
	}
	return ids, warnings, nil
}

// addCall plans the item of one call, and counts it in the reply. seen has the items of this plan. A call that cannot be
// copied leaves the plan as it was.
func (p *planner) addCall(req *pb.AddDatasetItemsRequest, id string, seen map[string]bool, cases caseSet, reply *pb.AddDatasetItemsResponse) {
	before := *p.plan
	response := p.selectedCall(req, id)
	itemID := CopiedItemID(reply.DatasetId, response.GetId())
	old := p.node(stored.ItemNodeID(itemID), stored.ItemType).Node
	var isDuplicate, isUpdated bool
	if p.err == nil && !seen[itemID] && p.awaitsExpectedOutput(old, response) {
		expected := p.expectedOutput(response, req.ExpectAnswers)
		item := p.putItem(&pb.DatasetItem{Dataset: req.Dataset, Id: itemID, SourceResponseId: response.Id, ExpectedOutput: expected})
		isDuplicate = p.err == nil && !item.Archived && cases.add(item)
		isUpdated = item.ExpectedOutput != itemOf(old).ExpectedOutput
	}
	var refusal *graph.Error
	switch {
	case errors.As(p.err, &refusal) || txn.IsPluginRefusal(p.err):
		if refusal != nil && refusal.Kind == graph.NotFound {
			p.err = recorded.ExplainMissing(p.Graph, refusal)
		}
		reply.Skipped++
		if reply.Skipped <= maxWarnings {
			reply.Warnings = append(reply.Warnings, fmt.Sprintf("skipped %.256s: %v", id, p.err))
		}
		*p.plan = before
		p.err = nil
	case old != nil || seen[itemID]:
		reply.Existing++
		if isUpdated {
			reply.Updated++
		}
		seen[itemID] = true
	case isDuplicate && req.SkipDuplicates:
		reply.Duplicates++
		*p.plan = before
	default:
		if isDuplicate {
			reply.Duplicates++
		}
		reply.Added++
		seen[itemID] = true
	}
}

// awaitsExpectedOutput reports whether the item of a call, which may be nil, has no expected output, or one that is older
// than the call's correction.
func (r *reader) awaitsExpectedOutput(item, response *pb.Node) bool {
	expected := itemOf(item).ExpectedOutput
	if expected == "" {
		return true
	}
	correction := r.correction(response)
	if correction == nil {
		return false
	}
	for version := range r.history(item) {
		if version.ExpectedOutput != expected {
			return false
		}
		if !cmp.Or(version.UpdatedAt, item.CreatedAt).AsTime().After(correction.UpdatedAt.AsTime()) {
			return true
		}
	}
	return false
}

// selectedCall returns the response with an id or a call id, or the response that stands for a trace or a turn. That is
// the answer if the answer was judged, and otherwise preferably the call that made the error.
func (r *reader) selectedCall(req *pb.AddDatasetItemsRequest, id string) *pb.Node {
	if !r.ok(checkName("ids", id, true)) {
		return nil
	}
	responseID := id
	if r.node(id, stored.PromptType).Node != nil {
		answer, err := recorded.Trace{View: r.Graph, ID: id}.Answer()
		r.ok(err)
		responseID = cmp.Or(answer.GetId(), id)
	}
	response, err := recorded.FindResponse(r.Graph, responseID)
	if !r.ok(err) {
		return nil
	}
	traceID := stored.TraceOrTurnID(response)
	isTrace := req.Traces != nil || strings.EqualFold(id, traceID)
	if !isTrace || judgesAnswers(req) || r.correction(response) != nil {
		return response
	}
	exchange := recorded.Trace{View: r.Graph, ID: traceID}.Exchange(0)
	erred := exchange.Erred()
	r.ok(exchange.Err)
	return cmp.Or(erred, response)
}

// judgesAnswers reports whether a request expects the recorded answers, or selects traces by score and not by failure.
func judgesAnswers(req *pb.AddDatasetItemsRequest) bool {
	byFailure := req.Traces.GetFailed() || req.Traces.GetFailedStep() != "" || req.Traces.GetError() != ""
	onlyByScore := len(req.Traces.GetScore()) > 0 && !byFailure
	return req.ExpectAnswers || onlyByScore
}

// expectedOutput returns the correction of a response, or else its answer if wantsAnswer is set, or else null.
func (r *reader) expectedOutput(response *pb.Node, wantsAnswer bool) *structpb.Value {
	if correction := r.correction(response); correction != nil {
		return structpb.NewStringValue(correction.Text)
	}
	if !wantsAnswer {
		return structpb.NewNullValue()
	}
	call, err := recorded.ReadContext(r.Graph, response.Id)
	if !r.ok(err) {
		return nil
	}
	return valueOf(r.answerOf(call))
}

// correction returns the newest correction of a response, or nil. A correction of a trace counts for the trace's
// answer.
func (r *reader) correction(response *pb.Node) (newest *pb.StoredScore) {
	all, err := score.OfResponse(r.Graph, response.Id)
	r.ok(err)
	trace := recorded.Trace{View: r.Graph, ID: stored.TraceOrTurnID(response)}
	ofTrace, err := score.OfTrace(r.Graph, trace.ID)
	r.ok(err)
	for _, s := range ofTrace {
		if s.DataType != score.Correction || s.SpanId != "" {
			continue
		}
		if answer, err := trace.Answer(); r.ok(err) && answer.GetId() == response.Id {
			all = append(all, s)
		}
	}
	for _, s := range all {
		if s.DataType == score.Correction && (newest == nil || s.Timestamp.AsTime().After(newest.Timestamp.AsTime())) {
			newest = s
		}
	}
	return newest
}
