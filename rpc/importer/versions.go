package importer

// This file reports the chats that are stored twice, or without some of their values.

import (
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
)

const (
	twoVersionsNote = "chats stored beside another version: %d; both count. If they are one conversation, " +
		"run `memory-graph session delete` on the imported session, and import only the right file. The other version is in session %s"
	unstoredNote = "chats whose stated times, latencies, tokens or models were not stored, because the earlier import stays: %d. " +
		"To store them, run `memory-graph session delete`, which also deletes live calls, and import again. See session %s"
	maxNotedSessions = 5
)

// A chatNote is one note for all the chats of a file to which its format applies.
type chatNote struct {
	source, format string
	chats          int
	sessions       []string
}

func (m *merger) noteChat(source, format, session string) {
	key := [2]string{source, format}
	n := m.chatNoteOf[key]
	if n == nil {
		n = &chatNote{source: source, format: format}
		m.chatNoteOf[key] = n
		m.chatNotes = append(m.chatNotes, n)
	}
	n.chats++
	if n.chats <= maxNotedSessions {
		n.sessions = append(n.sessions, session)
	}
}

func (m *merger) reportChatNotes() {
	for _, n := range m.chatNotes {
		sessions := strings.Join(n.sessions, ", ")
		if n.chats > maxNotedSessions {
			sessions += " and others"
		}
		m.note(Note{Source: n.source, Reason: fmt.Sprintf(n.format, n.chats, sessions)})
	}
}

// noteOtherChat notes a new conversation if one of the chains may be another version of it.
func (m *merger) noteOtherChat(g sourcedGraph, chains []*chain) {
	if i := slices.IndexFunc(chains, func(c *chain) bool { return c.mayBeVersionOf(g.Graph) }); i >= 0 {
		m.noteChat(g.source, twoVersionsNote, chains[i].origin())
	}
}

// mayBeVersionOf reports whether the chain has the first question or the first answer of a graph, or is archived.
func (c *chain) mayBeVersionOf(g Graph) bool {
	given := inOrder(g.facts())
	if records.IsCounter(g.conversation.ID) { // unrelated test cases share such an id, and often the answer
		given = slices.DeleteFunc(given, func(n *records.NodeFacts) bool { return n.Kind != pb.NodeType_NODE_TYPE_PROMPT })
	}
	for _, n := range given[:min(len(given), 2)] {
		if slices.ContainsFunc(c.nodes(), func(s *records.NodeFacts) bool { return s.Evicted || sameText(n.Content, s.Content) }) {
			return true
		}
	}
	return false
}

// isRepeatedBy reports whether a graph is appended to the chain although it begins with a stored question and its answer.
func (c *chain) isRepeatedBy(g Graph, pairs pairing) bool {
	if pairs == nil || len(pairs) > 1 { // see appendTo
		return false
	}
	given, stored := inOrder(g.facts()), inOrder(c.nodes())
	for i := 1; i < len(stored) && len(given) > 1; i++ {
		if sameText(given[0].Content, stored[i-1].Content) && sameText(given[1].Content, stored[i].Content) {
			return true
		}
	}
	return false
}

// losesValues reports whether an action leaves a stored response without values that the file states.
func losesValues(given, stored *records.NodeFacts, a action) bool {
	if given.Response == nil || stored.Response == nil {
		return false
	}
	hasOtherTime := differentTimes(turn{NodeFacts: given, ownTime: given.Dated}, turn{NodeFacts: stored, ownTime: true})
	hasMore := addsCounts(given, stored) || given.Model != "" && stored.Model == ""
	hasOtherLatency := latencyOf(given) > 0 && latencyOf(given) != latencyOf(stored)
	hasOtherDetails := hasMore || hasOtherLatency
	return hasOtherTime || hasOtherDetails && a != actionUpdate
}

func latencyOf(n *records.NodeFacts) int64 { return n.Response.GetMetadata().GetLatencyMs() }

// addsCounts reports whether a response states a token count that the stored one lacks.
func addsCounts(given, stored *records.NodeFacts) bool {
	a, b := given.Response.GetTokenUsage(), stored.Response.GetTokenUsage()
	adds := func(count func(*pb.TokenUsage) int64) bool { return count(a) > 0 && count(b) == 0 }
	return adds((*pb.TokenUsage).GetPromptTokens) || adds((*pb.TokenUsage).GetCompletionTokens) ||
		adds((*pb.TokenUsage).GetCachedTokens) || adds((*pb.TokenUsage).GetReasoningTokens)
}
