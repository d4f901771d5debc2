package importer

// This file compares the messages of a chat with stored ones, which may be masked, in chunks, or archived without their texts.
// For example, "Write to ada@example.com" in a file is the same message as a stored "Write to [redacted]".

import (
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// comparedBytes is how much is compared of a text that is stored in chunks.
const comparedBytes = 1024

// sameText allows for a stored text that is masked or in chunks.
func sameText(given, stored string) bool {
	if len(given) > graph.MaxContentBytes {
		return strings.HasPrefix(stored, given[:comparedBytes])
	}
	return given == stored || mask.Covers(stored, given)
}

// beginsWith reports whether a text begins with a stored one, which may be masked.
func beginsWith(given, stored string) bool {
	const anyRest = "[redacted]" // a placeholder matches any text
	return strings.HasPrefix(given, stored) || mask.In(stored) && mask.Covers(stored+anyRest, given)
}

// isBeginningOf reports whether a stored text begins with a given one. A masked text is compared by its lines.
func isBeginningOf(given, stored string) bool {
	if strings.HasPrefix(stored, given) {
		return true
	}
	lines := strings.Count(given, "\n") + 1
	first := strings.SplitN(stored, "\n", lines+1)
	return mask.Covers(strings.TrimSpace(strings.Join(first[:min(len(first), lines)], "\n")), given)
}

// differ reports whether two values are both stated and are not the same.
func differ(given, stored string) bool {
	return given != "" && stored != "" && !sameText(given, stored)
}

// storedMessages are the sessions of one conversation, such as an archived one and its successor.
type storedMessages struct {
	// name is what they have in common: their key, or the id of the first.
	name     string
	sessions []*records.StoredSession
	// prompts leaves out the placeholder before a greeting.
	prompts, responses []*records.NodeFacts
	// below has the responses of each prompt, and the tool invocations of each response.
	below map[string][]*records.NodeFacts
	// last is the time of the latest dated message, or 0.
	last int64
}

func (m *storedMessages) add(s *records.StoredSession) {
	m.sessions = append(m.sessions, s)
	if m.below == nil {
		m.below = map[string][]*records.NodeFacts{}
	}
	for _, n := range s.Nodes {
		m.below[n.Parent] = append(m.below[n.Parent], n)
		switch {
		case n.Kind == pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
			continue
		case n.Kind == pb.NodeType_NODE_TYPE_RESPONSE:
			m.responses = append(m.responses, n)
		case n.Text != records.StartText:
			m.prompts = append(m.prompts, n)
		}
		if n.Dated {
			m.last = max(m.last, n.Time)
		}
	}
}

// precedes reports whether the messages are dated, and all before a time, which is zero if it is unknown.
func (m storedMessages) precedes(at time.Time) bool {
	return m.last != 0 && at.After(time.Unix(0, m.last))
}

func (m storedMessages) hasUser() bool {
	return slices.ContainsFunc(m.sessions, func(s *records.StoredSession) bool { return subject.HasUserKey(s.Metadata) })
}

// hasAnswers reports whether any question is answered.
func (m storedMessages) hasAnswers() bool {
	return slices.ContainsFunc(m.prompts, func(p *records.NodeFacts) bool { return len(m.below[p.ID]) > 0 })
}

// beginsLike reports whether the first stored question is that of a chat.
func (m storedMessages) beginsLike(chat *records.Chat) bool {
	first := chat.FirstQuestion()
	return first != nil && len(m.prompts) > 0 && isPrompt(chat, first.Prompt, m.prompts[0])
}

// hasPrompt reports whether a user message of a chat is stored as often as the chat has it. A second "yes" is new if only
// the first is stored.
func (m storedMessages) hasPrompt(chat *records.Chat, p *pb.PromptNode) bool {
	var match *records.NodeFacts
	timesStored, timesInChat := 0, 0
	for _, stored := range m.prompts {
		if isPrompt(chat, p, stored) {
			match = stored
			timesStored++
		}
	}
	if match == nil {
		return false
	}
	for _, t := range chat.Turns {
		if t.Role == message.User && isPrompt(chat, t.Prompt, match) {
			timesInChat++
		}
	}
	return timesStored >= timesInChat
}

// isPrompt reports whether a user message of a chat may be a stored prompt. One without text is stored as its kinds of parts.
func isPrompt(chat *records.Chat, given *pb.PromptNode, stored *records.NodeFacts) bool {
	textFits := stored.Evicted || given.Content == records.EmptyText || sameText(given.Content, stored.Text)
	if !textFits || given.Timestamp == nil || chat.HasOneTime || !stored.Dated {
		return textFits
	}
	at := given.Timestamp.AsTime()
	return isTimeOf(stored, at, chat.Offsets.At(at))
}

// isTimeOf reports whether a node has a time, or has it without the offset that --timezone has subtracted.
func isTimeOf(stored *records.NodeFacts, at time.Time, offset time.Duration) bool {
	distance := time.Unix(0, stored.Time).Sub(at)
	return distance == 0 || distance == offset
}

// lastQuestion returns the last user message of an input, or nil.
func lastQuestion(input []*records.Turn) *pb.PromptNode {
	for _, t := range slices.Backward(input) {
		if t.Role == message.User {
			return t.Prompt
		}
	}
	return nil
}
