package conversation

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file matches repeated history where the server cannot: in checkpoints and tables that are no calls, and in a
// request log whose session an earlier release stored without contexts.

// A modelCall is a request with its answer.
type modelCall struct {
	// key identifies the call within its session.
	key           string
	input, output []*Message
	settings      records.PromptSpec
	start         *timestamppb.Timestamp
	// id and previous link the calls of the Responses API, which do not repeat their history.
	id, previous string
	// isState marks a saved state of a conversation, which may add nothing to the one before.
	isState bool
}

// written has the messages that a transcript wrote, by their digests.
type written struct {
	// prompts is keyed by the id of the prompt before ("" for none) and the digest.
	prompts map[[2]string]*records.PromptRef
	// exchanges is keyed by the digests of a prompt and of its response. It finds a history whose beginning was trimmed.
	exchanges map[[2]string]*records.PromptRef
	// answers is keyed by the id of the prompt and the digest; with "" for the id it has the latest anywhere.
	answers map[[2]string][]*answered
	digests map[*records.PromptRef]string
	// responses is keyed by the id of the call.
	responses map[string]*answered
}

// digestOf identifies a message apart from what clients rewrite: reasoning, and the formatting of tool arguments.
func digestOf(p message.Message) string {
	parts := [][]byte{[]byte(p.Role), []byte(strings.TrimSpace(p.Text()))}
	for _, c := range p.ToolCalls {
		parts = append(parts, []byte(c.Name))
	}
	return records.Sum(parts...)
}

// A replay is the position in the input of a call.
type replay struct {
	prompt *records.PromptRef
	// waiting has the calls of the last assistant message whose results have not come yet.
	waiting []*records.CallRef
	used    map[*records.PromptRef]bool
	seen    map[[2]string]int
}

// addCall writes what is new in the input of a call, and its output.
func (t *Transcript) addCall(c modelCall) {
	if t.prompts == nil {
		t.prompts = map[[2]string]*records.PromptRef{}
		t.exchanges = map[[2]string]*records.PromptRef{}
		t.answers = map[[2]string][]*answered{}
		t.digests = map[*records.PromptRef]string{}
		t.responses = map[string]*answered{}
	}
	t.Settings = c.settings
	t.Now = cmp.Or(c.start, t.Now)
	input := singles(c.input)
	r := &replay{used: map[*records.PromptRef]bool{}, seen: map[[2]string]int{}}
	if a := t.responses[c.previous]; a != nil {
		r.prompt = a.prompt
		r.waiting = slices.Clone(a.calls)
		t.at = a.prompt
		t.last = a
	}
	// A question that comes without a history is new even if it was asked before.
	alone := !c.isState && len(slices.DeleteFunc(slices.Clone(input), func(m *Message) bool { return m.Role.IsInstruction() })) == 1
	for i, m := range input {
		m.Key = c.key + " " + strconv.Itoa(i)
		isNewQuestion := alone && m.Role == message.User
		if isNewQuestion || !t.replays(r, m, input[i+1:]) {
			t.addNew(r, m)
		}
	}
	for i, m := range singles(c.output) {
		m.Key = c.key + " output " + strconv.Itoa(i)
		t.addNew(r, m)
	}
	if c.id != "" {
		t.responses[c.id] = t.last
	}
}

// singles splits messages that carry tool results, so that each has one role.
func singles(list []*Message) (all []*Message) {
	for _, m := range list {
		if m.problem != nil {
			all = append(all, m)
		}
		for i, p := range m.Parsed {
			one := *m
			one.Role = p.Role
			one.Parsed = m.Parsed[i : i+1]
			if len(m.Parsed) > 1 && p.Role == message.Tool {
				one.custom = nil
				one.rest = nil
				one.latencyMs = 0
			}
			all = append(all, &one)
		}
	}
	return all
}

// replays reports whether a message was written before, and if so advances the replay to it.
func (t *Transcript) replays(r *replay, m *Message, later []*Message) bool {
	if m.problem != nil {
		return false
	}
	p := m.Parsed[0]
	key := [2]string{r.prompt.Identity(), digestOf(p)}
	switch p.Role {
	case message.User:
		known := t.prompts[key]
		if len(later) > 0 && later[0].problem == nil {
			if exact := t.exchanges[[2]string{key[1], digestOf(later[0].Parsed[0])}]; known == nil || key[0] == "" && exact != nil {
				known = exact
			}
		}
		if known == nil || r.used[known] {
			return false
		}
		r.prompt = known
		r.used[known] = true
		t.at = known
	case message.Assistant:
		known := t.answers[key]
		if r.seen[key] >= len(known) {
			return false
		}
		a := known[r.seen[key]]
		if at := slices.IndexFunc(known, func(a *answered) bool {
			bothCallTools := len(a.calls) > 0 && len(p.ToolCalls) > 0
			return bothCallTools && a.calls[0].CallID != "" && a.calls[0].CallID == p.ToolCalls[0].ID
		}); at >= 0 {
			a = known[at]
		}
		r.seen[key]++
		r.prompt = a.prompt
		r.waiting = slices.Clone(a.calls)
		t.at = a.prompt
		t.last = a
	case message.Tool:
		at := slices.IndexFunc(r.waiting, func(c *records.CallRef) bool {
			return matchesResult(c, p.ToolCallID, p.Name) || c.CallID == "" && matchesResult(c, "", p.Name)
		})
		if at < 0 {
			return p.ToolCallID != "" && t.LookBack(func(c *records.CallRef) bool { return c.Settled && c.CallID == p.ToolCallID }) != nil
		}
		if call := r.waiting[at]; !call.Settled {
			m.Time = cmp.Or(m.Time, t.Now)
			t.addResult(m, p, call)
		}
		r.waiting = slices.Delete(r.waiting, at, at+1)
	default:
		return false
	}
	return true
}

// addNew writes a message and remembers it.
func (t *Transcript) addNew(r *replay, m *Message) {
	t.Add(m)
	if m.problem != nil {
		return
	}
	digest := digestOf(m.Parsed[0])
	switch m.Role {
	case message.User:
		t.prompts[[2]string{r.prompt.Identity(), digest}] = t.at
		t.digests[t.at] = digest
		r.prompt = t.at
		r.used[t.at] = true
	case message.Assistant:
		key := [2]string{t.at.Identity(), digest}
		t.answers[key] = append(t.answers[key], t.last)
		t.answers[[2]string{"", digest}] = []*answered{t.last}
		t.exchanges[[2]string{t.digests[t.at], digest}] = t.at
		r.seen[key]++
		r.prompt = t.at
		r.waiting = slices.Clone(t.last.calls)
	}
}
