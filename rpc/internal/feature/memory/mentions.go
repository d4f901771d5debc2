package memory

// A fact is seldom repeated with most of its words. After "I suffer from depression", Ada asks "Does coffee make my
// depression worse?", and an answer in a chat that recalled her question names the illness again. So when a fact is
// deleted or forgotten, one meaningful word marks her messages in the chat that stated it, and the answers in every chat
// that it reached.

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// mentionsOfMemory is mentionsOf for a stored memory. The source of a store item only names the run that wrote it.
func (p *planner) mentionsOfMemory(n *pb.Node) [][]byte {
	m := stored.Memory(n)
	readers := p.appendReaders(nil, m.Id)
	if stored.IsStoreItem(n) {
		return p.mentionsOf(n, "", nil, readers)
	}
	statedIn := slices.Concat(m.SessionIds, p.resentIn(m.SourceIds))
	return p.mentionsOf(n, p.quoteOf(m), statedIn, p.withReadersOf(m.SourceIds, readers))
}

// quoteOf returns the words in which the user stated a fact: the quote of an extracted one, or else its first source message.
func (p *planner) quoteOf(m *pb.Memory) string {
	if quote := m.Metadata[stored.QuoteMetadata]; quote != "" {
		return quote
	}
	for _, id := range m.SourceIds {
		if source := p.turn(id); source.isPrompt {
			return clip(ownText(p.turns.copies, p.turns.copies.Node(id)), 2*snippetChars)
		}
	}
	return ""
}

// anyWordOf returns the test for a meaningful word of a fact. If the fact has no word of its quote, it is in another
// language, and the words of the quote count too.
func anyWordOf(m *pb.Memory, quote string) func(search.Terms) bool {
	inFact := search.AnyFormOf(statementOf(m))
	quote = PlainQuery(quote)
	if inFact(search.FormsOf(quote)) {
		return inFact
	}
	inQuote := search.AnyFormOf(quote)
	return func(text search.Terms) bool { return inFact(text) || inQuote(text) }
}

// mentionsOf returns the keys of the turns that mention a fact, and of the sessions that it reached. It begins with the
// sessions that stated the fact and those that read it, and follows each mention to the sessions that were given it.
func (p *planner) mentionsOf(n *pb.Node, quote string, statedIn, readers []string) (keys [][]byte) {
	m := stored.Memory(n)
	users := p.usersOf(n)
	mentions := anyWordOf(m, quote)
	isSearched := map[string]bool{}
	queue := slices.Concat(statedIn, readers)
	for i := 0; i < len(queue); i++ {
		id := queue[i]
		if isSearched[id] {
			continue
		}
		isSearched[id] = true
		chat, ok := p.chatToSearch(id, m, users)
		if !ok {
			continue
		}
		if p.turns.mark(id) {
			keys = append(keys, stored.ExposedKey(id))
		}
		isStating := slices.Contains(statedIn, id)
		isArchived := p.isArchived(chat) // its turns cannot be searched, so all are in doubt
		if isArchived {
			queue = append(queue, p.readersOfArchived(chat.Node)...)
		}
		if isArchived && isStating {
			keys = append(keys, idKey(id))
			keys = append(keys, carriedKeysOf(n, users, chat)...)
		}
		for _, turn := range p.turnsOf(chat.Node) {
			isMarkable := isStating || !turn.isPrompt
			if !isMarkable || !turn.repeats(m, mentions) {
				continue
			}
			if p.turns.mark(turn.id) {
				keys = append(keys, chat.keyOf(turn))
			}
			queue = append(queue, p.reachedFrom(turn)...)
		}
	}
	return keys
}

// resentIn returns the sessions that carry on the chats of some messages: their history has the answer to one of them.
func (p *planner) resentIn(messageIDs []string) (sessions []string) {
	copies := p.turns.copies
	for _, id := range messageIDs {
		message := copies.Node(id)
		if message.GetPrompt() == nil {
			continue
		}
		for _, sent := range append([]*pb.Node{message}, copies.Originals(message)...) {
			sessions = append(sessions, sent.SessionId)
			sessions = append(sessions, p.sessionsOfCopies(copies.ResentAnswersTo(sent))...)
		}
	}
	return sessions
}

// reachedFrom returns the sessions that recalled a turn, or that have a copy of an answer.
func (p *planner) reachedFrom(turn analyzedTurn) []string {
	ids, known := p.turns.reachedFrom[turn.id]
	if known || p.turns.isCut {
		return ids
	}
	ids = p.appendReaders(nil, turn.id)
	if !turn.isPrompt {
		ids = append(ids, p.sessionsOfCopies(p.turns.copies.CopiesOf(p.turns.copies.Node(turn.id)))...)
	}
	p.turns.reachedFrom[turn.id] = ids
	return ids
}

func (p *planner) sessionsOfCopies(copies []*pb.Node) (ids []string) {
	for _, resent := range copies {
		ids = append(ids, resent.SessionId)
	}
	p.OK(p.turns.copies.Err)
	return ids
}
