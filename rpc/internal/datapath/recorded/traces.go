package recorded

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A Trace reads the records of one trace. Its lists are newest first.
type Trace struct {
	View graph.View
	ID   string
}

// Exists reports whether a session has a span, a call or a file of the trace.
func (t Trace) Exists() (bool, error) {
	n, err := stored.First(stored.Lookup(t.View, TraceMark(t.ID)))
	return n != nil, err
}

// Span returns the node of a span, or nil.
func (t Trace) Span(id string) (*pb.Node, error) {
	return stored.First(stored.Lookup(t.View, SpanKey(t.ID, id)))
}

// Spans yields the spans with an id, or all spans if it is empty.
func (t Trace) Spans(id string) iter.Seq2[stored.Node, error] {
	if id == "" {
		return stored.Lookup(t.View, TraceSpansKey(t.ID))
	}
	return stored.Lookup(t.View, SpanKey(t.ID, id))
}

// SpansByStart yields the spans of a trace by their start and then their arrival, after a sort key unless that is nil. A
// span that was sent again while its session was archived is stored twice, and yielded once.
func SpansByStart(v *store.View, traceID string, after *graph.Place) iter.Seq2[stored.Node, error] {
	prefix := startKey(traceID, 0)[:startPrefixBytes]
	positions := v.LookupBackward(prefix, nil, 0)
	if after != nil {
		positions = v.LookupBackward(prefix, startKey(traceID, after.Time), after.Position)
	}
	return func(yield func(stored.Node, error) bool) {
		for n, err := range stored.At(v, positions) {
			wanted := err == nil && stored.Span(n.Node).GetTraceId() == traceID
			if wanted {
				wanted, err = isNewestCopy(v, n)
			}
			if err != nil {
				yield(n, err)
				return
			}
			if wanted && !yield(n, nil) {
				return
			}
		}
	}
}

func isNewestCopy(v graph.View, span stored.Node) (bool, error) {
	s := stored.Span(span.Node)
	for at, err := range v.Lookup(0, SpanKey(s.TraceId, s.SpanId)) {
		if err != nil || at == span.Record.Position {
			return err == nil, err
		}
		if _, found, err := v.NodeAt(at); found || err != nil {
			return false, err
		}
	}
	return true, nil
}

// IsResentSpan reports whether a span is the copy of one that arrived earlier, and was archived at the time. v has the remnants.
func IsResentSpan(v graph.View, span stored.Node) (bool, error) {
	s := stored.Span(span.Node)
	for at, err := range v.Lookup(0, SpanKey(s.GetTraceId(), s.GetSpanId())) {
		if err != nil {
			return false, err
		}
		if at == span.Record.Position {
			continue
		}
		other, err := stored.Decode(v.NodeAt(at))
		if err != nil {
			return false, err
		}
		if stored.Span(other.Node) != nil && graph.Time(other.Node) < graph.Time(span.Node) {
			return true, nil
		}
	}
	return false, nil
}

// countedNode returns the node with a lookup key that counts in usage, or else the newest, or nil.
func (t Trace) countedNode(key []byte) (newest *pb.Node, _ error) {
	for n, err := range stored.Lookup(t.View, key) {
		if err != nil || !n.GetRecording().GetInferred() {
			return n.Node, err
		}
		newest = cmp.Or(newest, n.Node)
	}
	return newest, nil
}

// Below yields the spans directly below the span with an id, or the roots if the id is empty.
func (t Trace) Below(id string) iter.Seq2[stored.Node, error] {
	return stored.Lookup(t.View, BelowKey(t.ID, id))
}

// CallsWithoutContent yields the model spans that carry no messages.
func (t Trace) CallsWithoutContent() iter.Seq2[stored.Node, error] {
	return stored.Lookup(t.View, noContentKey(t.ID))
}

// Responses yields the responses of the calls. The trace may be a turn.
func (t Trace) Responses() iter.Seq2[stored.Node, error] {
	return func(yield func(stored.Node, error) bool) {
		for n, err := range stored.Lookup(t.View, TraceKey(t.ID)) {
			if !yield(n, err) || err != nil {
				return
			}
		}
		for n, err := range stored.At(t.View, t.turnCandidates) {
			inTurn := n.GetResponse() != nil && stored.TraceID(n.Node) == "" && stored.TraceOrTurnID(n.Node) == t.ID
			if (inTurn || err != nil) && !yield(n, err) {
				return
			}
		}
	}
}

// turnCandidates yields the responses to the node that has the id of the trace, and then that node.
func (t Trace) turnCandidates(yield func(graph.Position, error) bool) {
	rec, found, err := t.View.NodeByID(t.ID)
	if err != nil {
		yield(0, err)
	}
	if err != nil || !found {
		return
	}
	positions := []graph.Position{rec.Position}
	for e, err := range t.View.Edges(graph.EdgeWalk{Node: rec.Position, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO, Incoming: true}) {
		if err != nil {
			yield(0, err)
			return
		}
		positions = append(positions, e.From)
	}
	for _, at := range slices.Backward(positions) {
		if !yield(at, nil) {
			return
		}
	}
}

// requireAnswer is Answer, but returns an error for a trace that has spans and no response.
func (t Trace) requireAnswer() (*pb.Node, error) {
	n, err := t.Answer()
	if n != nil || err != nil {
		return n, err
	}
	span, err := stored.First(t.Spans(""))
	if span == nil {
		return nil, err
	}
	return nil, &graph.Error{
		Kind: graph.NotFound, Reason: "TRACE_WITHOUT_CALL", ResourceType: "trace", ResourceName: t.ID,
		Message: "trace " + t.ID + " has no model call",
	}
}

// NodesOf returns the ids of the nodes that a span became, and among them that of its first response.
func (t Trace) NodesOf(s *pb.StoredSpan) (ids []string, responseID string, err error) {
	for choice := 0; s.Kind == "llm" && choice < MaxOutputs; choice++ {
		n, err := t.countedNode(ChoiceKey(t.ID, s.SpanId, choice))
		if err != nil {
			return nil, "", err
		}
		if n == nil {
			break
		}
		if choice == 0 {
			responseID = n.Id
			ids = append(ids, n.GetResponse().GetPromptId())
		}
		ids = append(append(ids, n.Id), n.Recording.ToolInvocationIds...)
	}
	if s.Kind == "tool" {
		var tool *pb.Node
		tool, err = t.countedNode(ExecutionKey(t.ID, s.SpanId))
		ids = append(ids, tool.GetId())
	}
	for _, use := range s.Documents {
		ids = append(ids, use.NodeId)
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" }), responseID, err
}

// Incomplete reports whether a request has stored only some of what it has of the trace.
func (t Trace) Incomplete() (bool, error) {
	n, err := stored.First(stored.Lookup(t.View, IncompleteKey(t.ID)))
	return n != nil, err
}

// MaxTraceResponses bounds the responses of a trace that are searched, newest first.
const MaxTraceResponses = 1000

// StartsAfter reports whether a span started well after another ended, and so is not part of it even if it is below it.
// Either time may be zero.
func StartsAfter(start, end time.Time) bool {
	const clockSkew = time.Second
	return !end.IsZero() && start.Sub(end) > clockSkew
}
