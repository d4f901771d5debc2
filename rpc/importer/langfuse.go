package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/rawjson"
)

// langfuse reads traces that were exported from Langfuse, with their observations. A generation is a model call, a tool or a
// span with "tool" in its name is a tool run, an agent is an agent. Other spans have no record: their names are in the
// path of what is below them.
//
// Traces of one session of Langfuse are one session, in whatever file they stand; one without is a session by itself.
type langfuse struct{}

func (langfuse) claims(h head) claim {
	f := h.first().fields
	if f.isObservation() && f.firstText("traceId") != "" {
		return claimPart
	}
	t := traceOf(f)
	if t == nil || !anyMessage(t.observations, fields.isObservation) && (len(t.observations) > 0 || !t.present("timestamp")) {
		return claimNone
	}
	if t.firstText("sessionId") != "" { // its inputs may repeat the other traces of its session
		return claimPart
	}
	return claimWhole
}

// A trace is a trace with its observations.
type trace struct {
	fields
	observations []json.RawMessage
	start        *timestamppb.Timestamp
}

// traceOf finds a trace and its observations, beside it or in it.
func traceOf(f fields) *trace {
	if inner := f.object("trace"); inner.firstText("id") != "" && f.present("observations") {
		return &trace{fields: inner, observations: elements(f["observations"])}
	}
	if f.firstText("id") == "" || !f.present("timestamp") {
		return nil
	}
	if list := elements(f["observations"]); len(list) > 0 && list[0][0] != '"' {
		return &trace{fields: f, observations: list}
	}
	// Lists of traces name their observations or say nothing of them. A table has no member for an empty cell.
	_, exported := f["sessionId"]
	if (exported || f.present("projectId") || f.present("bookmarked")) && (f.present("input") || f.present("output")) || f.present("observations") {
		return &trace{fields: f}
	}
	return nil
}

func (f fields) isObservation() bool {
	return f.firstText("type") != "" && f.firstText("id") != "" && f.present("startTime")
}

func (langfuse) read(it *item, out *scribe) error {
	list := it.list
	if list == nil {
		list = []json.RawMessage{it.raw}
	}
	readTraces(list, out)
	return nil
}

// readTraces reads traces, and observations that are listed apart from theirs.
func readTraces(list []json.RawMessage, out *scribe) {
	var traces []*trace
	byID := map[string]*trace{}
	for _, raw := range list {
		f, _ := parseFields(raw)
		next := traceOf(f)
		if next == nil || f.present("traceId") {
			next = &trace{fields: f.only("sessionId", "projectId", "userId").with("id", f["traceId"]).with("timestamp", f["startTime"]), observations: []json.RawMessage{raw}}
		}
		next.start = out.time(next.fields, "timestamp")
		known := byID[next.firstText("id")]
		if known == nil {
			byID[next.firstText("id")], traces = next, append(traces, next)
			continue
		}
		for key, raw := range next.fields {
			if !known.filled(key) || key == "timestamp" && next.start != nil && compareTimes(next.start, known.start) < 0 {
				known.fields[key] = raw
			}
		}
		known.observations, known.start = append(known.observations, next.observations...), out.time(known.fields, "timestamp")
	}
	slices.SortStableFunc(traces, func(a, b *trace) int { return compareTimes(a.start, b.start) })
	sessions := map[[2]string]*transcript{}
	for _, one := range traces {
		t := &traceWriter{trace: one, name: fmt.Sprintf("trace %q", cutLong(one.firstText("id")))}
		rest := flatten(one.without("observations", "input", "output", "metadata", "updatedAt"))
		key := [2]string{one.firstText("projectId"), one.firstText("sessionId")}
		switch {
		case key[1] == "" && out.row.name == FormatLangSmith:
			t.transcript = newTranscript(out.session(sessionSpec{where: t.name, key: []string{"trace", one.firstText("id")}, created: one.start, metadata: rest}))
		case key[1] == "":
			t.transcript = newTranscript(out.session(sessionSpec{where: t.name, content: one.only("id", "projectId", "name", "timestamp").encode(),
				created: one.start, metadata: rest}))
		default:
			if sessions[key] == nil {
				sessions[key] = newTranscript(out.session(sessionSpec{where: t.name, key: key[:], created: one.start,
					metadata: flatten(one.pick("sessionId", "projectId", "userId"))}))
			}
			t.transcript, t.notes = sessions[key], prefixed("trace.", rest)
		}
		t.write()
	}
}

// An observation is a step of a trace.
type observation struct {
	fields
	where, id, kind, name string
	start, end            *timestamppb.Timestamp
	parent                *observation
}

// A traceWriter writes one trace into its session.
type traceWriter struct {
	*transcript
	trace *trace
	name  string
	// notes go to the first prompt.
	notes []pair
}

func (t *traceWriter) write() {
	t.adoptsResults = true
	steps := t.steps()
	var spans []string
	for _, o := range steps {
		if o.kind == "" {
			spans = append(spans, o.name)
		}
	}
	if len(spans) > 0 {
		t.notes = append(t.notes, entry("spans", strings.Join(spans, ", ")))
	}
	t.notes = append(t.notes, flatten(t.trace.pick("metadata"))...)
	generations := slices.DeleteFunc(slices.Clone(steps), func(o *observation) bool { return o.kind != kindGeneration })
	called := len(generations) == 0
	if !called {
		// The trace's own input and output stand in for those that were not captured, and are otherwise metadata.
		for _, key := range []string{"input", "output"} {
			if o := generations[0]; len(generations) == 1 && !o.filled(key) {
				o.fields = o.with(key, t.trace.fields[key])
			} else if t.trace.filled(key) {
				t.notes = append(t.notes, entry("trace."+key, textOf(unquoted(t.trace.fields[key]))))
			}
		}
	}
	if called && !t.writeWithoutGeneration(steps) {
		return
	}
	var early []*observation // tool runs before any generation
	for _, o := range steps {
		switch {
		case o.kind == kindGeneration:
			t.generation(o)
			for _, run := range early {
				t.tool(run)
			}
			called, early = true, nil
		case o.kind == kindTool && called:
			t.tool(o)
		case o.kind == kindTool:
			early = append(early, o)
		case o.kind == kindAgent:
			if agent := t.agent(agentSpec{name: o.name}); o.speaker() != "" && called && t.last != nil { // an agent under an agent
				t.transfersTo(t.last.responseRef, agent, handoff{reason: "span"})
			}
		}
	}
}

// writeWithoutGeneration writes the input and output of the trace, or else of its first span, as a call.
func (t *traceWriter) writeWithoutGeneration(steps []*observation) bool {
	o := &observation{fields: t.trace.only("input", "output"), where: t.name, id: t.trace.firstText("id"), start: t.trace.start}
	if !o.filled("input") && !o.filled("output") {
		if at := slices.IndexFunc(steps, func(o *observation) bool { return o.kind != kindTool && (o.filled("input") || o.filled("output")) }); at >= 0 {
			o = steps[at]
		} else if !slices.ContainsFunc(steps, func(o *observation) bool { return o.kind == kindTool }) {
			t.problem(t.name, "has neither a generation nor an input")
			return false
		}
	}
	t.generation(o)
	return true
}

// steps puts the observations in the order of time, and finds their parents.
func (t *traceWriter) steps() []*observation {
	var steps []*observation
	byID := make(map[string]*observation)
	for i, raw := range t.trace.observations {
		where := fmt.Sprintf("%s, observation %d", t.name, i+1)
		f, err := parseFields(raw)
		if err != nil || f.firstText("type") == "" {
			t.problem(where, "is no observation: it has no type")
			continue
		}
		o := &observation{fields: f, where: where, id: f.firstText("id"), name: f.firstText("name"), start: t.time(f, "startTime"), end: t.time(f, "endTime")}
		o.kind = kindOf(f.firstText("type"), o.name)
		if byID[o.id] == nil || o.id == "" {
			steps, byID[o.id] = append(steps, o), o
		}
	}
	for _, o := range steps {
		if parent := byID[o.firstText("parentObservationId")]; parent != o && o.firstText("parentObservationId") != "" {
			o.parent = parent
		}
	}
	for _, o := range steps {
		for p := range o.above { // a span around tool runs or generations is not one itself
			if o.kind != "" && p.kind == kindTool && !strings.EqualFold(p.firstText("type"), kindTool) {
				p.kind = ""
			}
		}
	}
	slices.SortStableFunc(steps, func(a, b *observation) int { return compareTimes(a.start, b.start) })
	return steps
}

const (
	kindGeneration = "generation"
	kindTool       = "tool"
	kindAgent      = "agent"
)

// kindOf is what an observation becomes; empty is nothing.
func kindOf(kind, name string) string {
	switch kind = strings.ToLower(kind); kind {
	case kindGeneration, kindAgent, kindTool:
		return kind
	case "span":
		if strings.Contains(strings.ToLower(name), "tool") {
			return kindTool
		}
	}
	return ""
}

// above yields the ancestors, the nearest first. Parents in corrupt files may form a cycle.
func (o *observation) above(yield func(*observation) bool) {
	for range maxNestedSpans {
		o = o.parent
		if o == nil || !yield(o) {
			return
		}
	}
}

// speaker is the name of the agent that an observation stands under, or "".
func (o *observation) speaker() string {
	for p := range o.above {
		if p.kind == kindAgent {
			return p.name
		}
	}
	return ""
}

// custom has the id of an observation and the names of its ancestors, the outermost first.
func (o *observation) custom() []pair {
	var names []string
	for p := range o.above {
		names = append(names, p.name)
	}
	slices.Reverse(names)
	pairs := []pair{entry("observation_id", o.id), entry("name", o.name), entry("path", strings.Join(names, "/"))}
	return slices.DeleteFunc(pairs, func(p pair) bool { return p.value == "" })
}

// generation writes what a model was asked and what it answered.
func (t *traceWriter) generation(o *observation) {
	c := t.inputOf(o)
	request := o.embeddedObject("modelParameters").only("temperature", "max_tokens", "max_completion_tokens", "tools")
	maps.Copy(request, c.rest)
	c.rest = request
	call := t.readCall(c, o.where)
	call.key, call.start = t.trace.firstText("id")+" "+o.id, cmp.Or(o.start, t.trace.start)
	call.settings.model = cmp.Or(o.firstText("model", "providedModelName"), call.settings.model)
	call.settings.custom = slices.Concat(t.notes, o.custom(), flatten(o.pick("modelParameters", "promptName", "promptVersion").without("tools")))
	t.notes = nil
	if len(call.input) == 0 {
		call.input = []*chatMessage{newMessage(o.where, message.User, "")}
	}
	raw := unquoted(o.fields["output"])
	output := t.readAnswer(raw, o.where, 0)
	if o.filled("output") && (output == nil || slices.ContainsFunc(output, func(m *chatMessage) bool { return m.problem != nil })) {
		output = []*chatMessage{newMessage(o.where, message.Assistant, textOf(raw))}
	}
	// Durations are the time between the ends, because latency is in seconds or milliseconds by version.
	d := details{time: o.end, model: call.settings.model, usage: usageIn(o.fields), latencyMs: o.took()}
	if o.firstText("level") == "ERROR" {
		d.failure = cmp.Or(o.firstText("statusMessage"), "error")
	}
	call.output = withDetails(withoutRepeats(output, call.input, nil), d, o.where)
	for _, m := range call.output {
		m.time, m.agent, m.custom = cmp.Or(o.end, m.time), cmp.Or(o.speaker(), m.agent), slices.Concat(m.custom, o.custom(), o.details())
	}
	t.addCall(call)
}

// inputOf finds the messages in the input of a generation. An input without any is one prompt.
func (t *traceWriter) inputOf(o *observation) *conversation {
	raw := unquoted(o.fields["input"])
	f, _ := parseFields(embedded(raw))
	if f.unwrapped().isMessage() {
		raw, f = listOf([]json.RawMessage{embedded(raw)}), nil
	}
	c := findRequest(fields{"messages": raw}, 0)
	if f != nil {
		c = findRequest(f, 0)
	}
	if c == nil {
		return &conversation{prompt: textOf(raw)}
	}
	// Langfuse lists tool definitions as messages.
	c.messages = slices.DeleteFunc(c.messages, func(m fields) bool { return m.hasRole(message.Tool) && m.object("content").present("function") })
	return c
}

// unquoted decodes a string that was encoded as JSON twice, as the cells of an exported table are.
func unquoted(raw json.RawMessage) json.RawMessage {
	if text, _ := rawjson.String(raw); len(text) > 1 && text[0] == '"' && json.Valid([]byte(text)) {
		return json.RawMessage(strings.TrimSpace(text))
	}
	return raw
}

// textOf returns the one text in a value, such as the only argument of a traced function; else the value as JSON.
func textOf(raw json.RawMessage) string {
	for inner, depth := embedded(raw), 0; depth < maxEnvelopes; depth++ {
		if text, ok := rawjson.String(inner); ok {
			return text
		}
		values := elements(inner)
		f, _ := parseFields(inner)
		for key, value := range f {
			if f.filled(key) {
				values = append(values, value)
			}
		}
		if len(values) != 1 {
			break
		}
		inner = values[0]
	}
	return fields{"": raw}.value("")
}

// tool writes the run of a tool.
func (t *traceWriter) tool(o *observation) {
	attributes := o.embeddedObject("metadata").object("attributes")
	run := toolRun{key: t.trace.firstText("id") + " " + o.id, tookMs: o.took(), call: callSpec{where: o.where, name: cmp.Or(attributes.firstText("tool.name", "gen_ai.tool.name"), o.name),
		time: o.start, parameters: cmp.Or(o.value("input"), attributes.value("tool.parameters")), metadata: append(o.custom(), o.details()...)}}
	text, failed := o.value("output"), o.firstText("level") == "ERROR"
	if m := unwrapMessage(o.fields["output"]); m.hasRole(message.Tool) && m.present("content") { // LangChain returns a message
		text, run.call.callID = m.value("content"), m.firstText("tool_call_id")
	}
	if failed || o.present("output") {
		run.result = &resultSpec{where: o.where, text: cmp.Or(text, o.firstText("statusMessage")), failed: failed}
	}
	t.addRun(run)
}

func (o *observation) took() int64 {
	if o.end != nil && o.start != nil {
		return elapsed(o.start, o.end)
	}
	return o.seconds("latency")
}

// details is what an observation says besides what the records have a place for.
func (o *observation) details() []pair {
	return flatten(o.pick("level", "statusMessage", "version", "environment", "costDetails", "totalCost", "timeToFirstToken", "completionStartTime", "metadata"))
}
