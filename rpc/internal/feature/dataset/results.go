package dataset

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func resultOf(n *pb.Node) *pb.StoredDatasetRunItem {
	return cmp.Or(n.GetRecording().GetDatasetRunItem(), &pb.StoredDatasetRunItem{})
}

// storedResult returns a result as it was put.
func storedResult(n *pb.Node) *pb.DatasetRunItem {
	result, origin := resultOf(n), graph.OriginOf(n)
	shown := &pb.DatasetRunItem{
		Id: n.GetId(), ItemId: result.ItemId, Output: valueOf(result.Output), Error: result.Error, CreatedAt: n.GetCreatedAt(),
		TraceId: origin.GetTraceId(), SpanId: result.SpanId, CallIds: origin.GetCallIds(), LatencyMs: result.LatencyMs,
		ItemAsOf: result.ItemAsOf, Repetition: result.Repetition, Scores: map[string]*structpb.Value{}, ScoreReasons: reasonsOf(result),
	}
	maps.Copy(shown.Scores, valueOf(result.Scores).GetStructValue().GetFields())
	return shown
}

// reasonsOf returns the reasons for a result's scores by name, in a new map.
func reasonsOf(result *pb.StoredDatasetRunItem) map[string]string {
	reasons := map[string]string{}
	for name, reason := range valueOf(result.ScoreReasons).GetStructValue().GetFields() {
		reasons[name] = reason.GetStringValue()
	}
	return reasons
}

// response returns the response with an id or a call id, or nil.
func (r *reader) response(id string) *pb.Node {
	n, err := recorded.FindNode(r.withRemnants, id)
	var refusal *graph.Error // the id of a trace without calls
	if errors.As(err, &refusal) || !r.ok(err) || n.GetResponse() == nil {
		return nil
	}
	return n
}

// A task is a result with what was recorded of its work.
type task struct {
	*pb.DatasetRunItem
	// root is the result's span, and last is the answer of the result's last trace. Either may be nil.
	root, last *pb.Node
	// spans has the ids of the result's span and of that span's descendants.
	spans map[string]bool
	// calls has the responses and the embedding and rerank spans, by node id.
	calls    map[string]*pb.Node
	unpriced int32
	// textScores names the scores whose values are free text.
	textScores []string
	// labels has the labels of the categorical scores, whose values may be numbers.
	labels map[string]string
}

func (t *task) covers(spanID string) bool { return t.SpanId == "" || t.spans[spanID] }

// task completes a result with its cost, latency and scores.
func (r *reader) task(n *pb.Node) *task {
	t := &task{DatasetRunItem: storedResult(n), spans: map[string]bool{}, calls: map[string]*pb.Node{}, labels: map[string]string{}}
	if t.TraceId != "" {
		r.addTrace(t)
	}
	for _, id := range t.CallIds {
		if call := r.response(id); call != nil {
			t.calls[call.Id] = call
		}
	}
	var latency *float64
	for _, id := range slices.Sorted(maps.Keys(t.calls)) {
		call := t.calls[id]
		cost := r.prices().Cost(call)
		if cost == nil {
			t.unpriced++
		}
		t.Cost = sum(t.Cost, cost)
		t.TotalTokens += cmp.Or(call.GetResponse().GetTokenUsage(), stored.Span(call).GetTokenUsage()).GetTotalTokens()
		if ms := call.GetResponse().GetMetadata().GetLatencyMs(); ms > 0 {
			latency = sum(latency, new(float64(ms)))
		}
		if call.GetResponse() != nil && (t.last == nil || graph.Time(call) >= graph.Time(t.last)) {
			t.last = call
		}
	}
	if t.last != nil && len(t.calls) > 1 {
		answer, err := recorded.Trace{View: r.withRemnants, ID: stored.TraceOrTurnID(t.last)}.Answer()
		r.ok(err)
		t.last = cmp.Or(t.calls[answer.GetId()], t.last)
	}
	span := stored.Span(t.root)
	if span.GetEndTime().AsTime().After(span.GetStartTime().AsTime()) {
		latency = new(float64(span.EndTime.AsTime().Sub(span.StartTime.AsTime()).Microseconds()) / 1000)
	}
	wasSentAsError := span.GetSentStatus() == stored.SentError && span.Outcome != ""
	if span.GetFailed() || wasSentAsError {
		t.Error = cmp.Or(t.Error, span.Error, "error")
	} else if text, failed := stored.Failure(t.last); failed && span == nil && t.Output == nil {
		t.Error = cmp.Or(t.Error, text, "error")
	}
	t.LatencyMs = cmp.Or(t.LatencyMs, latency)
	t.ResponseId = t.last.GetId()
	r.addScores(t)
	return t
}

// addTrace finds the spans and the calls of a task in its trace.
func (r *reader) addTrace(t *task) {
	trace := recorded.Trace{View: r.withRemnants, ID: t.TraceId}
	children := map[string][]string{}
	var calls []*pb.Node
	for n := range r.each(trace.Spans("")) {
		t.HasTrace = true
		span := stored.Span(n)
		children[span.GetParentSpanId()] = append(children[span.GetParentSpanId()], span.GetSpanId())
		if isRootOfResult(span, t.SpanId) {
			t.root = n
		}
		if span.GetKind() == "embedding" || span.GetKind() == "reranker" {
			calls = append(calls, n)
		}
	}
	for queue := []string{t.SpanId}; len(queue) > 0; queue = queue[1:] {
		if !t.spans[queue[0]] {
			t.spans[queue[0]] = true
			queue = append(queue, children[queue[0]]...)
		}
	}
	for _, n := range slices.AppendSeq(calls, r.each(trace.Responses())) {
		t.HasTrace = true
		isRepeat := stored.Call(n) != nil && n.Recording.Inferred
		if !isRepeat && t.covers(cmp.Or(stored.Call(n).GetSpanId(), stored.Span(n).GetSpanId())) {
			t.calls[n.Id] = n
		}
	}
}

func (r *reader) prices() *usage.Pricer {
	if r.pricer == nil {
		table, err := r.PriceTable(r.Tenant)
		r.ok(err)
		r.pricer = usage.NewPricer(table)
	}
	return r.pricer
}

// rounded keeps twelve decimals, which hides the error of binary fractions.
func rounded(x float64) float64 { return math.Round(x*1e12) / 1e12 }

// sum adds two numbers that may be unknown.
func sum(a, b *float64) *float64 {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	return new(rounded(*a + *b))
}

// showResult returns a result with its cost, scores and texts. The texts come from the item as the task saw it, or else
// from the span or the last call.
func (r *reader) showResult(n *pb.Node) *pb.DatasetRunItem {
	t := r.task(n)
	if id := stored.ItemNodeID(t.ItemId); slices.Contains(graph.OriginOf(n).GetSourceIds(), id) {
		it := itemOf(r.asOf(r.node(id, stored.ItemType).Node, cmp.Or(t.ItemAsOf, t.CreatedAt)))
		t.Input, t.ExpectedOutput = valueOf(it.Input), valueOf(it.ExpectedOutput)
		t.ItemMetadata = valueOf(it.Metadata)
	}
	if t.root != nil {
		text, _, err := (&stored.SpanReader{Read: stored.In(r.withRemnants)}).Text(t.root)
		r.ok(err)
		t.Input, t.Output = cmp.Or(t.Input, valueOf(text.Input)), cmp.Or(t.Output, valueOf(text.Output))
		t.ExpectedOutput = cmp.Or(t.ExpectedOutput, valueOf(stored.Span(t.root).GetAttributes()[expectedOutputKey]))
	}
	switch {
	case t.Output != nil || t.Error != "": // the result needs no text from its call
	case stored.HasAnswer(t.last) && t.last.GetResponse().Content == "": // archived before the result was put
		r.warnings = recorded.AddRestoreHint(r.warnings, t.last.SessionId)
	case t.last != nil:
		t.Output = structpb.NewStringValue(t.last.GetResponse().Content)
	case stored.IsArchived(t.root) && stored.Span(t.root).GetInput() == "":
		r.warnings = recorded.AddRestoreHint(r.warnings, t.root.SessionId)
	}
	return t.DatasetRunItem
}

func (r *reader) summarize(runID string) *pb.DatasetRunSummary {
	s := &pb.DatasetRunSummary{Currency: r.prices().Currency(), RunScores: r.runScores(runID)}
	scores := tally{}
	var latency, timed float64
	for n := range r.lookup(results.of(runID)) {
		t := r.task(n)
		if r.outcomes != nil {
			r.outcomes[n.Id] = t.outcome()
		}
		for name, value := range t.Scores {
			scores[name] = append(scores[name], value)
		}
		s.Cost = sum(s.Cost, t.Cost)
		s.Calls += int32(len(t.calls)) // #nosec G115 -- they are in memory
		s.UnpricedCalls += t.unpriced
		s.TotalTokens += t.TotalTokens
		if t.Error != "" {
			s.Errors++
		}
		if t.LatencyMs != nil {
			latency += *t.LatencyMs
			timed++
			s.MeanLatencyMs = new(latency / timed)
		}
		span := stored.Span(t.root)
		if start := cmp.Or(span.GetStartTime(), t.CreatedAt); s.StartTime == nil || start.AsTime().Before(s.StartTime.AsTime()) {
			s.StartTime = start
		}
		if end := cmp.Or(span.GetEndTime(), t.CreatedAt); end.AsTime().After(s.EndTime.AsTime()) {
			s.EndTime = end
		}
	}
	s.Scores = scores.summaries()
	return s
}
