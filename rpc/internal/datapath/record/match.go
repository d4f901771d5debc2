package record

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// maxRepeats bounds the index entries that are read for a message that a session has many times.
	maxRepeats = 10_000
	// Looking for runs elsewhere in a session may take so many steps for each message of the input, and so many besides.
	stepsPerMessage = 8
	spareSteps      = 4096
)

// entries returns up to most entries of the current session whose key begins with a prefix, newest first.
func (p *planner) entries(prefix []byte, most int) (found []*pb.Node) {
	s := p.current
	for _, planned := range slices.Backward(p.index[indexKey(s.ID, prefix)]) {
		if planned.key[:len(prefix)] == string(prefix) {
			found = append(found, p.Node(planned.id))
			if len(found) == most {
				return found
			}
		}
	}
	if s.position == 0 {
		return found
	}
	for _, at := range p.positions(s.position, prefix, maxRepeats) {
		if n := p.NodeAt(at); n != nil {
			found = append(found, n)
			if len(found) == most {
				break
			}
		}
	}
	return found
}

// child returns the entry with a digest that follows the entry parentID, or nil.
func (p *planner) child(parentID string, digest []byte) *pb.Node {
	for _, e := range p.entries(graph.EntryKey(digest, parentID), 1) {
		return e
	}
	return nil
}

// A matcher finds the stored entries of one input.
type matcher struct {
	*planner
	turns []*inputMessage
	// used are the entries of the turns so far. A message that an input has twice is two messages.
	used map[string]bool
	// lastReply is the index of the last assistant message, or -1.
	lastReply int
	steps     int
}

func (p *planner) newMatcher(turns []*inputMessage) *matcher {
	return &matcher{planner: p, turns: turns, used: map[string]bool{}, lastReply: lastReply(turns), steps: spareSteps + stepsPerMessage*len(turns)}
}

// longestRun returns the stored entries of the turns from i on, as far as they are consecutive: those that follow
// parentID or, if it is longer, the latest run elsewhere in the session.
func (m *matcher) longestRun(i int, parentID string) []*pb.Node {
	next := m.child(parentID, m.turns[i].digest)
	best := m.run(i, next)
	if i > m.lastReply || m.steps <= 0 || i+len(best) == len(m.turns) {
		return best
	}
	for _, first := range m.entries(m.turns[i].digest[:graph.LookupKeyBytes/2], maxCandidates) {
		if first.Id == next.GetId() || m.steps <= 0 {
			continue
		}
		run := m.run(i, first)
		m.steps -= len(run) + 1
		if len(run) > len(best) && m.convincing(i, len(run)) && !m.mayBeRetracted(i, first) {
			best = run
		}
	}
	return best
}

// mayBeRetracted reports whether an entry is of an input from log records that has only some of the turns before i. That
// input is retracted when its other records arrive, so an input that has them must not depend on it.
func (m *matcher) mayBeRetracted(i int, entry *pb.Node) bool {
	if !stored.Entry(entry).Provisional {
		return false
	}
	before := m.path(stored.Entry(entry).ParentId, i+1)
	m.steps -= len(before)
	if len(before) >= i {
		return false
	}
	for _, t := range m.turns[:i] {
		if len(before) > 0 && slices.Equal(stored.Entry(before[0]).Digest, t.digest) {
			before = before[1:]
		}
	}
	return len(before) == 0
}

// run returns first and the entries after it that match the turns from i on.
func (m *matcher) run(i int, first *pb.Node) (run []*pb.Node) {
	for e := first; e != nil && !m.used[e.Id]; e = m.child(e.Id, m.turns[i].digest) {
		run, i = append(run, e), i+1
		if i == len(m.turns) {
			break
		}
	}
	return run
}

// convincing reports whether n turns from i on, found elsewhere in the session, are the same messages and not only the
// same words. Users repeat themselves, so the run needs a reply. A reply alone, such as "OK" in another branch, is not
// enough unless it begins the input, calls a tool by id, or follows a tool result, which clients shorten.
func (m *matcher) convincing(i, n int) bool {
	if !slices.ContainsFunc(m.turns[i:i+n], (*inputMessage).isReply) {
		return false
	}
	calls := m.turns[i].ToolCalls
	return n > 1 || i == 0 || len(calls) > 0 && calls[0].ID != "" || m.turns[i-1].Role == message.Tool
}

// splitReplies returns a call in whose input a text and the tool calls after it are two messages again, wherever the
// session has them as the outputs of two calls, as after a hand-off. The parser joins them, because it cannot know that.
func (p *planner) splitReplies(c *call) *call {
	split := *c
	split.input, split.turns = nil, nil
	for _, in := range c.input {
		messages := p.splitReply(in)
		split.input = append(split.input, messages...)
		if !in.Role.IsInstruction() {
			split.turns = append(split.turns, messages...)
		}
	}
	return &split
}

// maxSplitParts bounds the places at which a reply is tried as two.
const maxSplitParts = 4

func (p *planner) splitReply(in *inputMessage) []*inputMessage {
	for n := min(len(in.Parts), maxSplitParts); n > 0 && len(in.ToolCalls) > 0 && in.Screened == nil; n-- {
		first, second := *in, *in
		first.Parts, first.ToolCalls, second.Parts = in.Parts[:n], nil, in.Parts[n:]
		first.digest = p.Message(first.Message)
		for _, e := range p.entries(first.digest[:graph.LookupKeyBytes/2], maxCandidates) {
			second.digest = p.Message(second.Message)
			if p.child(e.Id, second.digest) != nil {
				first.reasoning, second.reasoning = first.Has(message.Reasoning), second.Has(message.Reasoning)
				return []*inputMessage{&first, &second}
			}
		}
	}
	return []*inputMessage{in}
}

// reindex makes the entries of an imported session match again. Their digests are under another cluster's key, so it
// takes new ones from the stored text, for this plan only. Messages that were masked or deleted stay unmatched.
func (p *planner) reindex() {
	s := p.current
	if !s.foreign || s.reindexed {
		return
	}
	s.reindexed = true
	for e, err := range p.View.Walk(graph.Walk{Session: s.position, Type: stored.EntryType, OldestFirst: true}) {
		if !p.OK(err) {
			return
		}
		n := proto.CloneOf(p.NodeAt(e.Position))
		if n == nil {
			continue
		}
		item := recorded.ItemOf(p.Cache, stored.Entry(n))
		s.lacksText = s.lacksText || item.NodeID == "" || mask.In(item.Text())
		if item.NodeID != "" {
			stored.Entry(n).Digest = p.Message(item.Message)
			p.remember(n)
		}
	}
}
