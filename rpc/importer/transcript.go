package importer

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A transcript writes messages into a session.
type transcript struct {
	*session
	openCalls
	// settings has the model and the parameters of the prompts that come next.
	settings promptSpec
	// at is the prompt that the next response answers and the next prompt follows.
	at *promptRef
	// lost says that the last user message could not be read, so at is not what the next response answers.
	lost bool
	// now is the latest time seen; a message that has none gets it.
	now  *timestamppb.Timestamp
	last *answered
	// adoptsResults makes a result without a call a tool invocation of its own, instead of a problem.
	adoptsResults bool
	// countsKeys and callSuffix keep the node ids of formats whose first readers derived them differently.
	countsKeys bool
	callSuffix []string
	keys       map[string]int
	written
}

// answered is a response with its tool calls.
type answered struct {
	*responseRef
	prompt *promptRef
	calls  []*callRef
}

func newTranscript(s *session) *transcript {
	return &transcript{session: s, now: s.rec.CreatedAt, keys: map[string]int{}}
}

// key returns the key of a message's node. A key that comes again is numbered.
func (t *transcript) key(m *chatMessage) []string {
	if t.countsKeys {
		return nil
	}
	t.keys[m.key]++
	if t.keys[m.key] > 1 {
		return []string{m.key, "#" + strconv.Itoa(t.keys[m.key])}
	}
	return []string{m.key}
}

// add writes a message.
func (t *transcript) add(m *chatMessage) {
	m.time = cmp.Or(m.time, t.now)
	t.now = m.time
	if t.rec.CreatedAt == nil {
		t.rec.CreatedAt = m.time
	}
	for _, fault := range m.faults {
		t.problem(m.where, "%s", fault)
	}
	if m.problem != nil {
		t.problem(m.where, "%v", m.problem)
		turnEnded := t.at == nil || t.last != nil && t.last.prompt == t.at && len(t.last.calls) == 0
		t.lost = t.lost || m.role == message.User || m.named && turnEnded
		return
	}
	for _, p := range m.parsed {
		switch p.Role {
		case message.System, message.Developer:
			t.system(m.where, p.Text())
		case message.User:
			t.addPrompt(m, p)
		case message.Assistant:
			t.addResponse(m, p)
		case message.Tool:
			t.addResult(m, p, t.find(p.ToolCallID, p.Name))
		}
		accountParts(t.session.scribe, m.where, p)
	}
}

// custom returns the members of a message that map to no record field.
func (m *chatMessage) customFor(p message.Message) []pair {
	pairs := slices.Clone(m.custom)
	var thoughts []string
	for _, part := range p.Parts {
		if part.Kind == message.Reasoning {
			thoughts = append(thoughts, part.Text)
		}
	}
	if thoughts != nil {
		pairs = append(pairs, entry("thinking", strings.Join(thoughts, "\n")))
	}
	if p.Role == message.User && p.Name != "" {
		pairs = append(pairs, entry("name", p.Name))
	}
	return append(pairs, flatten(m.rest)...)
}

func (t *transcript) addPrompt(m *chatMessage, p message.Message) {
	spec := t.settings
	spec.where, spec.key, spec.text, spec.time, spec.root = m.where, t.key(m), p.Text(), m.time, t.at == nil
	spec.custom = append(m.customFor(p), spec.custom...)
	if t.at != nil {
		spec.follows = []*promptRef{t.at}
	}
	t.at, t.lost = t.prompt(spec), false
}

func (t *transcript) addResponse(m *chatMessage, p message.Message) {
	if t.lost {
		t.addPrompt(&chatMessage{where: m.where, key: "before " + m.key, custom: []pair{entry("synthetic", "true")}, details: details{time: m.time}},
			message.NewText(message.User, unreadableText))
	}
	if t.at == nil {
		t.at = t.opening()
	}
	key := t.key(m)
	spec := responseSpec{where: m.where, key: key, text: p.Text(), time: m.time, model: cmp.Or(m.model, t.settings.model), usage: m.usage,
		latencyMs: m.latencyMs, finishReason: m.finish, custom: m.customFor(p)}
	if m.failure != "" {
		spec.finishReason = cmp.Or(m.finish, "error")
		spec.custom = append([]pair{entry("error", m.failure)}, slices.DeleteFunc(spec.custom, func(p pair) bool { return p.key == "error" })...)
	}
	t.last = &answered{responseRef: t.response(t.at, spec), prompt: t.at}
	if a := t.agent(agentSpec{name: m.agent}); a.ok {
		t.handledBy(t.at.ref, a)
		t.handledBy(t.last.ref, a)
	}
	for i, c := range p.ToolCalls {
		spec := callSpec{where: fmt.Sprintf("%s, tool call %d", m.where, i+1), callID: c.ID, name: c.Name, parameters: c.Arguments, time: m.time}
		if key != nil {
			spec.key = slices.Concat(key, []string{strconv.Itoa(i)}, t.callSuffix)
		}
		if call := t.call(t.last.responseRef, spec); call.ok {
			t.last.calls = append(t.last.calls, call)
		}
		if c.Name == "transfer_to_agent" {
			t.transfersTo(t.last.responseRef, t.agent(agentSpec{name: jsonvalue.FieldsIn(c.Arguments).FirstText("agent_name", "agentName")}), handoff{reason: c.Name})
		}
	}
	if len(t.last.calls) > 0 {
		t.turns = append(t.turns, t.last.calls)
	}
}

// addResult completes a call. If there is none, it reports the result or adopts it.
func (t *transcript) addResult(m *chatMessage, p message.Message, call *callRef) {
	if call == nil && p.ToolCallID != "" { // the call may have no id
		if open := t.find("", p.Name); open != nil && open.callID == "" {
			call = open
		}
	}
	if call == nil && t.adoptsResults {
		call = t.extraCall(m, callSpec{name: cmp.Or(p.Name, "tool"), callID: p.ToolCallID})
	}
	switch {
	case call == nil && p.ToolCallID == "":
		t.problem(m.where, "%v", errNoCall)
	case call == nil:
		t.problem(m.where, "tool call %q: %v", cutLong(p.ToolCallID), errNoCall)
	default:
		spec := resultSpec{where: m.where, text: p.Text(), failed: p.IsError, time: m.time}
		if len(m.parsed) == 1 || m.role == message.Tool {
			spec.durationMs, spec.metadata = m.latencyMs, append(slices.Clone(m.custom), flatten(m.rest.Without("is_error", "status"))...)
		}
		t.result(call, spec)
	}
}

// extraCall adds a call that no message made to the last response, or to an empty one if the prompt has none.
func (t *transcript) extraCall(m *chatMessage, spec callSpec) *callRef {
	if t.last == nil || t.last.prompt != t.at {
		t.addResponse(&chatMessage{where: m.where, key: "before " + m.key, custom: []pair{entry("synthetic", "true")}, details: details{time: m.time}}, message.Message{})
	}
	spec.where, spec.key, spec.time = m.where, t.key(m), m.time
	return t.call(t.last.responseRef, spec)
}

// addAll writes a list of messages, or a tree of them if they name each other as parents.
func (t *transcript) addAll(list []*chatMessage) {
	list, isTree := inTreeOrder(list)
	after := map[string]*promptRef{}
	list = mergeItems(list)
	for _, m := range list {
		if at, known := after[m.parent]; isTree && (known || m.parent == "" || m.role == message.User) {
			t.at = at
		}
		t.add(m)
		for _, id := range m.ids {
			after[id] = t.at
		}
	}
	for _, m := range list {
		account(t.session.scribe, m.where, m.rest)
	}
}

// inTreeOrder puts messages in depth-first order if any names another as its parent. Siblings are ordered by time.
func inTreeOrder(list []*chatMessage) (ordered []*chatMessage, isTree bool) {
	if !slices.ContainsFunc(list, func(m *chatMessage) bool { return m.parent != "" }) {
		return list, false
	}
	children, known := map[string][]*chatMessage{}, map[string]bool{}
	for _, m := range list {
		for _, id := range m.ids {
			known[id] = true
		}
	}
	for _, m := range list {
		if known[m.parent] {
			children[m.parent], isTree = append(children[m.parent], m), true
		} else {
			children[""] = append(children[""], m)
		}
	}
	if !isTree {
		return list, false
	}
	visited := map[*chatMessage]bool{}
	stack := slices.Clone(list) // what no root leads to, in a cycle, comes last
	slices.Reverse(stack)
	push := func(id string) {
		siblings := children[id]
		delete(children, id)
		slices.SortStableFunc(siblings, func(a, b *chatMessage) int { return compareTimes(a.time, b.time) })
		slices.Reverse(siblings)
		stack = append(stack, siblings...)
	}
	for push(""); len(stack) > 0; {
		m := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if !visited[m] {
			visited[m], ordered = true, append(ordered, m)
			for _, id := range m.ids {
				push(id)
			}
		}
	}
	return ordered, true
}

// isNewestFirst reports whether the times of a list fall and never rise.
func isNewestFirst(times []*timestamppb.Timestamp) bool {
	times = slices.DeleteFunc(times, func(t *timestamppb.Timestamp) bool { return t == nil })
	return len(times) > 1 && compareTimes(times[0], times[len(times)-1]) > 0 &&
		slices.IsSortedFunc(times, func(a, b *timestamppb.Timestamp) int { return compareTimes(b, a) })
}
