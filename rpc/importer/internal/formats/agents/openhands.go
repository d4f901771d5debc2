package agents

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

// OpenHands reads the event streams of OpenHands: runs with their events under history, and lists of events alone.
type OpenHands struct{}

// Claims reports whether the head begins an item of this format.
func (OpenHands) Claims(h input.Head) input.Claim {
	it := h.First()
	if isEvent(it.Fields) {
		return input.ClaimPart
	}
	list := it.List
	if it.Fields != nil {
		list = jsonvalue.Elements(it.Fields["history"])
	}
	return input.ClaimIf(conversation.AnyMessage(list, isEvent))
}

// isEvent recognizes an event: an action, or an observation.
func isEvent(f jsonvalue.Fields) bool {
	hasEnvelope := f.Present("id") && f.FirstText("source") != "" && f.FirstText("role") == ""
	return hasEnvelope && (f.FirstText("action") != "" || f.FirstText("observation") != "")
}

// A run writes the records of one event stream.
type run struct {
	*records.Session
	name      string
	agent     string
	latencies map[string]int64 // of the model's responses, by id, in milliseconds
	responses map[string]*records.ResponseRef
	calls     map[string]*records.CallRef // by the id of the event
	// early are actions that no model response requested, such as a memory lookup for the next answer.
	early   []*earlyAction
	earlyBy map[string]*earlyAction // by the id of the event
	notes   []records.Pair
	// asked are the texts of prompts.
	asked map[string]bool
}

type earlyAction struct {
	where         string
	event, result jsonvalue.Fields
}

// Read writes the records of the item to the builder.
func (OpenHands) Read(it *input.Item, out *records.Builder) error {
	list := it.List
	if it.Fields != nil {
		list = jsonvalue.Elements(it.Fields["history"])
	}
	meta := it.Fields.Object("metadata")
	config := meta.Object("llm_config")
	r := &run{name: fmt.Sprintf("conversation %d", out.Index+1), latencies: make(map[string]int64),
		responses: make(map[string]*records.ResponseRef),
		calls:     make(map[string]*records.CallRef), earlyBy: make(map[string]*earlyAction), asked: make(map[string]bool)}
	r.Session = out.NewSession(records.SessionSpec{Where: r.name, Model: config.FirstText("model"),
		Temperature: config.Number("temperature"),
		Metadata:    records.Flatten(it.Fields.Without("history", "metrics", "instruction"))})
	r.agent = meta.FirstText("agent_class")
	for _, raw := range jsonvalue.Elements(it.Fields.Object("metrics")["response_latencies"]) {
		if f, err := jsonvalue.ParseFields(raw); err == nil {
			r.latencies[f.FirstText("response_id")] = f.Seconds("latency")
		}
	}
	for where, f := range r.Objects(r.name+", event", list) {
		r.event(where, f)
	}
	for _, a := range r.early {
		r.Problem(a.where, "is an action that no response of the model follows")
	}
	if text := it.Fields.FirstText("instruction"); text != "" && !r.asked[text] {
		r.notes = append(r.notes, records.Entry("instruction", text))
	}
	metrics := it.Fields.Object("metrics").Without("response_latencies", "token_usages", "costs")
	for _, p := range records.Flatten(metrics) {
		r.notes = append(r.notes, records.Entry("metrics."+p.Key, p.Value))
	}
	r.Metadata(r.notes...)
	return nil
}

// event writes one event. One that is not a prompt, an answer, a call or a result goes into the session's metadata.
func (r *run) event(where string, f jsonvalue.Fields) {
	if r.Record.CreatedAt == nil {
		r.Record.CreatedAt = r.Time(f, "timestamp")
	}
	args := f.Object("args")
	action, source := f.FirstText("action"), f.FirstText("source")
	_, made := r.made(f)
	switch {
	case f.FirstText("observation") != "":
		r.observation(where, f)
	case action == "system":
		r.System(where, args.Value("content"))
		r.Spec.Tools = conversation.ToolsIn(args["tools"])
	case action == "message" && source == "user":
		text := args.Value("content")
		r.asked[text] = true
		r.Prompt(records.PromptSpec{Where: where, Text: text, Time: r.Time(f, "timestamp"),
			Custom: records.Flatten(args.Without("content"))})
	case action == "message" && source == "agent" && !made:
		r.answer(where, f)
	case action == "":
		r.Problem(where, "is neither an action nor an observation")
	case action == "change_agent_state" || action == "null" || strings.HasPrefix(action, "condens"):
		r.note(f)
	case made || source == "agent":
		response := r.answer(where, f)
		r.calls[f.Value("id")] = r.act(where, response, f)
	default:
		a := &earlyAction{where: where, event: f}
		r.early = append(r.early, a)
		r.earlyBy[f.Value("id")] = a
	}
}

func (r *run) note(f jsonvalue.Fields) {
	raw, err := json.Marshal(f)
	if err != nil {
		panic(err) // it was decoded from JSON
	}
	r.notes = append(r.notes, records.Entry("event."+f.Value("id"), string(raw)))
}

// made returns the model response that requested an action.
func (r *run) made(f jsonvalue.Fields) (jsonvalue.Fields, bool) {
	response := f.Object("tool_call_metadata").Object("model_response")
	return response, response != nil
}

// answer returns the response that an event belongs to, and writes it on first use.
func (r *run) answer(where string, f jsonvalue.Fields) *records.ResponseRef {
	made, _ := r.made(f)
	id := made.FirstText("id")
	if added := r.responses[id]; added != nil && id != "" {
		return added
	}
	choice := jsonvalue.FirstFields(made["choices"])
	text := conversation.ReadBlocks(choice.Object("message")["content"]).Text()
	if made == nil {
		text = f.Object("args").FirstText("content", "thought", "final_thought")
	}
	custom := records.Flatten(made.Without("id", "created", "model", "choices", "usage"))
	if id != "" {
		custom = append([]records.Pair{records.Entry("response_id", id)}, custom...)
	}
	to := r.LastOrOpening()
	added := r.Response(to, records.ResponseSpec{Where: where, Text: text, Time: r.Time(f, "timestamp"),
		Model: made.FirstText("model"),
		Usage: records.UsageIn(made), LatencyMs: r.latencies[id], FinishReason: choice.FirstText("finish_reason"),
		Custom: custom})
	r.responses[id] = added
	added.HandledBy(r.agent)
	for _, a := range r.early {
		call := r.act(a.where, added, a.event)
		r.calls[a.event.Value("id")] = call
		if a.result != nil {
			r.addResult(a.where, call, a.result)
		}
	}
	r.early = nil
	clear(r.earlyBy)
	return added
}

// act writes an action as a tool call, with the model's original arguments or else the event's.
func (r *run) act(where string, of *records.ResponseRef, f jsonvalue.Fields) *records.CallRef {
	meta := f.Object("tool_call_metadata")
	id := meta.FirstText("tool_call_id")
	spec := records.CallSpec{Where: where, CallID: id, Name: meta.FirstText("function_name"), Time: r.Time(f, "timestamp"),
		Parameters: f.Value("args"), Metadata: []records.Pair{records.Entry("action", f.FirstText("action"))}}
	spec.Name = cmp.Or(spec.Name, f.FirstText("action"))
	if made, ok := r.made(f); ok {
		for _, raw := range jsonvalue.Elements(jsonvalue.FirstFields(made["choices"]).Object("message")["tool_calls"]) {
			if c, _ := jsonvalue.ParseFields(raw); c.FirstText("id") == id && c.Object("function") != nil {
				spec.Parameters = c.Object("function").Value("arguments")
			}
		}
	}
	if args := f.Object("args"); f.FirstText("action") == "delegate" {
		of.TransfersTo(args.FirstText("agent"))
	}
	return r.Call(of, spec)
}

// observation writes the result of the action that caused it.
func (r *run) observation(where string, f jsonvalue.Fields) {
	cause := f.Value("cause")
	if call := r.calls[cause]; call != nil && !call.Settled && cause != "" {
		r.addResult(where, call, f)
		return
	}
	if a := r.earlyBy[cause]; a != nil && a.result == nil {
		a.result = f
		return
	}
	r.note(f)
}

func (r *run) addResult(where string, call *records.CallRef, f jsonvalue.Fields) {
	extras := f.Object("extras")
	code := extras.Object("metadata").Number("exit_code")
	if code == nil {
		code = extras.Number("exit_code")
	}
	text := f.Value("content")
	kind := f.FirstText("observation")
	spec := records.ResultSpec{Where: where, Text: text, Failed: kind == "error" ||
		code != nil && *code != 0, Time: r.Time(f, "timestamp"),
		Metadata: append([]records.Pair{records.Entry("observation", kind)}, records.Flatten(extras)...)}
	r.Result(call, spec)
}
