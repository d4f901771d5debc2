package memory

// Deleting a memory leaves the chat that stated it. After Ada deletes "Has asthma", recall would still return her message "I have
// asthma". So the deletion writes a marker: a node whose lookup keys mark the turns that stated or repeat the fact. This file writes
// markers, and finds those of a turn.

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// Bounds of the search for other turns that repeat a deleted memory. Its sources are marked regardless.
const (
	// maxRepeatBytes and maxRepeats apply to a whole batch, and maxTurnChars to each turn.
	maxRepeatBytes = 64 << 20
	maxRepeats     = 20_000
	// maxReaderBytes bounds the nodes that a batch reads to find the sessions that recalled something.
	maxReaderBytes = 32 << 20
	// After maxMarks, a turn that an earlier memory of the batch has marked gets no further mark.
	maxMarks         = 2000
	maxTurnChars     = 32 << 10
	maxSourceDigests = 256
)

func idKey(id string) []byte { return stored.ForgottenKey(id) }

// textKey is the same for a turn and its resent copy, which may have other recalled text and white space.
func textKey(turn *pb.Node) []byte {
	return stored.PlainKey("forgotten text", strings.Join(strings.Fields(textOf(turn)), " "))
}

// An analyzedTurn is what a plan needs of a prompt or a response.
type analyzedTurn struct {
	id, promptID, sessionID string
	position                graph.Position
	isPrompt                bool
	// key is nil if the turn has no text.
	key   []byte
	text  string
	terms func() search.Terms
	// ownTerms are the terms without those of the recalled texts that an application pasted in its own format.
	ownTerms func() search.Terms
	// writtenAt is the time of a prompt, and 0 for a resent one or a response.
	writtenAt int64
}

// repeats applies a test for the words of a memory. A prompt that passes only by other recalled texts does not count. One
// that has the memory itself pasted in does, because a read cannot remove that text once the memory is gone.
func (t analyzedTurn) repeats(m *pb.Memory, test func(search.Terms) bool) bool {
	value := strings.TrimSpace(graph.MemoryValue(m))
	return test(t.terms()) && (strings.Contains(t.text, value) || test(t.ownTerms()))
}

// A turnCache lets the memories of a batch share the turns that they read.
type turnCache struct {
	byID      map[string]analyzedTurn
	bySession map[string][]analyzedTurn
	// readerSessions has the session of each node that recalled a memory, and repeats the ids of the marked turns.
	readerSessions                map[graph.Position]string
	repeats                       map[string]bool
	turnBytes, readerBytes, marks int
	// isCut is true once the search has reached a bound.
	isCut bool
	// laterAnswers has the ids of the answers that withdrawals have marked. earlierValues counts their superseded memories.
	laterAnswers  map[string]bool
	earlierValues int
	// These cache reachedFrom with readersOfArchived, and promptsByText.
	reachedFrom map[string][]string
	byText      map[string][]datedPrompt
	// copies also reads archived nodes.
	copies *recorded.Copies
}

// spend adds bytes that were read to a total, and reports whether that is within a limit.
func (c *turnCache) spend(total *int, bytes, limit int) bool {
	*total += bytes
	c.isCut = c.isCut || *total > limit
	return *total <= limit
}

// mark reports whether a turn that repeats a memory gets a mark.
func (c *turnCache) mark(id string) bool {
	c.marks++
	if c.repeats[id] {
		return c.marks <= maxMarks
	}
	if len(c.repeats) == maxRepeats {
		c.isCut = true
		return false
	}
	c.repeats[id] = true
	return true
}

func (p *planner) analyzeTurn(s stored.Node) analyzedTurn {
	n := s.Node
	text := clip(textOf(n), maxTurnChars)
	turn := analyzedTurn{
		id: n.GetId(), promptID: n.GetResponse().GetPromptId(), sessionID: n.GetSessionId(),
		position: s.Record.Position, isPrompt: n.GetPrompt() != nil, text: text,
	}
	turn.terms = sync.OnceValue(func() search.Terms { return search.FormsOf(text) })
	turn.ownTerms = turn.terms
	if turn.isPrompt {
		turn.ownTerms = sync.OnceValue(func() search.Terms {
			own, err := OwnText(p.Snap, n)
			p.OK(err)
			return search.FormsOf(clip(own, maxTurnChars))
		})
	}
	if text != "" && stored.Memory(n) == nil {
		turn.key = textKey(n)
	}
	if n.GetPrompt() != nil && !n.GetRecording().GetInferred() {
		turn.writtenAt = graph.Time(n)
	}
	return turn
}

// turn returns the cached analysis of a node. Its id is empty if the node does not exist.
func (p *planner) turn(id string) analyzedTurn {
	if _, known := p.turns.byID[id]; !known {
		s, err := stored.Decode(p.Snap.Graph.NodeByID(id))
		p.OK(err)
		p.turns.byID[id] = p.analyzeTurn(s)
	}
	return p.turns.byID[id]
}

func (p *planner) turnsOf(session stored.Node) []analyzedTurn {
	turns, known := p.turns.bySession[session.Id]
	if known {
		return turns
	}
	for _, kind := range []pb.NodeType{stored.PromptType, stored.ResponseType} {
		for n, err := range stored.Walk(p.Snap.Graph, graph.Walk{Session: session.Record.Position, Type: kind}) {
			if !p.OK(err) || !p.turns.spend(&p.turns.turnBytes, len(n.Record.Wire), maxRepeatBytes) {
				break
			}
			if isTurn(n.Node) {
				turns = append(turns, p.analyzeTurn(n))
			}
		}
	}
	p.turns.bySession[session.Id] = turns
	return turns
}

// overlapWith returns the function that computes which share of a memory's first words a text has.
func overlapWith(m *pb.Memory) func(search.Terms) float64 {
	return search.Overlap(statementOf(m))
}

// statementOf returns the first words of a memory.
func statementOf(m *pb.Memory) string {
	text := m.Text + strings.Join(slices.Collect(rawjson.Strings([]byte(m.Json))), " ")
	return PlainQuery(clip(text, 2*snippetChars))
}

// isPreviousAnswer reports whether a source is the answer before the message from which a fact was extracted. It did not state
// the fact, and may be about something else. promptID is the prompt that the source answers, or "" if it is no answer.
func isPreviousAnswer(m *pb.Memory, promptID string) bool {
	return promptID != "" && m.Metadata[stored.ExtractedByMetadata] != ""
}

// sourceDigests returns the text keys of the turns that stated a memory. If a source is gone, it includes the earlier
// keys. The source of a store item only names the run that wrote the item, so it counts only if it shares a word with
// the memory. The same holds for a previous answer, and for the prompt that any other source answers.
func (p *planner) sourceDigests(n *pb.Node, earlier [][]byte) (keys [][]byte) {
	m := stored.Memory(n)
	if len(m.SessionIds) == 0 {
		return nil
	}
	overlap := overlapWith(m)
	for _, id := range m.SourceIds {
		source := p.turn(id)
		if source.id == "" {
			keys = append(keys, earlier...)
		}
		isPrevious := isPreviousAnswer(m, source.promptID)
		needsWord := isPrevious || stored.IsStoreItem(n)
		if source.key != nil && (!needsWord || overlap(source.terms()) > 0) {
			keys = append(keys, source.key)
		}
		if isPrevious {
			continue
		}
		if prompt := p.turn(source.promptID); prompt.key != nil && overlap(prompt.terms()) > 0 {
			keys = append(keys, prompt.key)
		}
	}
	return firstDistinct(keys, maxSourceDigests)
}

func firstDistinct(keys [][]byte, limit int) (distinct [][]byte) {
	seen := map[string]bool{}
	for _, key := range keys {
		if !seen[string(key)] && len(distinct) < limit {
			seen[string(key)] = true
			distinct = append(distinct, key)
		}
	}
	return distinct
}

// forget plans the deletion of a memory, which may be absent, and its marker if any turn stated it or any call read it.
func (p *planner) forget(s stored.Node, path string) {
	p.delete(s, path)
	p.noteRemoved(stored.Memory(s.Node))
	if stored.Memory(s.Node) == nil || p.Err != nil {
		return
	}
	keys := slices.Concat(p.statementKeys(s.Node), p.mentionsOfMemory(s.Node))
	if len(p.appendReaders(nil, s.Id)) > 0 { // their answers must not take the deletion for an expiry
		keys = append(keys, withdrawnKey(s.Id))
	}
	p.addMarker(s.Node, keys)
}

// statementKeys returns the keys of the turns that stated or repeat a memory, which may be nil.
func (p *planner) statementKeys(n *pb.Node) [][]byte {
	m := stored.Memory(n)
	if m == nil || p.Err != nil {
		return nil
	}
	keys := slices.Concat(n.Recording.SourceDigests, p.sourceDigests(n, nil))
	for _, id := range m.SourceIds {
		isTurnID := len(m.SessionIds) > 0 && !slices.Contains(m.SessionIds, id)
		if isTurnID && !stored.IsStoreItem(n) && !isPreviousAnswer(m, p.turn(id).promptID) {
			keys = append(keys, idKey(id))
		}
	}
	return append(keys, p.repeatsOf(n, p.sessionsAround(m))...)
}

// addMarker plans as many markers of a memory as the keys of its turns need.
func (p *planner) addMarker(n *pb.Node, keys [][]byte) {
	m := stored.Memory(n)
	for part := range slices.Chunk(firstDistinct(keys, len(keys)), graph.MaxForgottenKeys) {
		users := userEntries(m.Metadata) // any other entry may hold the fact
		marker := &pb.Node{Id: txn.NewID(), Type: stored.ForgottenType, Recording: &pb.Recording{
			Kind:           &pb.Recording_Forgotten{Forgotten: &pb.Forgotten{Keys: part}},
			Origin:         &pb.Origin{SessionIds: m.SessionIds, SourceIds: m.SourceIds, Metadata: users},
			SubjectDigests: slices.Concat(n.Recording.SubjectDigests, p.Snap.Digester().Dropped(stored.SuccessorMetadata(m), users)),
		}}
		subject.AddNames(marker, n.Recording.Ownership.GetUsers())
		p.Append(txn.Create(marker))
	}
}

// sessionsAround returns the sessions that a memory came from, and then those that recalled it.
func (p *planner) sessionsAround(m *pb.Memory) []string {
	return p.appendReaders(slices.Clone(m.SessionIds), m.Id)
}

// appendReaders adds the sessions that recalled a memory or a turn to a list of session ids, the latest first.
func (p *planner) appendReaders(ids []string, recalledID string) []string {
	isListed := map[string]bool{"": true}
	for _, id := range ids {
		isListed[id] = true
	}
	for at, err := range p.turns.copies.View.Lookup(0, graph.ReferenceKey(recalledID)) {
		id, known := p.turns.readerSessions[at]
		if !known && err == nil {
			reader, readErr := stored.Decode(p.turns.copies.View.NodeAt(at))
			if !p.OK(readErr) || !p.turns.spend(&p.turns.readerBytes, len(reader.Record.Wire), maxReaderBytes) {
				break
			}
			id = reader.GetSessionId()
			p.turns.readerSessions[at] = id
		}
		if p.OK(err) && !isListed[id] {
			isListed[id] = true
			ids = append(ids, id)
		}
	}
	return ids
}

// A searchedChat is a session in which turns may repeat a memory.
type searchedChat struct {
	stored.Node
	// marksTexts is false if its turns are marked by id, because an erasure of its user would not find their digests in the marker.
	marksTexts bool
}

// keyOf returns the key that marks a turn of the chat.
func (c searchedChat) keyOf(turn analyzedTurn) []byte {
	if c.marksTexts {
		return turn.key
	}
	return idKey(turn.id)
}

// chatToSearch reads a session for a memory with some users. ok is false if the session is gone, or is another user's
// and no origin of the memory.
func (p *planner) chatToSearch(id string, m *pb.Memory, users subject.Users) (_ searchedChat, ok bool) {
	session, err := stored.Decode(p.Snap.Graph.NodeByID(id))
	if !p.OK(err) || session.Node == nil {
		return searchedChat{}, false
	}
	sessionUsers := p.usersOf(session.Node)
	isOrigin := slices.Contains(m.SessionIds, id)
	bothHaveUsers := len(users) > 0 && len(sessionUsers) > 0
	isOfOtherUser := !isOrigin && users.Differ(sessionUsers)
	return searchedChat{Node: session, marksTexts: isOrigin || bothHaveUsers}, p.Err == nil && !isOfOtherUser
}

func (p *planner) isArchived(chat searchedChat) bool {
	state, _, err := p.Snap.Graph.Session(chat.Record.Position)
	return p.OK(err) && state.State == graph.SessionArchived
}

// repeatsOf returns the keys of the turns, in the given sessions, that have most of a memory's words. In a
// session that is itself a source of the memory, one word is enough. If such a session is archived, the result has the
// key of the session's id.
func (p *planner) repeatsOf(n *pb.Node, sessions []string) [][]byte {
	return p.repeatsThatPass(n, sessions, func(search.Terms) bool { return true })
}

// repeatsThatPass is repeatsOf with a further test for the words of a turn.
func (p *planner) repeatsThatPass(n *pb.Node, sessions []string, passes func(search.Terms) bool) (keys [][]byte) {
	m := stored.Memory(n)
	overlap := overlapWith(m)
	users := p.usersOf(n)
	for _, id := range sessions {
		chat, ok := p.chatToSearch(id, m, users)
		if !ok {
			continue
		}
		minOverlap := 0.5
		if slices.Contains(m.SourceIds, id) && !stored.IsStoreItem(n) {
			minOverlap = 0
			if p.isArchived(chat) {
				keys = append(keys, idKey(id))
			}
		}
		hasEnough := func(text search.Terms) bool { return overlap(text) > minOverlap && passes(text) }
		for _, turn := range p.turnsOf(chat.Node) {
			if turn.repeats(m, hasEnough) && p.turns.mark(turn.id) {
				keys = append(keys, chat.keyOf(turn))
			}
		}
	}
	return keys
}

func (p *planner) usersOf(n *pb.Node) subject.Users {
	users, err := usersOf(p.Snap, n)
	p.OK(err)
	return users
}

// usersOf returns the users of a session, or of a record and the sessions that it derives from.
func usersOf(st *txn.Snapshot, n *pb.Node) (subject.Users, error) {
	metadata, digests, err := subject.Entries(st.Graph, n)
	if err != nil {
		return nil, err
	}
	users := st.Digester().Users(metadata, digests)
	for _, id := range graph.OriginOf(n).GetSessionIds() {
		session, err := stored.Decode(st.Graph.NodeByID(id))
		if err != nil {
			return nil, err
		}
		metadata, digests, err := subject.Entries(st.Graph, session.Node)
		if err != nil {
			return nil, err
		}
		maps.Copy(users, st.Digester().Users(metadata, digests))
	}
	return users, nil
}

// IsForgotten reports whether a turn stated a memory that was deleted since, is a copy of such a turn, or answers one.
func IsForgotten(st *txn.Snapshot, turn *pb.Node) (bool, error) {
	marker, err := findMarker(st, turn, forgottenKey)
	return marker != nil, err
}

// forgottenKey is the form of a key in the marker of a deleted or forgotten memory.
func forgottenKey(key []byte) []byte { return key }

// findMarker returns a marker that marks a turn or its prompt, or nil. It passes each key through form.
func findMarker(st *txn.Snapshot, turn *pb.Node, form func(key []byte) []byte) (*pb.Node, error) {
	if count, err := st.Graph.CountNodes(0, stored.ForgottenType); err != nil || count == 0 {
		return nil, err
	}
	for marker, err := range stored.Lookup(st.Graph, form(idKey(turn.Id))) {
		return marker.Node, err
	}
	for _, key := range [][]byte{textKey(turn), idKey(turn.SessionId)} {
		for marker, err := range stored.Lookup(st.Graph, form(key)) {
			if err != nil {
				return nil, err
			}
			applies, err := appliesTo(st, marker.Node, turn)
			if err != nil {
				return nil, err
			}
			if applies {
				return marker.Node, nil
			}
		}
	}
	prompt, err := stored.Decode(st.Graph.NodeByID(turn.GetResponse().GetPromptId()))
	if prompt.GetPrompt() == nil {
		return nil, err
	}
	return findMarker(st, prompt.Node, form)
}

// appliesTo reports whether a marker applies to a turn that has one of its keys. It does not if the user said the
// text again after the marker was written, or if another user said it.
func appliesTo(st *txn.Snapshot, marker, turn *pb.Node) (bool, error) {
	resent := turn.GetRecording().GetInferred()
	if !resent && min(graph.Time(turn), turn.CreatedAt.AsTime().UnixNano()) > graph.Time(marker) {
		return false, nil
	}
	if slices.Contains(graph.OriginOf(marker).GetSessionIds(), turn.SessionId) {
		return true, nil
	}
	session, err := stored.Decode(st.Graph.NodeByID(turn.SessionId))
	if err != nil {
		return false, err
	}
	speakers, err := usersOf(st, session.Node)
	if err != nil {
		return false, err
	}
	owners, err := usersOf(st, marker)
	if err != nil {
		return false, err
	}
	bothKnown := len(owners) > 0 && len(speakers) > 0
	return !owners.Differ(speakers) && (resent || bothKnown), nil
}
