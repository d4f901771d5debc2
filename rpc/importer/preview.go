package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/traffic"
)

// A preview is counted and begun anew after so many bytes or events. A session on both sides then counts twice.
const (
	maxPreviewBytes  = MaxConversationBytes
	maxPreviewEvents = 10_000
)

// A preview runs the server's ingestion on an empty graph in memory. It shows the records that the files produce,
// regardless of what is already stored, and needs no server.
type preview struct {
	run           *importRun
	engine        *txn.Engine // nil while the preview is empty
	bytes, events int
	// sources has the first file of each trace.
	sources map[string]string
	// records is the number of nodes and edges that were counted.
	records   int64
	restarted bool
}

func (p *preview) add(
	ctx context.Context, req *pb.ImportRequest, events []records.Event, source string,
) (_ *pb.ImportResponse, err error) {
	if p.bytes >= maxPreviewBytes || p.events >= maxPreviewEvents {
		err = p.close(ctx)
		if !p.restarted {
			p.run.note(Note{Source: source, Reason: "the summary is counted in parts from here on, so it may count a session twice; each is stored once"})
		}
		p.restarted = true
	}
	if p.engine == nil && err == nil {
		p.bytes = 0
		p.events = 0
		p.sources = map[string]string{}
		p.engine, err = txn.OpenMemory(context.WithoutCancel(ctx), time.Now)
	}
	if err != nil {
		return nil, err
	}
	p.bytes = p.bytes + proto.Size(req)
	p.events += len(events)
	for _, e := range events {
		if e.Call == nil {
			p.sources[e.Trace] = cmp.Or(p.sources[e.Trace], source)
		}
	}
	reply := &pb.ImportResponse{}
	options := otlp.Options{Pipeline: ingest.Pipeline{StoreScores: score.Store}} // runs need the server's datasets
	return reply, traffic.Import(txn.ForTenant(ctx, graph.DefaultTenant), p.engine, options, req, reply)
}

// close adds the records to the summary, checks them, and discards the graph.
func (p *preview) close(ctx context.Context) (err error) {
	e := p.engine
	if e == nil {
		return nil
	}
	p.engine = nil
	defer func() { err = errors.Join(err, e.Machine.Close()) }()
	st, err := e.OpenSnapshot(txn.ForTenant(context.WithoutCancel(ctx), graph.DefaultTenant))
	if err != nil {
		return err
	}
	defer st.Close()
	summary := &p.run.summary
	before := p.run.summary.Records()
	findings := map[string]*traceFindings{}
	for _, source := range p.sources {
		findings[source] = &traceFindings{timed: map[string][]timedCall{}}
	}
	repeated := map[string]string{}
	ofSession := map[string]*traceFindings{}
	called, toolCalls := map[string]bool{}, map[string]int{}
	for n, err := range stored.Walk(st.Graph, graph.Walk{}) {
		if err != nil {
			return err
		}
		summary.count(n.Node)
		isCountedTool := n.GetToolInvocation() != nil && !n.GetRecording().GetInferred()
		if id := n.GetRecording().GetToolCallId(); isCountedTool && len(id) >= records.MinUniqueIDBytes {
			toolCalls[n.SessionId+id]++
			if toolCalls[n.SessionId+id] > 1 {
				repeated[n.SessionId] = id
			}
		}
		if call := stored.Call(n.Node); call.GetTraceId() != "" && p.sources[call.TraceId] != "" {
			called[call.TraceId] = true
			ofSession[n.SessionId] = findings[p.sources[call.TraceId]]
			if err := findings[p.sources[call.TraceId]].checkCall(st.Graph, n.Node); err != nil {
				return err
			}
		}
	}
	for session, f := range ofSession {
		f.repeated = max(f.repeated, repeated[session])
	}
	edges, err := st.Graph.CountEdges()
	summary.Edges += edges
	p.records += summary.Records() - before
	for trace, source := range p.sources {
		kept, failed := recorded.Trace{View: st.Graph, ID: trace}.Exists()
		err = cmp.Or(err, failed)
		if kept || called[trace] {
			findings[source].kept++
		} else if trace != "" {
			findings[source].dropped++
		}
	}
	for _, source := range slices.Sorted(maps.Keys(findings)) {
		findings[source].report(p.run, source)
	}
	return err
}

// traceFindings is the self-check of the traces of one file.
type traceFindings struct {
	// kept and dropped count traces.
	kept, dropped int
	// Of the calls, empty have no text at all, and misread have text that was not understood. example describes one.
	calls, empty, misread int
	example               string
	// repeated is the id of a tool call that one session has twice.
	repeated string
	// timed has the calls of each trace.
	timed map[string][]timedCall
}

// A timedCall has what shows whether two spans report one call.
type timedCall struct {
	span, id, output            string
	start, end                  time.Time
	hasText, hasModel, hasUsage bool
}

// repeats reports whether c lasts throughout inner, and has the same answer or only summarizes it.
func (c timedCall) repeats(inner timedCall) bool {
	idsDiffer := c.id != "" && inner.id != "" && c.id != inner.id
	endsTooEarly := !c.start.Before(c.end) || inner.end.After(c.end)
	if c.span == inner.span || endsTooEarly || idsDiffer {
		return false
	}
	// One report of a tool call may lack its id, so such answers match if their durations are within 1%.
	coincide := c.end.Sub(c.start)-inner.end.Sub(inner.start) <= c.end.Sub(c.start)/100
	sameToolCall := coincide && !c.hasText && !inner.hasText
	bothAnswered := c.output != "" && inner.output != ""
	isSame := bothAnswered && (c.output == inner.output || sameToolCall)
	isSummary := !c.hasModel && !c.hasUsage
	innerIsDetailed := inner.hasModel && inner.hasUsage
	return isSame || isSummary && innerIsDetailed
}

// doubledCalls counts the calls that repeat another, and describes one. Ingestion merges sibling spans only if
// the file names their instrumentations.
func (f *traceFindings) doubledCalls() (n int, example string) {
	const maxCompared = 16
	for _, trace := range slices.Sorted(maps.Keys(f.timed)) {
		calls := f.timed[trace]
		slices.SortStableFunc(calls, func(a, b timedCall) int { return cmp.Or(a.start.Compare(b.start), b.end.Compare(a.end)) })
		for i, outer := range calls {
			later := calls[i+1 : min(len(calls), i+1+maxCompared)]
			if at := slices.IndexFunc(later, outer.repeats); at >= 0 {
				n++
				example = fmt.Sprintf("span %s repeats span %s", outer.span, later[at].span)
			}
		}
	}
	return n, example
}

// serializedMessage matches a text that is a message in JSON or as Python prints it, or several with their roles.
var serializedMessage = regexp.MustCompile(`^(?s)([\[{].{0,300}["'](role|tool_calls|function)["']: ?["'\[{]|role='|(system|developer): .*\nuser: )`)

func (f *traceFindings) checkCall(view graph.View, response *pb.Node) error {
	call := stored.Call(response)
	span, err := recorded.Trace{View: view, ID: call.TraceId}.Span(call.SpanId)
	prompt, failed := stored.In(view)(response.GetResponse().GetPromptId())
	noInput := call.InputCount == 0
	noOutput := call.OutputDigest == nil && !call.Failed
	attributes := stored.Span(span).GetAttributes()
	fault := ""
	for _, key := range slices.Sorted(maps.Keys(attributes)) {
		const minSpaces = 3
		incomplete := noInput || noOutput
		if incomplete && strings.Count(attributes[key], " ") >= minSpaces && len(attributes[key]) > len(attributes[fault]) {
			fault = key
		}
	}
	switch {
	case fault != "":
		fault = fmt.Sprintf("has no input or no output, and its attribute %q was not understood", truncate.Bytes(fault, 100))
	case serializedMessage.MatchString(prompt.GetPrompt().GetContent()):
		fault = "has an input in an unknown form, which is stored as text"
	case serializedMessage.MatchString(response.GetResponse().GetContent()):
		fault = "has an output in an unknown form, which is stored as text"
	case noInput && noOutput:
		f.empty++
	}
	f.calls++
	if r := response.GetResponse(); call.StartTime != nil {
		f.timed[call.TraceId] = append(f.timed[call.TraceId], timedCall{
			span: call.SpanId, id: call.CallId, output: string(call.OutputDigest),
			start: call.StartTime.AsTime(), end: r.Timestamp.AsTime(),
			hasText: r.Content != "", hasModel: r.Metadata.GetModel() != "unknown", hasUsage: r.TokenUsage.GetTotalTokens() > 0,
		})
	}
	if fault != "" {
		f.misread++
		f.example = "span " + call.SpanId + " " + fault
	}
	return cmp.Or(err, failed)
}

func (f *traceFindings) report(run *importRun, source string) {
	finding := func(format string, args ...any) Problem {
		return Problem{Source: source, Reason: fmt.Sprintf(format, args...)}
	}
	switch {
	case f.kept == 0 && f.dropped > 0:
		run.problem(finding("has no span of a model call in a known convention"))
		return
	case f.kept > 0 && f.calls == 0:
		run.warn(finding("has no model call: its spans are stored, but no prompt or response"))
	case f.misread > 0:
		run.warn(finding("%d of %s %s read only in part: %s", f.misread, plural.Count(f.calls, "model call"),
			plural.Choose(f.misread, "was", "were"), f.example))
	case f.empty > 0:
		run.warn(finding("%d of %s %s no text of a prompt or an answer", f.empty, plural.Count(f.calls, "model call"),
			plural.Choose(f.empty, "has", "have")))
	}
	if n, example := f.doubledCalls(); n > 0 {
		run.warn(finding("%d of %s may be stored twice: %s", n, plural.Count(f.calls, "model call"), example))
	}
	if f.repeated != "" {
		run.warn(finding("tool call %q is stored twice: two spans report its message in different forms", f.repeated))
	}
	if f.dropped > 0 {
		run.note(Note(finding("%s %s no span of a model, a tool or an agent, and %s not stored",
			plural.Count(f.dropped, "trace"), plural.Choose(f.dropped, "has", "have"),
			plural.Choose(f.dropped, "is", "are"))))
	}
}
