package memory

// Deleting a fact does not delete it from an application's history. Ada says "I have asthma", asks to forget it, and
// chats on. The model still reads her statement, and answers "With your asthma, walk slowly". No marker knows that
// answer, and its call recalled nothing. This file withholds such answers. It reads the earlier turns of a conversation
// only if that is known to have had a withdrawn text, so other recalls stay cheap.

import (
	"cmp"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// maxHistoryRead bounds the prompts, and the answers, of one session that are read before an answer.
const maxHistoryRead = 100

// repeatsHistory reports whether an answer has a meaningful word of a withdrawn text that came earlier in its
// session, or may have one of a text that is no longer stored.
func (r *rule) repeatsHistory(answer *pb.Node, terms func() search.Terms) bool {
	isOriginal := answer.GetResponse() != nil && len(r.copies.Originals(answer)) == 0 // the originals of a copy decide
	if !isOriginal || !r.isExposed(answer) {
		return false
	}
	hasGap := func(sessionID string) bool { return r.hasLostMessageBefore(answer, sessionID) }
	if slices.ContainsFunc(r.copies.Conversation(answer.SessionId), hasGap) {
		return true
	}
	isRepeated := func(test func(search.Terms) bool) bool { return test(terms()) }
	return slices.ContainsFunc(r.turnsUntil(answer), func(turn *pb.Node) bool {
		return slices.ContainsFunc(r.withdrawnTextsOf(turn), isRepeated)
	})
}

// hasLostMessageBefore reports whether one of the last messages that a session had before an answer is deleted. The entry of
// a message outlives it. An erasure removes the entry too, but the next one still names it.
func (r *rule) hasLostMessageBefore(answer *pb.Node, sessionID string) bool {
	session, found, err := r.st.Graph.NodeByID(sessionID)
	if !r.nodes.OK(err) || !found {
		return false
	}
	isDeleted := func(id string) bool { return id != "" && r.nodes.Node(id) == nil }
	before := answer.CreatedAt.AsTime().UnixNano() + 1
	read := 0
	for e, err := range r.st.Graph.Walk(graph.Walk{Session: session.Position, Type: stored.EntryType, Before: &before}) {
		if !r.nodes.OK(err) || read == 2*maxHistoryRead {
			break
		}
		read++
		entry := stored.Entry(r.nodes.NodeAt(e.Position))
		if isDeleted(entry.GetNodeId()) || isDeleted(entry.GetParentId()) {
			return true
		}
	}
	return false
}

// isExposed reports whether the conversation of a turn had a withdrawn text.
func (r *rule) isExposed(turn *pb.Node) bool {
	return slices.ContainsFunc(r.copies.Conversation(turn.SessionId), r.hadWithdrawnText)
}

// originalsToFollow returns the originals of a copy. It returns none for a stock turn, which has several, if one of them
// needed no withdrawn text: its words then reveal none.
func (r *rule) originalsToFollow(turn *pb.Node) []*pb.Node {
	originals := r.copies.Originals(turn)
	if len(originals) > 1 && slices.ContainsFunc(originals, func(n *pb.Node) bool { return !r.isExposed(n) }) {
		return nil
	}
	return originals
}

// hadWithdrawnText reports whether a session is withheld as a whole, or stated or was given a fact that has since been
// deleted or forgotten. An imported original has no key that leads to its copies, so the history of the session counts too.
func (r *rule) hadWithdrawnText(sessionID string) bool {
	had, known := r.exposed[sessionID]
	if !known {
		s := r.session(sessionID)
		isWithheld := s.isPrivate || s.isShared
		had = isWithheld || r.hasMarker(stored.ExposedKey(sessionID)) || r.beginsWithForgotten(sessionID)
		r.exposed[sessionID] = had
	}
	return had
}

func (r *rule) beginsWithForgotten(sessionID string) bool {
	if count, err := r.st.Graph.CountNodes(0, stored.ForgottenType); !r.nodes.OK(err) || count == 0 {
		return false
	}
	history := r.copies.LeadingCopies(sessionID, stored.ResponseType)
	return slices.ContainsFunc(history, func(answer *pb.Node) bool { return r.markersOf(answer).forgotten != nil })
}

// turnsUntil returns the last prompts and answers of a session up to one of its answers.
func (r *rule) turnsUntil(answer *pb.Node) (turns []*pb.Node) {
	session, found, err := r.st.Graph.NodeByID(answer.SessionId)
	if !r.nodes.OK(err) || !found {
		return nil
	}
	until := r.endOfHistory(answer, session.Position)
	for _, kind := range []pb.NodeType{stored.PromptType, stored.ResponseType} {
		limit := len(turns) + maxHistoryRead
		for e, err := range r.st.Graph.Walk(graph.Walk{Session: session.Position, Type: kind, Before: &until}) {
			if !r.nodes.OK(err) || len(turns) == limit {
				break
			}
			if turn := r.nodes.NodeAt(e.Position); turn != nil && isTurn(turn) {
				turns = append(turns, turn)
			}
		}
	}
	return turns
}

// endOfHistory returns the time of an answer or, if later, that of the prompts which were stored before it. Those can be later,
// because a log record dates the history of its call, and a span may then give the answer an earlier time.
func (r *rule) endOfHistory(answer *pb.Node, session graph.Position) int64 {
	end := graph.Time(answer)
	rec, _, err := r.copies.View.NodeByID(answer.Id)
	r.nodes.OK(err)
	later := graph.Walk{Session: session, Type: stored.PromptType, OldestFirst: true, From: &graph.Place{Time: end, Position: rec.Position}}
	for e, err := range r.st.Graph.Walk(later) {
		if !r.nodes.OK(err) || e.Position > rec.Position {
			break
		}
		end = e.Time
	}
	return end
}

// withdrawnTextsOf returns a test for the words of each withdrawn text that a turn brought into its session.
func (r *rule) withdrawnTextsOf(turn *pb.Node) []func(search.Terms) bool {
	tests, known := r.withdrawnTexts[turn.Id]
	if known {
		return tests
	}
	r.withdrawnTexts[turn.Id] = nil // times may be equal, and so lead from a copy's original back to the copy
	texts := r.withdrawnTextsIn(turn, turn)
	for _, original := range r.originalsToFollow(turn) {
		texts = append(texts, r.withdrawnTextsIn(original, turn)...)
	}
	for _, text := range slices.Compact(texts) {
		tests = append(tests, search.AnyWordOf(PlainQuery(clip(text, maxTurnChars))))
	}
	if turn.GetResponse() != nil {
		tests = append(tests, r.carriedOver(turn)...)
	}
	r.withdrawnTexts[turn.Id] = tests
	return tests
}

// withdrawnTextsIn returns the text of a withdrawn prompt, or the texts of the withdrawn items that the call of an answer was
// given. resent is the turn itself or its copy. Its text stands in for an unknown item, and for a deleted original.
func (r *rule) withdrawnTextsIn(turn, resent *pb.Node) (texts []string) {
	isWithdrawn := !r.admits(turn) || r.markersOf(turn).forgotten != nil
	isWithdrawnPrompt := turn.GetPrompt() != nil && isWithdrawn
	if isWithdrawnPrompt || r.mayCopyDeleted(turn) {
		return []string{textOf(resent)}
	}
	hidesAll := func(c consequence) bool { return c.words == anyText }
	for _, item := range r.givenTo(turn) {
		if slices.ContainsFunc(r.consequencesOf(item, turn), hidesAll) {
			texts = append(texts, cmp.Or(r.givenText(item), r.resentText(item, turn, resent), textOf(resent)))
		}
	}
	return texts
}

// resentText reads an item from the copy of the message that held it, because an archived message has no text. It returns
// "" unless the copy has the length of its original. The copy has no link of its own if the item was deleted before.
func (r *rule) resentText(item givenItem, answer, resent *pb.Node) string {
	if item.holder.GetId() != answer.GetResponse().GetPromptId() {
		return ""
	}
	item.holder = r.nodes.Node(resent.GetResponse().GetPromptId())
	if item.holder == nil {
		return ""
	}
	return r.givenText(item)
}

// carriedOver returns the tests for the withdrawn texts that a resent answer repeats from the session of its original. A
// shortened history may have nothing else of them.
func (r *rule) carriedOver(answer *pb.Node) (tests []func(search.Terms) bool) {
	terms := sync.OnceValue(func() search.Terms { return search.TermsOf(clip(textOf(answer), maxTurnChars)) })
	for _, original := range r.originalsToFollow(answer) {
		if original.SessionId == answer.SessionId {
			continue
		}
		for _, turn := range r.turnsUntil(original) {
			for _, test := range r.withdrawnTextsOf(turn) {
				if len(tests) < maxHistoryRead && test(terms()) {
					tests = append(tests, test)
				}
			}
		}
	}
	return tests
}

// IsExcludedFromExtraction reports whether a turn, or the original of a resent one, is forgotten, is the source of a
// replaced text, or is in another session that is private.
func IsExcludedFromExtraction(st *txn.Snapshot, turn *pb.Node) (bool, error) {
	copies := recorded.NewCopies(st.Graph, st.Digester())
	for _, sent := range append([]*pb.Node{turn}, copies.Originals(turn)...) {
		if forgotten, err := IsForgotten(st, sent); forgotten || err != nil {
			return forgotten, err
		}
		for _, err := range st.Graph.Lookup(0, replacedKey(idKey(sent.Id))) { // it would bring the old value back
			return err == nil, err
		}
		if sent.SessionId == turn.SessionId {
			continue
		}
		isPrivate, err := stored.IsPrivateChat(st.Graph, sent.SessionId, copies.Node(sent.SessionId).GetSession())
		if isPrivate || err != nil {
			return isPrivate, err
		}
	}
	return false, copies.Err
}
