package importer

// This file chooses the session key of a chat. Unrelated files use the same ids: a stranger's "chat-17" must not join Ada's,
// and two models' results for the test case "17" are two conversations. But Ada's file must find her session again when it has
// grown. So an id is the key only if that is free, or if its session shows that it is the same conversation. Otherwise the key
// is "chat-17@" and a digest of the user and the first exchange.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// A translatedChat is a chat with its events, which are paired with the calls under its key.
type translatedChat struct {
	sourcedGraph
	key     string
	answers []*answer
	stored  storedMessages
	// others are the same chat, paired with the sessions that have its id under other keys.
	others []*translatedChat
}

func newTranslatedChat(g sourcedGraph, events []records.Event, calls storedMessages) *translatedChat {
	return &translatedChat{sourcedGraph: g, key: calls.name, answers: pairAnswers(g.Graph, events, calls), stored: calls}
}

// preferredKey returns the key of a chat if nothing is stored. One without an id has the identity of its text.
func preferredKey(chat *records.Chat) string {
	switch {
	case chat.ID == "":
		return chat.Session.Id
	case records.IsCounter(chat.ID):
		return conversation.SuffixedKey(chat)
	}
	return chat.ID
}

// translate chooses the key of a chat, and pairs its answers with the calls that are stored under that key.
func (r *chatRecorder) translate(g sourcedGraph, found storedConversation) *translatedChat {
	key := preferredKey(g.chat)
	events := conversation.AsCalls(g.chat, key, g.Where)
	var candidates []*translatedChat
	for _, calls := range groupBy(found.calls, func(s *records.StoredSession) string { return keyOf(g.chat, s) }) {
		candidates = append(candidates, newTranslatedChat(g, events, calls))
	}
	chosen := storedMessages{name: r.chooseKey(g.chat, candidates, found.GetKeyTaken())}
	if i := slices.IndexFunc(candidates, func(c *translatedChat) bool { return c.key == chosen.name }); i >= 0 {
		chosen = candidates[i].stored
	}
	if chosen.name != key { // the ids of the answers depend on the key
		events = conversation.AsCalls(g.chat, chosen.name, g.Where)
	}
	c := newTranslatedChat(g, events, chosen)
	c.others = slices.DeleteFunc(candidates, func(other *translatedChat) bool { return other.key == c.key })
	return c
}

// chooseKey returns the key of the candidate that is the same conversation and has the most answers of the chat. Without one,
// it returns the preferred key, or a suffixed key if another conversation has that. isTaken says that the server knows of one.
func (r *chatRecorder) chooseKey(chat *records.Chat, candidates []*translatedChat, isTaken bool) string {
	key := preferredKey(chat)
	isFree := r.run.stored != nil && len(candidates) == 0 && !isTaken
	if chat.ID == "" || isFree {
		return key
	}
	suffixed := conversation.SuffixedKey(chat)
	unused := suffixed
	var best *translatedChat
	for _, c := range candidates {
		isTaken = isTaken || c.key == key
		if i := slices.IndexFunc(c.answers, (*answer).hasOtherResult); i >= 0 && !chat.HasOwnID { // another run of an agent
			unused = withResults(unused, c.key, c.answers[i])
			continue
		}
		isSame := c.key == suffixed || c.continues()
		if isSame && (best == nil || c.countPaired() > best.countPaired()) {
			best = c
		}
	}
	switch {
	case best != nil:
		return best.key
	case !r.run.options.AsCalls && (isTaken || r.isTakenInImport(chat, suffixed)):
		return unused
	}
	return key
}

// markIfExternal tells the server that a live call with the key of a chat may be of another conversation. That is so unless the
// file is the application's own history, or the key is unique.
func (r *chatRecorder) markIfExternal(c *translatedChat) {
	_, isUUID := records.UUIDText(c.key)
	if r.run.options.AsCalls || c.key != c.chat.ID || isUUID {
		return
	}
	for _, a := range c.answers {
		a.ChatCall().SessionMetadata[recorded.ImportExternalMetadata] = "true"
	}
}

// withResults returns key unless it is taken, and otherwise adds the results of an answer's tools to the digest in its suffix.
// Two runs of an agent on one task may have the same first exchange, and so the same suffix, and differ only in those results.
func withResults(key, taken string, a *answer) string {
	if key != taken {
		return key
	}
	parts := []string{key}
	for _, call := range a.Turn.Calls {
		parts = append(parts, call.Node.GetResult()+call.Node.GetError())
	}
	return key[:strings.LastIndex(key, "@")+1] + records.DeriveID("1", "results", parts...)
}

func (c *translatedChat) countPaired() (n int) {
	for _, a := range c.answers {
		if a.call != nil {
			n++
		}
	}
	return n
}

// isTakenInImport reports whether, without a server, an earlier chat of this import has the id of a chat as its key. The first
// chat with an id takes it, and its suffixed key is remembered to recognize that conversation again.
func (r *chatRecorder) isTakenInImport(chat *records.Chat, suffixed string) bool {
	if r.run.stored != nil || chat.HasOwnID {
		return false
	}
	if r.keys.Add(chat.ID) {
		r.keys.Add(suffixed)
	}
	return !r.keys.IDs[suffixed]
}

// keyOf returns the key that a session, which was found by the id of a chat, has or will take. A masked key is rebuilt from
// that id.
func keyOf(chat *records.Chat, s *records.StoredSession) string {
	key := s.Metadata[recorded.SessionKeyMetadata]
	if key == "" || chat.ID == "" {
		return preferredKey(chat)
	}
	if !mask.In(key) {
		return key
	}
	suffix := key[strings.LastIndex(key, "@")+1:]
	if _, ok := records.UUIDText(suffix); ok {
		return chat.ID + "@" + suffix
	}
	return chat.ID
}

// continues reports whether the stored sessions, which have no other user, are of the same conversation. The evidence is a
// unique id, or a paired answer that is the first, was recorded live or is dated. Without that, the questions decide. A
// greeting counts only if one side has no question, because many chats have the same one.
func (c *translatedChat) continues() bool {
	if c.chat.HasOwnID && c.key == c.chat.ID && !records.IsCounter(c.key) {
		return true
	}
	first := c.chat.FirstAnswer()
	hasGreeting := false
	for _, a := range c.answers {
		switch {
		case a.call == nil:
		case c.conversation.Excerpt && a.bothDated(a.call): // its first row may be any answer
			return true
		case a.Turn.IsGreeting():
			hasGreeting = true
		case a.Turn == first, a.call.isLive, a.bothDated(a.call):
			return true
		}
	}
	question := c.chat.FirstQuestion()
	if question == nil || len(c.stored.prompts) == 0 {
		return hasGreeting || c.isLaterExcerpt()
	}
	if first == nil || first.IsGreeting() {
		return c.stored.hasPrompt(c.chat, question.Prompt) || c.isLaterExcerpt()
	}
	awaitsAnswer := slices.ContainsFunc(c.stored.prompts, func(p *records.NodeFacts) bool {
		return len(c.stored.below[p.ID]) == 0 && !p.Evicted && isPrompt(c.chat, first.Prompt, p)
	})
	hasOnlyItsQuestions := !c.stored.hasAnswers() && c.stored.beginsLike(c.chat)
	return awaitsAnswer || hasOnlyItsQuestions || c.isLaterExcerpt()
}

// isLaterExcerpt reports whether the chat is the next rows of a user's conversation, as in the table of another day.
func (c *translatedChat) isLaterExcerpt() bool {
	isNamed := c.conversation.User() != "" && c.stored.hasUser()
	if !c.conversation.Excerpt || !isNamed || records.IsCounter(c.chat.ID) {
		return false
	}
	return c.stored.precedes(stored.TimeOrZero(c.chat.Session.CreatedAt))
}
