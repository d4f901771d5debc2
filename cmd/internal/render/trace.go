package render

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxSpanDepth is the depth from which a span is indented no further.
const maxSpanDepth = 32

type traceDrawer struct {
	treeDrawer
	start    *timestamppb.Timestamp
	children map[string][]*pb.Span
	// drawn has every span of the trace.
	drawn map[string]bool
}

// TraceTree draws a trace as a tree. A span whose parent is missing is a root, as is the earliest that remains of a cycle.
func TraceTree(t *pb.Trace, o TreeOptions) string {
	d := &traceDrawer{treeDrawer: treeDrawer{TreeOptions: o}, children: map[string][]*pb.Span{}, drawn: map[string]bool{}}
	for _, s := range t.GetSpans() {
		d.start = cmp.Or(d.start, s.StartTime)
		d.children[s.ParentSpanId], d.drawn[s.SpanId] = append(d.children[s.ParentSpanId], s), false
	}
	heading := Fields("trace", t.GetTraceId(), "session", t.GetSessionId(), "started", Timestamp(d.start),
		"environment", oneLine(t.GetEnvironment()), "release", oneLine(t.GetRelease()), "tags", oneLine(strings.Join(t.GetTags(), ", ")))
	d.lines = []string{strings.TrimRight(heading, "\n"), ""}
	if t.GetIncomplete() {
		d.lines = append(d.lines, "incomplete: a request has stored only some of its spans; if it failed, send it again", "")
	}
	for _, warning := range t.GetWarnings() {
		d.lines = append(d.lines, oneLine(warning), "")
	}
	for _, s := range t.GetSpans() {
		if _, hasParent := d.drawn[s.ParentSpanId]; !hasParent {
			d.drawSpan(s, "", "", 0)
		}
	}
	for _, s := range t.GetSpans() {
		d.drawSpan(s, "", "", 0)
	}
	return strings.Join(d.lines, "\n")
}

func (d *traceDrawer) drawSpan(s *pb.Span, branch, below string, depth int) {
	if d.drawn[s.SpanId] {
		return
	}
	d.drawn[s.SpanId] = true
	var notes []string
	if s.StartTime != nil {
		notes = append(notes, "+"+elapsed(d.start, s.StartTime), cmp.Or(spanDuration(s), "no end"))
	}
	if s.Kind != "" {
		branch += Sanitize(s.Kind) + " "
	}
	notes = append(notes, "["+Sanitize(s.SpanId)+"]")
	d.lines = append(d.lines, d.line(branch, cmp.Or(oneLine(s.Name), "(unnamed)"), strings.Join(notes, "  ")))
	children, trunk := d.children[s.SpanId], below+"   "
	if len(children) > 0 {
		trunk = below + "│  "
	}
	if s.Error != "" {
		d.lines = append(d.lines, d.line(trunk+"error: ", oneLine(s.Error), ""))
	}
	if isInterruption(s.Outcome) {
		d.lines = append(d.lines, d.line(trunk, s.Outcome, ""))
	}
	if s.SentStatus != "" {
		d.lines = append(d.lines, d.line(trunk+"sent as: ", sentStatus(s), ""))
	}
	for _, warning := range s.Warnings {
		d.block(trunk, "warning: ", oneLine(warning)) // whole, because it ends with the remedy
	}
	for i, child := range children {
		fork, further := "├─ ", "│  "
		if i == len(children)-1 {
			fork, further = "└─ ", "   "
		}
		if depth >= maxSpanDepth {
			further = ""
		}
		d.drawSpan(child, below+fork, below+further, depth+1)
	}
}

func isInterruption(outcome string) bool { return outcome == "paused" || outcome == "abandoned" }

// interruptionMark returns the prefix for the text of a trace, a call or a tool invocation that paused or was abandoned.
func interruptionMark(outcome string) string {
	if isInterruption(outcome) {
		return "(" + outcome + ") "
	}
	return ""
}

// sentStatus returns the sender's status and message, or "" if the outcome agrees with them.
func sentStatus(s *pb.Span) string {
	return strings.TrimSuffix(oneLine(s.GetSentStatus())+": "+oneLine(s.GetSentMessage()), ": ")
}

// HasDuration reports whether the duration of a span is known. A span that the server derives from a call or a tool
// invocation has the id of that node, and ends at its start if the node states no duration.
func HasDuration(s *pb.Span) bool {
	if s.GetStartTime() == nil || s.GetEndTime() == nil {
		return false
	}
	isDerived := s.SpanId == s.ResponseId || slices.Contains(s.NodeIds, s.SpanId)
	return !isDerived || s.EndTime.AsTime().After(s.StartTime.AsTime())
}

// spanDuration returns "" for a span without an end, and "-" for any other unknown duration.
func spanDuration(s *pb.Span) string {
	if s.GetEndTime() != nil && !HasDuration(s) {
		return "-"
	}
	return elapsed(s.GetStartTime(), s.GetEndTime())
}

// elapsed formats the time between two timestamps, or returns "" if one is unknown.
func elapsed(from, to *timestamppb.Timestamp) string {
	if from == nil || to == nil {
		return ""
	}
	d := to.AsTime().Sub(from.AsTime())
	if d < time.Millisecond {
		return d.Round(time.Microsecond).String()
	}
	return d.Round(time.Millisecond).String()
}

// SpanFields formats all that is kept of a span.
func SpanFields(s *pb.Span) string {
	var attributes []string
	values := s.GetAttributes().AsMap()
	for _, key := range slices.Sorted(maps.Keys(values)) {
		text, isText := values[key].(string)
		if !isText {
			raw, _ := MarshalValue(values[key]) // it was decoded from JSON
			text = string(raw)
		}
		attributes = append(attributes, Sanitize(key+"="+text))
	}
	return Fields("span", s.GetSpanId(), "parent", s.GetParentSpanId(), "name", s.GetName(), "kind", s.GetKind(),
		"started", Timestamp(s.GetStartTime()), "duration", spanDuration(s),
		"session", s.GetSessionId(), "response", s.GetResponseId(), "nodes", strings.Join(s.GetNodeIds(), "\n"),
		"outcome", s.GetOutcome(), "sent as", sentStatus(s), "error", s.GetError(), "warnings", strings.Join(s.GetWarnings(), "\n"),
		"input", s.GetInput(), "output", s.GetOutput(), "attributes", strings.Join(attributes, "\n"))
}
