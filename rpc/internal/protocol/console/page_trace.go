package console

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

const (
	spansPerPage = 200
	// A page builds its tree from the first defaultTraceSpans spans, or on request from maxTraceSpans.
	defaultTraceSpans = 2000
	maxTraceSpans     = 50_000
	// maxIndent is the depth from which a span is indented no further, and indentPixels the width of one level.
	maxIndent, indentPixels = 12, 12
	maxSessionSpans         = 50
)

// A spanRow is a span in the tree.
type spanRow struct {
	*pb.Span
	Indent int
	// Offset and Width are shares of the trace's duration. After is the time from the start of the trace.
	Offset, Width, After, Millis float64
	// Detail is the start of the text or the arguments of a derived span.
	Detail string
}

func newSpanRow(s *pb.Span) *spanRow {
	row := &spanRow{Span: s}
	if s.StartTime != nil {
		row.Millis = millisBetween(s.StartTime, s.EndTime)
	}
	return row
}

// Label returns the span's name, or a substitute.
func (s *spanRow) Label() string {
	if s.Name == "" && s.Kind == "llm" {
		return "model call"
	}
	return cmp.Or(excerpt(s.Name, 160), "unnamed")
}

// Class returns the CSS class of the span's color.
func (s *spanRow) Class() string {
	if s.GetError() != "" {
		return "failed"
	}
	classes := map[string]string{"llm": kindAssistant, "tool": kindTool, "retriever": "definitions", "": kindSystem}
	return cmp.Or(classes[s.GetKind()], kindUser)
}

// Turn returns the id of the response or tool invocation that the span is in the conversation, or "".
func (s *spanRow) Turn() string {
	if s.GetKind() == "tool" && len(s.GetNodeIds()) > 0 {
		return s.NodeIds[0]
	}
	return s.GetResponseId()
}

// linkToSpan returns the relative URL of the page of a trace that has a span, selected.
func linkToSpan(traceID, spanID string) string {
	return link("traces", traceID) + "?span=" + url.QueryEscape(spanID) + "#step"
}

type traceView struct {
	*pb.Trace
	Place tracePlace
	// Form is nil unless the user can score the trace.
	Form *reviewView
	// Turn is nil if the trace is not listed, and Step if there are no rows.
	Turn  *turn
	Step  *stepView
	Rows  []*spanRow
	Pager pager
	// Count is the number of spans that were read, and Truncated says that the trace has more.
	Count, Failed, Warned int
	Truncated, ReadsAll   bool
	Start                 *timestamppb.Timestamp
	Millis                float64
	Problem               string
}

// Timed reports whether the spans have places on a time axis.
func (t *traceView) Timed() bool { return t.Millis > 0 && (t.Turn == nil || !t.Turn.DurationUnknown) }

// IsAnswer reports whether a span is the call that gave the trace's answer.
func (t *traceView) IsAnswer(s *spanRow) bool {
	return t.Turn != nil && s.ResponseId != "" && s.ResponseId == t.Turn.ResponseId
}

// readTrace reads the spans of a trace by start time, without their content.
func (c *console) readTrace(v *visit, id string, all bool) (*traceView, error) {
	view := &traceView{ReadsAll: all}
	req := &pb.GetTraceRequest{TraceId: id, PageSize: defaultTraceSpans, WithoutContent: true}
	for page, err := range paging.Pages(v.ctx, c.traces.GetTrace, req) {
		if err != nil {
			return nil, err
		}
		for _, s := range page.GetSpans() {
			view.Rows = append(view.Rows, newSpanRow(s))
		}
		view.Trace = cmp.Or(view.Trace, page)
		view.Count = len(view.Rows)
		view.Truncated = page.GetNextPageToken() != ""
		if !all || view.Count >= maxTraceSpans {
			break
		}
	}
	v.readLocally()
	return view, nil
}

// measure counts the spans and places them on the time axis. A span without a start has no place.
func (t *traceView) measure() {
	for _, s := range t.Rows {
		if s.GetError() != "" {
			t.Failed++
		}
		if len(s.GetWarnings()) > 0 {
			t.Warned++
		}
		if s.StartTime != nil {
			t.Start = cmp.Or(t.Start, s.StartTime)
			s.After = millisBetween(t.Start, s.StartTime)
			t.Millis = max(t.Millis, s.After+s.Millis)
		}
	}
	for _, s := range t.Rows {
		s.Offset = ratio(s.After, t.Millis)
		s.Width = ratio(s.Millis, t.Millis)
	}
}

func millisBetween(from, to *timestamppb.Timestamp) float64 {
	return max(0, float64(to.AsTime().Sub(from.AsTime()))/float64(time.Millisecond))
}

// describeDerived completes the spans that stand for nodes of the turn: a call gets its speaker, and a tool its parent.
func (t *traceView) describeDerived() {
	if t.Turn == nil {
		return
	}
	rows := map[string]*spanRow{}
	for _, s := range t.Rows {
		rows[s.SpanId] = s
	}
	for _, e := range append(slices.Clip(t.Turn.Work), t.Turn.Answered) {
		if s := rows[e.ID]; s != nil {
			s.Name = cmp.Or(s.Name, e.Name)
			s.Detail = e.Summary
		}
		for _, tool := range e.Tools {
			if s := rows[tool.ID]; s != nil {
				s.ParentSpanId = e.ID
				s.Detail = tool.Summary
			}
		}
	}
}

// inTreeOrder returns each span before its children. A span whose parent is missing is a root, as is the earliest that
// remains of a cycle.
func inTreeOrder(rows []*spanRow) (ordered []*spanRow) {
	children, waiting := map[string][]*spanRow{}, map[string]bool{}
	for _, s := range rows {
		children[s.ParentSpanId] = append(children[s.ParentSpanId], s)
		waiting[s.SpanId] = true
	}
	var add func(s *spanRow, depth int)
	add = func(s *spanRow, depth int) {
		if !waiting[s.SpanId] {
			return
		}
		waiting[s.SpanId] = false
		s.Indent = min(depth, maxIndent) * indentPixels
		ordered = append(ordered, s)
		for _, child := range children[s.SpanId] {
			add(child, depth+1)
		}
	}
	for _, s := range rows {
		if _, hasParent := waiting[s.ParentSpanId]; !hasParent {
			add(s, 0)
		}
	}
	for _, s := range rows {
		add(s, 0)
	}
	return ordered
}

// selectSpan reads the span that the address names, and keeps the page of rows that has it. Without one, it keeps the page
// at start and selects from that. A span that is not among the rows is added at their end.
func (t *traceView) selectSpan(b *builder, start int) (err error) {
	if id := b.v.Param("span"); id != "" {
		t.Step, err = b.step(t.TraceId, id)
		if err != nil {
			return err
		}
		start = slices.IndexFunc(t.Rows, func(s *spanRow) bool { return s.SpanId == t.Step.SpanId })
		if start < 0 {
			start = len(t.Rows)
			t.Rows = append(t.Rows, t.Step.spanRow)
		}
	}
	t.Pager = pagerAt(start, spansPerPage, len(t.Rows))
	t.Rows = t.Rows[t.Pager.Start:t.Pager.End()]
	if t.Step == nil && len(t.Rows) > 0 {
		t.Step, err = b.step(t.TraceId, t.defaultSpan().SpanId)
	}
	return err
}

// defaultSpan returns the last row that failed, which follows the parents that failed with it, or else the answer.
func (t *traceView) defaultSpan() *spanRow {
	for _, s := range slices.Backward(t.Rows) {
		if s.Error != "" {
			return s
		}
	}
	return t.Rows[max(0, slices.IndexFunc(t.Rows, t.IsAnswer))]
}

func (c *console) tracePage(v *visit) error {
	v.Section = "traces"
	return c.showTrace(v, v.r.PathValue("id"), tracePlace{})
}

func (c *console) showTrace(v *visit, id string, place tracePlace) error {
	start, err := v.number("start", 0)
	if err != nil {
		return err
	}
	b := c.newBuilder(v, previewLimits)
	if v.Param("only") == "step" { // console.js replaces only the selected step
		if v.Param("span") == "" {
			return badRequest("only=step needs the parameter span.")
		}
		step, err := b.step(id, v.Param("span"))
		if err != nil {
			return err
		}
		return v.show("trace", "Step", &traceView{Step: step, Problem: problem(b.err)})
	}
	onlyProblems := v.Param("only") == "problems"
	view, err := c.readTrace(v, id, onlyProblems || v.Param("all") != "" || start >= defaultTraceSpans)
	if err != nil {
		return err
	}
	view.measure()
	view.Turn = b.turn(view.TraceId)
	view.Form, err = c.reviewForm(v, view.Turn)
	b.note(err)
	if view.Form != nil && place.Position > 0 {
		if condition := view.Form.resumeCondition(v); condition != "" {
			return v.redirect(v.withParams("score", condition))
		}
		v.setParams("criteria", view.Form.CriteriaText) // a review keeps its criteria while the team's change
	}
	view.Place = place
	b.note(c.addNeighbors(v, &view.Place, view.TraceId))
	view.describeDerived()
	view.Rows = inTreeOrder(view.Rows)
	if onlyProblems {
		view.Rows = slices.DeleteFunc(view.Rows, func(s *spanRow) bool { return s.GetError() == "" && len(s.GetWarnings()) == 0 })
	}
	if err := view.selectSpan(b, start); err != nil {
		return err
	}
	view.Problem = problem(b.err)
	v.setParams("span", "") // the links to other pages must not select the span again
	title := "Trace"
	if view.Turn != nil && view.Turn.RootSpanId != "" {
		title = cmp.Or(excerpt(view.Turn.Name, 140), title)
	}
	return v.show("trace", title, view)
}

// addSpan links the entry of a response or a span to its trace, and adds the span's warnings.
func (b *builder) addSpan(e *entry, n *pb.Node) {
	traceID := stored.TraceID(n)
	spanID := cmp.Or(stored.Call(n).GetSpanId(), stored.Span(n).GetSpanId())
	if traceID == "" || spanID == "" {
		return
	}
	reply, err := b.traces.GetTrace(b.v.ctx, &pb.GetTraceRequest{TraceId: traceID, SpanId: spanID, PageSize: 1, WithoutContent: true})
	if err == nil {
		e.Trace = linkToSpan(traceID, spanID)
		e.Warnings = reply.Spans[0].GetWarnings()
	} else if !hasStatus(err, http.StatusNotFound) {
		b.note(err)
	}
}

// latestTraces returns the traces of a session's newest spans. A session without calls has no other link to them.
func (b *builder) latestTraces(sessionID string) (ids []string) {
	reply, err := b.graph.Query(b.v.ctx, &pb.QueryRequest{
		SessionId: &sessionID, NodeType: stored.SpanType.Enum(), Limit: maxSessionSpans, SkipTotal: true,
	})
	b.note(err)
	if reply.GetNextPageToken() != "" {
		b.v.noteCut("Only the traces of the newest %d spans are listed.", len(reply.Nodes))
	}
	for _, n := range reply.GetNodes() {
		if id := stored.TraceID(n); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids
}
