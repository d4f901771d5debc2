package importer

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/otlp"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
)

// otlpFile reads OTLP/JSON as the file exporter of the OpenTelemetry Collector writes it: one export request on each line.
// A trace may be spread over several, so all of them are one item.
type otlpFile struct{}

func (otlpFile) claims(h head) claim {
	if f := h.first().fields; f.either("resourceSpans") != nil || f.either("resourceLogs") != nil {
		return claimPart
	}
	return claimNone
}

// A spanGroup is the calls and tool runs of one session.
type spanGroup struct {
	key        []string
	calls      []*record.Call
	executions []*record.Execution
}

func (otlpFile) read(it *item, out *scribe) error {
	var file otlp.File
	for i, raw := range it.list {
		f, _ := parseFields(raw)
		problems, err := file.Add(raw, f.either("resourceLogs") != nil)
		if err != nil {
			problems = "is not an OTLP export request: " + cutText(err.Error(), 200)
		}
		if problems != "" {
			out.problem(fmt.Sprintf("request %d", i+1), "%s", problems)
		}
	}
	calls, executions, incomplete := file.Finish()
	for _, id := range incomplete {
		out.problem("span "+id, "has log records of messages, but none of an answer")
	}
	if len(calls) == 0 {
		out.problem("", "has no span of a model call in a known convention")
	}
	groups := groupCalls(mergeReports(calls))
	byKey, byTrace := map[string]*spanGroup{}, map[string]*spanGroup{}
	for _, g := range groups {
		for _, c := range g.calls {
			byKey[c.SessionKey], byTrace[c.TraceID] = g, g
		}
	}
	delete(byKey, "")
	slices.SortStableFunc(executions, func(a, b *record.Execution) int { return a.Start.Compare(b.Start) })
	for _, e := range executions {
		if g := cmp.Or(byKey[e.SessionKey], byTrace[e.TraceID]); g != nil {
			g.executions = append(g.executions, e)
		} else {
			out.problem("span "+e.SpanID, "is a run of tool %q in a trace without a model call", cutLong(e.Name))
		}
	}
	for _, g := range groups {
		g.write(out)
	}
	return nil
}

// groupCalls assigns calls to sessions. One without a session key joins the other calls of its trace, or else the one
// call whose input and output its history repeats.
func groupCalls(calls []*record.Call) (groups []*spanGroup) {
	byKey, byHistory := map[[2]string]*spanGroup{}, map[string][]*spanGroup{}
	for _, c := range calls {
		key := [2]string{"session", c.SessionKey}
		if c.SessionKey == "" {
			key = [2]string{"trace", cmp.Or(c.TraceID, c.CallID, strconv.FormatInt(c.End.UnixNano(), 10))}
		}
		history, continued := c.Service, []*spanGroup(nil)
		for i, m := range slices.Concat(c.Input, c.Output) {
			if m.Role.IsPrompt() || m.Role == message.Assistant {
				history = sum([]byte(history), []byte(digestOf(m)))
				if i < len(c.Input) && byHistory[history] != nil {
					continued = byHistory[history]
				}
			}
		}
		if byKey[key] == nil && c.SessionKey == "" && len(continued) == 1 {
			byKey[key] = continued[0]
		} else if byKey[key] == nil {
			byKey[key] = &spanGroup{key: key[:]}
			groups = append(groups, byKey[key])
		}
		byKey[key].calls = append(byKey[key].calls, c)
		if len(c.Input) > 0 && len(c.Output) > 0 {
			byHistory[history] = append(byHistory[history], byKey[key])
		}
	}
	return groups
}

// mergeReports joins the reports of one call, and orders the calls by time. A call is reported twice by its span and its
// log records, or by a span of a framework around one of an SDK.
func mergeReports(reports []*record.Call) (calls []*record.Call) {
	bySpan, byParent, byID := map[string]*record.Call{}, map[string]*record.Call{}, map[string]*record.Call{}
	for _, c := range reports {
		span, parent := c.TraceID+c.SpanID, c.TraceID+c.ParentSpanID
		known := bySpan[span]
		if near := cmp.Or(bySpan[parent], byParent[span]); known == nil && near != nil && sameCall(near, c) {
			known = near
		}
		if same := byID[c.CallID]; known == nil && same != nil && !same.Start.After(c.End) && !c.Start.After(same.End) {
			known = same // some providers repeat ids, so the times must overlap
		}
		if known == nil || c.SpanID == "" {
			known, calls = c, append(calls, c)
		}
		bySpan[span] = known
		if c.ParentSpanID != "" {
			byParent[parent] = known
		}
		if c.CallID != "" {
			byID[c.CallID] = known
		}
		if len(c.Input) > len(known.Input) {
			known.Input = c.Input
		}
		if len(known.Output) == 0 {
			known.Output = c.Output
		}
		known.Usage, known.Model, known.Error = cmp.Or(known.Usage, c.Usage), cmp.Or(known.Model, c.Model), cmp.Or(known.Error, c.Error)
		known.SessionKey, known.Agent = cmp.Or(known.SessionKey, c.SessionKey), cmp.Or(known.Agent, c.Agent)
	}
	slices.SortStableFunc(calls, func(a, b *record.Call) int { return cmp.Or(a.Start, a.End).Compare(cmp.Or(b.Start, b.End)) })
	return calls
}

func sameCall(a, b *record.Call) bool {
	return a.CallID != "" && a.CallID == b.CallID || a.Usage != nil && b.Usage != nil && a.Usage.Prompt == b.Usage.Prompt && a.Usage.Completion == b.Usage.Completion ||
		len(a.Output) > 0 && len(b.Output) > 0 && digestOf(a.Output[0]) == digestOf(b.Output[0])
}

func (g *spanGroup) write(out *scribe) {
	first := g.calls[0]
	spec := sessionSpec{where: "trace " + first.TraceID, key: g.key, created: inRange(cmp.Or(first.Start, first.End)), metadata: pairsOf(first.SessionMetadata)}
	if first.SessionKey != "" {
		spec.metadata = append(spec.metadata, entry("session_key", first.SessionKey))
	}
	t := newTranscript(out.session(spec))
	t.adoptsResults = true
	for _, c := range g.calls {
		for len(g.executions) > 0 && t.last != nil && g.executions[0].Start.Before(cmp.Or(c.Start, c.End)) {
			t.addRun(runOf(g.executions[0]))
			g.executions = g.executions[1:]
		}
		t.addCall(callOf(c))
	}
	for _, e := range g.executions {
		t.addRun(runOf(e))
	}
}

func callOf(c *record.Call) modelCall {
	where := "span " + c.SpanID
	call := modelCall{key: c.TraceID + c.SpanID, start: inRange(cmp.Or(c.Start, c.End)), input: fromParsed(where, c.Input)}
	temperature, maxTokens := message.Sampling(c.Parameters)
	call.settings = promptSpec{model: c.Model, temperature: temperature, tools: message.ToolNames(c.Tools)}
	if maxTokens != nil && *maxTokens < math.MaxInt32 {
		call.settings.maxTokens = int64(*maxTokens)
	}
	if len(c.Input) == 0 { // content was not captured
		call.input = []*chatMessage{newMessage(where, message.User, "")}
	}
	call.output = withDetails(fromParsed(where, c.Output), details{time: inRange(c.End), model: c.Model, finish: c.FinishReason, failure: c.Error,
		usage: usageFrom(c.Usage), latencyMs: elapsed(inRange(c.Start), inRange(c.End))}, where)
	for _, m := range call.output {
		m.agent, m.custom = c.Agent, append(pairsOf(c.Metadata), entry("trace_id", c.TraceID), entry("span_id", c.SpanID))
	}
	return call
}

func runOf(e *record.Execution) toolRun {
	where := "span " + e.SpanID
	run := toolRun{key: e.TraceID + e.SpanID, tookMs: elapsed(inRange(e.Start), inRange(e.End)),
		call: callSpec{where: where, callID: e.ToolCallID, name: e.Name, parameters: e.Arguments, time: inRange(e.Start)}}
	if e.Result != nil || e.Failed {
		run.result = &resultSpec{where: where, text: cmp.Or(e.Error, *cmp.Or(e.Result, new(""))), failed: e.Failed}
	}
	return run
}

func pairsOf(m map[string]string) (pairs []pair) {
	for _, key := range slices.Sorted(maps.Keys(m)) {
		pairs = append(pairs, entry(key, m[key]))
	}
	return pairs
}
