package matching

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// maxRepeats bounds the index entries that are read for a message that a session has many times.
	maxRepeats = 10_000
	// The search for runs elsewhere in a session is limited to stepsPerMessage steps for each input message, plus
	// spareSteps.
	stepsPerMessage = 8
	spareSteps      = 4096
)

// A Matcher finds the stored entries of one input.
type Matcher struct {
	tree  Tree
	turns []*request.Message
	// Used are the entries of the turns so far. A message that an input has twice is two messages.
	Used map[string]bool
	// LastReply is the index of the last assistant message, or -1.
	LastReply int
	steps     int
}

// NewMatcher returns a matcher for the turns of an input.
func (t Tree) NewMatcher(turns []*request.Message) *Matcher {
	return &Matcher{tree: t, turns: turns, Used: map[string]bool{}, LastReply: request.LastReply(turns), steps: spareSteps + stepsPerMessage*len(turns)}
}

// LongestRun returns the stored entries of the turns from i on, as far as they are consecutive: those that follow
// parentID or, if it is longer, the latest run elsewhere in the session.
func (m *Matcher) LongestRun(i int, parentID string) []*pb.Node {
	next := m.tree.Child(parentID, m.turns[i].Digest)
	best := m.Run(i, next)
	if i > m.LastReply || m.steps <= 0 || i+len(best) == len(m.turns) {
		return best
	}
	for _, first := range m.tree.Entries(m.turns[i].Digest[:graph.LookupKeyBytes/2], txn.MaxCandidates) {
		if first.Id == next.GetId() || m.steps <= 0 {
			continue
		}
		run := m.Run(i, first)
		m.steps -= len(run) + 1
		if len(run) > len(best) && m.convincing(i, len(run)) && !m.mayBeRetracted(i, first) {
			best = run
		}
	}
	return best
}

// mayBeRetracted reports whether an entry belongs to an incomplete input from log records, which has only some of the
// turns before i. That input is retracted when its other records arrive, so a fuller input must not depend on the
// entry.
func (m *Matcher) mayBeRetracted(i int, entry *pb.Node) bool {
	if !stored.Entry(entry).Provisional {
		return false
	}
	before := recorded.EntryPath(m.tree.draft, stored.Entry(entry).ParentId, i+1)
	m.steps -= len(before)
	if len(before) >= i {
		return false
	}
	for _, t := range m.turns[:i] {
		if len(before) > 0 && slices.Equal(stored.Entry(before[0]).Digest, t.Digest) {
			before = before[1:]
		}
	}
	return len(before) == 0
}

// Run returns first and the entries after it that match the turns from i on.
func (m *Matcher) Run(i int, first *pb.Node) (run []*pb.Node) {
	for e := first; e != nil && !m.Used[e.Id]; e = m.tree.Child(e.Id, m.turns[i].Digest) {
		run = append(run, e)
		i++
		if i == len(m.turns) {
			break
		}
	}
	return run
}

// convincing reports whether n turns from i on, found elsewhere in the session, are the same messages and not only the
// same words. Users repeat themselves, so the run needs a reply. A reply alone, such as "OK" in another branch, is not
// enough unless it begins the input, calls a tool by id, or follows a tool result, which clients shorten.
func (m *Matcher) convincing(i, n int) bool {
	if !slices.ContainsFunc(m.turns[i:i+n], (*request.Message).IsReply) {
		return false
	}
	calls := m.turns[i].ToolCalls
	callsByID := len(calls) > 0 && calls[0].ID != ""
	hasNoPrompt := i == 0 || m.turns[i-1].Role == message.Tool
	return n > 1 || callsByID || hasNoPrompt
}

// SplitReplies returns a call in whose input a text and the tool calls after it are two messages again, wherever the
// session has them as the outputs of two calls, as after a hand-off. The parser joins them, because it cannot know that
// they came from two calls.
func (t Tree) SplitReplies(c *request.Prepared) *request.Prepared {
	split := *c
	split.Messages = nil
	split.Turns = nil
	for _, in := range c.Messages {
		messages := t.splitReply(in)
		split.Messages = append(split.Messages, messages...)
		if !in.Role.IsInstruction() {
			split.Turns = append(split.Turns, messages...)
		}
	}
	return &split
}

// maxSplitParts bounds the places at which a reply is tried as two.
const maxSplitParts = 4

func (t Tree) splitReply(in *request.Message) []*request.Message {
	for n := min(len(in.Parts), maxSplitParts); n > 0 && len(in.ToolCalls) > 0 && in.Screened == nil; n-- {
		first, second := *in, *in
		first.Parts = in.Parts[:n]
		first.ToolCalls = nil
		second.Parts = in.Parts[n:]
		first.Digest = t.draft.Digests().Message(first.Message)
		for _, e := range t.Entries(first.Digest[:graph.LookupKeyBytes/2], txn.MaxCandidates) {
			second.Digest = t.draft.Digests().Message(second.Message)
			if t.Child(e.Id, second.Digest) != nil {
				first.Reasoning = first.Has(message.Reasoning)
				second.Reasoning = second.Has(message.Reasoning)
				return []*request.Message{&first, &second}
			}
		}
	}
	return []*request.Message{in}
}
