package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// openHands reads the event streams of OpenHands: runs with their events under history, and lists of events alone.
type openHands struct{}

func (openHands) claims(h head) claim {
	it := h.first()
	if isEvent(it.fields) {
		return claimPart
	}
	list := it.list
	if it.fields != nil {
		list = jsonvalue.Elements(it.fields["history"])
	}
	return claimIf(anyMessage(list, isEvent))
}

// isEvent recognizes an event: an action, or an observation.
func isEvent(f jsonvalue.Fields) bool {
	return f.Present("id") && f.FirstText("source") != "" && f.FirstText("role") == "" && (f.FirstText("action") != "" || f.FirstText("observation") != "")
}

// A run is a stream of events that is being written.
type run struct {
	*session
	name      string
	agentOf   *agentRef
	latencies map[string]int64 // of the model's responses, by id, in milliseconds
	responses map[string]*responseRef
	calls     map[string]*callRef // by the id of the event
	// early are actions that no response of the model made, such as what was recalled for the answer to come.
	early   []*earlyAction
	earlyBy map[string]*earlyAction // by the id of the event
	notes   []pair
	// asked are the texts of prompts.
	asked map[string]bool
}

type earlyAction struct {
	where         string
	event, result jsonvalue.Fields
}

func (openHands) read(it *item, out *scribe) error {
	list := it.list
	if it.fields != nil {
		list = jsonvalue.Elements(it.fields["history"])
	}
	meta := it.fields.Object("metadata")
	config := meta.Object("llm_config")
	r := &run{name: fmt.Sprintf("conversation %d", out.index+1), latencies: make(map[string]int64), responses: make(map[string]*responseRef),
		calls: make(map[string]*callRef), earlyBy: make(map[string]*earlyAction), asked: make(map[string]bool)}
	r.session = out.session(sessionSpec{where: r.name, model: config.FirstText("model"), temperature: config.Number("temperature"),
		metadata: flatten(it.fields.Without("history", "metrics", "instruction"))})
	if name := meta.FirstText("agent_class"); name != "" {
		r.agentOf = r.agent(agentSpec{name: name, metadata: []pair{entry("model", config.FirstText("model"))}})
	}
	for _, raw := range jsonvalue.Elements(it.fields.Object("metrics")["response_latencies"]) {
		if f, err := jsonvalue.ParseFields(raw); err == nil {
			r.latencies[f.FirstText("response_id")] = f.Seconds("latency")
		}
	}
	for where, f := range r.objects(r.name+", event", list) {
		r.event(where, f)
	}
	for _, a := range r.early {
		r.problem(a.where, "is an action that no response of the model follows")
	}
	if text := it.fields.FirstText("instruction"); text != "" && !r.asked[text] {
		r.notes = append(r.notes, entry("instruction", text))
	}
	metrics := it.fields.Object("metrics").Without("response_latencies", "token_usages", "costs")
	for _, p := range flatten(metrics) {
		r.notes = append(r.notes, entry("metrics."+p.key, p.value))
	}
	r.metadata(r.notes...)
	return nil
}

// event writes one event. What is neither asked, answered, called nor a result goes into the session's metadata.
func (r *run) event(where string, f jsonvalue.Fields) {
	if r.rec.CreatedAt == nil {
		r.rec.CreatedAt = r.time(f, "timestamp")
	}
	args := f.Object("args")
	action, source := f.FirstText("action"), f.FirstText("source")
	_, made := r.made(f)
	switch {
	case f.FirstText("observation") != "":
		r.observation(where, f)
	case action == "system":
		r.system(where, args.Value("content"))
		r.spec.tools = toolsIn(args["tools"])
	case action == "message" && source == "user":
		text := args.Value("content")
		r.asked[text] = true
		p := r.prompt(promptSpec{where: where, text: text, time: r.time(f, "timestamp"),
			custom: flatten(args.Without("content"))})
		r.handle(p.ref)
	case action == "message" && source == "agent" && !made:
		r.answer(where, f)
	case action == "":
		r.problem(where, "is neither an action nor an observation")
	case action == "change_agent_state" || action == "null" || strings.HasPrefix(action, "condens"):
		r.note(f)
	case made || source == "agent":
		response := r.answer(where, f)
		r.calls[f.Value("id")] = r.act(where, response, f)
	default:
		a := &earlyAction{where: where, event: f}
		r.early, r.earlyBy[f.Value("id")] = append(r.early, a), a
	}
}

func (r *run) note(f jsonvalue.Fields) {
	raw, err := json.Marshal(f)
	if err != nil {
		panic(err) // it was decoded from JSON
	}
	r.notes = append(r.notes, entry("event."+f.Value("id"), string(raw)))
}

func (r *run) handle(node ref) {
	if r.agentOf != nil {
		r.handledBy(node, r.agentOf)
	}
}

// made is the response of the model that made an action.
func (r *run) made(f jsonvalue.Fields) (jsonvalue.Fields, bool) {
	response := f.Object("tool_call_metadata").Object("model_response")
	return response, response != nil
}

// answer is the response that an event belongs to, written when it is the first one.
func (r *run) answer(where string, f jsonvalue.Fields) *responseRef {
	made, _ := r.made(f)
	id := made.FirstText("id")
	if added := r.responses[id]; added != nil && id != "" {
		return added
	}
	choice := jsonvalue.FirstFields(made["choices"])
	text := readBlocks(choice.Object("message")["content"]).text()
	if made == nil {
		text = f.Object("args").FirstText("content", "thought", "final_thought")
	}
	custom := flatten(made.Without("id", "created", "model", "choices", "usage"))
	if id != "" {
		custom = append([]pair{entry("response_id", id)}, custom...)
	}
	to := r.lastOrOpening()
	added := r.response(to, responseSpec{where: where, text: text, time: r.time(f, "timestamp"), model: made.FirstText("model"),
		usage: usageIn(made), latencyMs: r.latencies[id], finishReason: choice.FirstText("finish_reason"), custom: custom})
	r.responses[id] = added
	r.handle(added.ref)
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

// act writes an action as a tool call: with the arguments as the model wrote them, else as the event has them.
func (r *run) act(where string, of *responseRef, f jsonvalue.Fields) *callRef {
	meta := f.Object("tool_call_metadata")
	id := meta.FirstText("tool_call_id")
	spec := callSpec{where: where, callID: id, name: meta.FirstText("function_name"), time: r.time(f, "timestamp"),
		parameters: f.Value("args"), metadata: []pair{entry("action", f.FirstText("action"))}}
	spec.name = cmp.Or(spec.name, f.FirstText("action"))
	if made, ok := r.made(f); ok {
		for _, raw := range jsonvalue.Elements(jsonvalue.FirstFields(made["choices"]).Object("message")["tool_calls"]) {
			if c, _ := jsonvalue.ParseFields(raw); c.FirstText("id") == id && c.Object("function") != nil {
				spec.parameters = c.Object("function").Value("arguments")
			}
		}
	}
	if args := f.Object("args"); f.FirstText("action") == "delegate" {
		r.transfersTo(of, r.agent(agentSpec{name: args.FirstText("agent")}), handoff{reason: "delegate", summary: args.Value("inputs")})
	}
	return r.call(of, spec)
}

// observation writes the result of the action that caused it.
func (r *run) observation(where string, f jsonvalue.Fields) {
	cause := f.Value("cause")
	if call := r.calls[cause]; call != nil && !call.settled && cause != "" {
		r.addResult(where, call, f)
		return
	}
	if a := r.earlyBy[cause]; a != nil && a.result == nil {
		a.result = f
		return
	}
	r.note(f)
}

func (r *run) addResult(where string, call *callRef, f jsonvalue.Fields) {
	extras := f.Object("extras")
	code := extras.Object("metadata").Number("exit_code")
	if code == nil {
		code = extras.Number("exit_code")
	}
	text := f.Value("content")
	kind := f.FirstText("observation")
	spec := resultSpec{where: where, text: text, failed: kind == "error" || code != nil && *code != 0, time: r.time(f, "timestamp"),
		metadata: append([]pair{entry("observation", kind)}, flatten(extras)...)}
	r.result(call, spec)
}
