package conversation

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A Transcript writes messages into a session.
type Transcript struct {
	*records.Session
	OpenCalls
	// Settings has the model and the parameters of the prompts that come next.
	Settings records.PromptSpec
	// at is the prompt that the next response answers and the next prompt follows.
	at *records.PromptRef
	// lost is true if the last user message could not be read, so the next response must not be attached to t.at.
	lost bool
	// Now is the latest time seen; a message that has none gets it.
	Now  *timestamppb.Timestamp
	last *answered
	// adoptsResults makes a result without a call a tool invocation of its own, instead of a problem.
	adoptsResults bool
	// countsKeys keeps the node ids of a format whose first reader derived them differently.
	countsKeys bool
	keys       map[string]int
	written
}

// answered is a response with its tool calls.
type answered struct {
	*records.ResponseRef
	prompt *records.PromptRef
	calls  []*records.CallRef
}

// NewTranscript returns a transcript that writes to s.
func NewTranscript(s *records.Session) *Transcript {
	return &Transcript{Session: s, Now: s.Record.CreatedAt, keys: map[string]int{}}
}

// key returns the key of a message's node. Repeated keys are numbered.
func (t *Transcript) key(m *Message) []string {
	if t.countsKeys {
		return nil
	}
	t.keys[m.Key]++
	if t.keys[m.Key] > 1 {
		return []string{m.Key, "#" + strconv.Itoa(t.keys[m.Key])}
	}
	return []string{m.Key}
}

// Add writes a message.
func (t *Transcript) Add(m *Message) {
	m.Time = cmp.Or(m.Time, t.Now)
	t.Now = m.Time
	if t.Record.CreatedAt == nil {
		t.Record.CreatedAt = m.Time
	}
	for _, fault := range m.faults {
		t.Problem(m.Where, "%s", fault)
	}
	if m.problem != nil {
		t.Problem(m.Where, "%v", m.problem)
		hasFinalAnswer := t.last != nil && t.last.prompt == t.at && len(t.last.calls) == 0
		turnEnded := t.at == nil || hasFinalAnswer
		beginsTurn := m.Role == message.User || m.named && turnEnded
		t.lost = t.lost || beginsTurn
		return
	}
	for _, p := range m.Parsed {
		switch p.Role {
		case message.System, message.Developer:
			t.Instruction(m.Where, p)
		case message.User:
			t.addPrompt(m, p)
		case message.Assistant:
			t.addResponse(m, p)
		case message.Tool:
			t.addResult(m, p, t.Find(p.ToolCallID, p.Name))
		}
	}
}

// customFor returns the members of a message that map to no record field.
func (m *Message) customFor(p message.Message) []records.Pair {
	pairs := slices.Clone(m.custom)
	var thoughts []string
	for _, part := range p.Parts {
		if part.Kind == message.Reasoning {
			thoughts = append(thoughts, part.Text)
		}
	}
	if thoughts != nil {
		pairs = append(pairs, records.Entry("thinking", strings.Join(thoughts, "\n")))
	}
	if p.Role == message.User && p.Name != "" {
		pairs = append(pairs, records.Entry("name", p.Name))
	}
	return append(pairs, records.Flatten(m.rest)...)
}

func (t *Transcript) addPrompt(m *Message, p message.Message) {
	spec := t.Settings
	spec.Where = m.Where
	spec.Key = t.key(m)
	spec.Text = p.Text()
	spec.Message = p
	spec.Time = m.Time
	spec.Root = t.at == nil
	spec.Custom = append(m.customFor(p), spec.Custom...)
	spec.Follows = t.at
	t.at = t.Prompt(spec)
	t.lost = false
}

func (t *Transcript) addResponse(m *Message, p message.Message) {
	if t.lost {
		t.addPrompt(&Message{Where: m.Where, Key: "before " + m.Key,
			custom: []records.Pair{records.Entry("synthetic", "true")}, Details: Details{Time: m.Time}},
			message.NewText(message.User, records.UnreadableText))
	}
	if t.at == nil {
		t.at = t.Opening()
		t.at.Tip = nil
	}
	key := t.key(m)
	spec := records.ResponseSpec{Where: m.Where, Key: key, Text: p.Text(), Time: m.Time,
		Model: cmp.Or(m.Model, t.Settings.Model), Usage: m.billedUsage(), Provider: m.host,
		LatencyMs: m.latencyMs, Cost: m.cost, FinishReason: m.finish, Custom: m.customFor(p), Message: p}
	noteLikelyColumns(t.Builder, m, m.rest)
	if m.failure != "" {
		spec.FinishReason = cmp.Or(m.finish, "error")
		spec.Custom = append([]records.Pair{records.Entry("error", m.failure)}, slices.DeleteFunc(spec.Custom, func(p records.Pair) bool { return p.Key == "error" })...)
	}
	t.last = &answered{ResponseRef: t.Response(t.at, spec), prompt: t.at}
	t.last.HandledBy(m.agent)
	for i, c := range p.ToolCalls {
		spec := records.CallSpec{Where: fmt.Sprintf("%s, tool call %d", m.Where, i+1), CallID: c.ID, Name: c.Name,
			Parameters: c.Arguments, Time: m.Time}
		if call := t.Call(t.last.ResponseRef, spec); call.OK {
			t.last.calls = append(t.last.calls, call)
		}
		if c.Name == "transfer_to_agent" {
			t.last.TransfersTo(jsonvalue.FieldsIn(c.Arguments).FirstText("agent_name", "agentName"))
		}
	}
	if len(t.last.calls) > 0 {
		t.turns = append(t.turns, t.last.calls)
	}
}

// addResult completes a call. If there is none, it reports the result or adopts it.
func (t *Transcript) addResult(m *Message, p message.Message, call *records.CallRef) {
	if call == nil && p.ToolCallID != "" { // the call may have no id
		if open := t.Find("", p.Name); open != nil && open.CallID == "" {
			call = open
		}
	}
	if call == nil && t.adoptsResults {
		call = t.extraCall(m, records.CallSpec{Name: cmp.Or(p.Name, "tool"), CallID: p.ToolCallID})
	}
	switch {
	case call == nil && p.ToolCallID == "":
		t.Problem(m.Where, "%v", ErrNoCall)
	case call == nil:
		t.Problem(m.Where, "tool call %q: %v", records.CutLong(p.ToolCallID), ErrNoCall)
	default:
		spec := records.ResultSpec{Where: m.Where, Text: p.Text(), Failed: p.IsError, Time: m.Time, Message: p}
		if len(m.Parsed) == 1 || m.Role == message.Tool {
			spec.DurationMs = m.latencyMs
			spec.Metadata = append(slices.Clone(m.custom), records.Flatten(m.rest.Without("is_error", "status"))...)
		}
		t.Result(call, spec)
	}
}

// extraCall adds a tool call that no message made. It goes to the last response, or to a new empty response if the
// prompt has no response yet.
func (t *Transcript) extraCall(m *Message, spec records.CallSpec) *records.CallRef {
	if t.last == nil || t.last.prompt != t.at {
		t.addResponse(&Message{Where: m.Where, Key: "before " + m.Key,
			custom: []records.Pair{records.Entry("synthetic", "true")}, Details: Details{Time: m.Time}}, message.Message{})
	}
	spec.Where = m.Where
	spec.Time = m.Time
	return t.Call(t.last.ResponseRef, spec)
}

// addAll writes a list of messages, or a tree of them if they name each other as parents.
func (t *Transcript) addAll(list []*Message) {
	list, isTree := inTreeOrder(list)
	after := map[string]*records.PromptRef{}
	tips := map[string]*records.Turn{}
	list = MergeItems(list)
	for _, m := range list {
		mayBeginBranch := m.parent == "" || m.Role == message.User
		if at, known := after[m.parent]; isTree && (known || mayBeginBranch) {
			t.at = at
			// The results of parallel tool calls may all name the answer as their parent.
			if at != nil && m.Role != message.Tool {
				at.Tip = tips[m.parent]
			}
		}
		t.Add(m)
		for _, id := range m.ids {
			after[id] = t.at
			if t.at != nil {
				tips[id] = t.at.Tip
			}
		}
	}
	for _, m := range list {
		ReportUnused(t.Session.Builder, m.Where, m.rest)
	}
}

// inTreeOrder puts messages in depth-first order if any names another as its parent. Siblings are ordered by time.
func inTreeOrder(list []*Message) (ordered []*Message, isTree bool) {
	if !slices.ContainsFunc(list, func(m *Message) bool { return m.parent != "" }) {
		return list, false
	}
	children, known := map[string][]*Message{}, map[string]bool{}
	for _, m := range list {
		for _, id := range m.ids {
			known[id] = true
		}
	}
	for _, m := range list {
		if known[m.parent] {
			children[m.parent] = append(children[m.parent], m)
			isTree = true
		} else {
			children[""] = append(children[""], m)
		}
	}
	if !isTree {
		return list, false
	}
	visited := map[*Message]bool{}
	stack := slices.Clone(list) // messages in a cycle are not reachable from a root, and come last
	slices.Reverse(stack)
	push := func(id string) {
		siblings := children[id]
		delete(children, id)
		slices.SortStableFunc(siblings, func(a, b *Message) int { return records.CompareTimes(a.Time, b.Time) })
		slices.Reverse(siblings)
		stack = append(stack, siblings...)
	}
	for push(""); len(stack) > 0; {
		m := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		if !visited[m] {
			visited[m] = true
			ordered = append(ordered, m)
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
	return len(times) > 1 && records.CompareTimes(times[0], times[len(times)-1]) > 0 &&
		slices.IsSortedFunc(times, func(a, b *timestamppb.Timestamp) int { return records.CompareTimes(b, a) })
}
