package memory

// A user may ask to forget in a chat. After Ada's "Forget where I live", no model may get the memory, her message "I live in Porto",
// or the request itself. A model has read the request and may be wrong, so nothing is deleted. This file plans the markers instead.

import (
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// maxEarlierValues bounds the superseded memories that the withdrawals of one batch reach.
const maxEarlierValues = 500

// A Withdrawal hides a user's request to forget, and what it names, from recall. It deletes nothing.
type Withdrawal struct {
	// Request is the prompt that asks to forget.
	Request *pb.Node
	// IsRepeated is true if the request was accepted before, and now applies to older messages that were not extracted then.
	IsRepeated bool
	// OtherSessions are the user's other sessions, newest first. They are the same for all withdrawals of a batch.
	OtherSessions []string
	// LaterSessions are those in which the user may have stated the fact again.
	LaterSessions []string
	// MemoryID names a current memory, or is empty. A text becomes superseded by itself. Of a JSON value, only Strings are forgotten.
	MemoryID string
	Strings  []string
	// Statement has the words to forget, if any, and StatementIDs the prompts that have them.
	Statement    string
	StatementIDs []string
}

// requestKeys returns the lookup keys of the markers of a user's requests.
func requestKeys(user subject.Users) (keys [][]byte) {
	for _, digest := range slices.Sorted(maps.Keys(user)) {
		keys = append(keys, stored.PlainKey("request to forget", digest))
	}
	return keys
}

// RequestsToForget returns the prompts after a time in which a user's request to forget was accepted, most recently accepted first.
func RequestsToForget(st *txn.Snapshot, user subject.Users, after int64) (prompts []stored.Node, _ error) {
	seen := map[string]bool{}
	for _, key := range requestKeys(user) {
		for marker, err := range stored.Lookup(st.Graph, key) {
			if err != nil {
				return nil, err
			}
			if graph.Time(marker.Node) < after { // a marker is newer than its request
				break
			}
			for _, id := range graph.OriginOf(marker.Node).GetSourceIds() {
				prompt, err := stored.Decode(st.Graph.NodeByID(id))
				if err != nil {
					return nil, err
				}
				if prompt.GetPrompt() != nil && graph.Time(prompt.Node) > after && !seen[id] {
					seen[id] = true
					prompts = append(prompts, prompt)
				}
			}
		}
	}
	return prompts, nil
}

// withdraw plans a withdrawal. The memory and the request get separate markers, because the erasure of a session
// deletes the markers that derive from that session. all are the withdrawals of the batch.
func (p *planner) withdraw(w Withdrawal, all []Withdrawal) {
	// asked is not stored. It describes the request as a memory, from which a marker can be made.
	asked := &pb.Memory{Id: w.Request.Id, Text: "request", SourceIds: []string{w.Request.Id}}
	if w.IsRepeated {
		asked.SourceIds = append(asked.SourceIds, w.StatementIDs...)
	}
	request := &pb.Node{Type: Type, Recording: &pb.Recording{Memory: asked}}
	p.addSources(request, nil, "")
	asked.Text = w.Statement
	keys, searched := p.withdrawalKeys(w, request)
	sessions := slices.Concat(searched, w.LaterSessions)
	if w.MemoryID != "" {
		s, m := p.resolve(&pb.MemoryRef{Id: w.MemoryID}, "")
		if m == nil {
			p.OK(NotFound(w.MemoryID))
			return
		}
		asked.Text = m.Text + strings.Join(w.Strings, " ")
		keys = append(keys, p.repeatsOf(request, searched)...)
		p.withdrawStatements(withOnlyStrings(s.Node, w.Strings), sessions, w.Request)
		for _, earlier := range p.earlierValues(s.Node) {
			p.withdrawStatements(earlier, sessions, w.Request)
		}
		sessions = append(sessions, p.sessionsAround(m)...)
		if !p.claimed[m.Id] {
			markForgotten(m, all)
			p.replace(s.Node, "")
		}
	}
	p.addMarker(request, p.exceptLaterPrompts(keys, sessions, w.Request))
}

// withdrawalKeys returns the keys of a request, of its statements and of the turns that repeat those, and the sessions that it
// has searched. request describes it as a memory.
func (p *planner) withdrawalKeys(w Withdrawal, request *pb.Node) (keys [][]byte, searched []string) {
	asked := stored.Memory(request)
	// The request is marked by its id, because the same words in another chat may ask to forget something else.
	keys = [][]byte{idKey(w.Request.Id)}
	if !w.IsRepeated {
		keys = append(keys, requestKeys(p.usersOf(request))...)
	}
	statements := slices.Concat(w.StatementIDs, p.equalStatements(w))
	statedIn := p.resentIn(statements)
	for _, id := range statements {
		keys = append(keys, idKey(id), p.turn(id).key)
		statedIn = append(statedIn, p.turn(id).sessionID)
	}
	searched = p.withReadersOf(statements, p.sessionsAround(asked))
	// After "Forget the sertraline", "Each morning I swallow zinc" does not repeat "Each morning I swallow sertraline".
	isOnTopic := search.AnyWordOfBoth(statementOf(asked), p.turn(w.Request.Id).terms())
	keys = append(keys, p.repeatsThatPass(request, searched, isOnTopic)...)
	keys = append(keys, p.mentionsOf(request, "", statedIn, searched)...)
	return append(keys, p.laterAnswerKeys(statements)...), searched
}

// equalStatements returns the prompts before a request that have the text of one of its statements, in other sessions. A
// statement may be the copy of an imported one, to which no key leads, and whose readers must be searched too.
func (p *planner) equalStatements(w Withdrawal) (ids []string) {
	for _, statementID := range w.StatementIDs {
		for _, prompt := range p.promptsByText(w.OtherSessions)[string(p.turn(statementID).key)] {
			if prompt.time <= graph.Time(w.Request) {
				ids = append(ids, prompt.id)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(ids)))
}

type datedPrompt struct {
	id   string
	time int64
}

// promptsByText returns the prompts of some sessions by their text keys. The withdrawals of a batch have the same other
// sessions, so it reads them once. It has a budget of its own, so that it cannot cut the search for repeats short.
func (p *planner) promptsByText(sessionIDs []string) map[string][]datedPrompt {
	if p.turns.byText != nil {
		return p.turns.byText
	}
	p.turns.byText = map[string][]datedPrompt{}
	read := 0
	for _, id := range sessionIDs {
		session, found, err := p.Snap.Graph.NodeByID(id)
		if !p.OK(err) || !found {
			continue
		}
		for n, err := range stored.Walk(p.Snap.Graph, graph.Walk{Session: session.Position, Type: stored.PromptType}) {
			if !p.OK(err) || read > maxRepeatBytes {
				return p.turns.byText
			}
			read += len(n.Record.Wire)
			key := string(textKey(n.Node))
			p.turns.byText[key] = append(p.turns.byText[key], datedPrompt{n.Id, graph.Time(n.Node)})
		}
	}
	return p.turns.byText
}

// markForgotten changes a memory that some of a batch's withdrawals name. A JSON value keeps its version, so that its
// application can still replace the one that it has read.
func markForgotten(m *pb.Memory, withdrawals []Withdrawal) {
	if m.Json == "" {
		m.SupersededBy = m.Id
		m.Pinned = false
		m.Version = 0
		return
	}
	var named []string
	for _, w := range withdrawals {
		if w.MemoryID == m.Id {
			named = append(named, w.Strings...)
		}
	}
	keepForgottenStrings(m, named)
}

// withdrawStatements plans the marker of a memory. sessions are those in which the user may have stated it again.
func (p *planner) withdrawStatements(n *pb.Node, sessions []string, request *pb.Node) {
	m := stored.Memory(n)
	p.noteRemoved(m)
	around := p.sessionsAround(m) // statementKeys searches these
	searched := p.withReadersOf(m.SourceIds, around)
	keys := slices.Concat([][]byte{withdrawnKey(m.Id)}, p.statementKeys(n), p.repeatsOf(n, searched[len(around):]))
	keys = slices.Concat(keys, p.mentionsOfMemory(n), p.laterAnswerKeys(m.SourceIds))
	p.addMarker(n, p.exceptLaterPrompts(keys, slices.Concat(sessions, searched), request))
}

// earlierValues returns the memories of the same user that a memory has superseded, directly or not.
func (p *planner) earlierValues(n *pb.Node) (earlier []*pb.Node) {
	user := p.usersOf(n)
	for stored.Memory(n).Supersedes != "" && p.turns.earlierValues < maxEarlierValues {
		p.turns.earlierValues++
		s, err := stored.Decode(p.Snap.Graph.NodeByID(stored.Memory(n).Supersedes))
		if !p.OK(err) || stored.Memory(s.Node) == nil {
			break
		}
		n = s.Node
		owner, err := usersOf(p.Snap, n)
		if p.OK(err) && len(owner) > 0 && !owner.Differ(user) {
			p.watch(s)
			earlier = append(earlier, n)
		}
	}
	return earlier
}

// withReadersOf appends to a list of sessions those that recalled one of the prompts among some sources.
func (p *planner) withReadersOf(sourceIDs, sessions []string) []string {
	for _, id := range sourceIDs {
		if p.turn(id).isPrompt {
			sessions = p.appendReaders(sessions, id)
		}
	}
	return sessions
}

// withdrawnKey marks a memory or a turn that a user has asked to forget, or a deleted memory, for the answers whose calls were given it.
func withdrawnKey(id string) []byte { return stored.PlainKey("withdrawn node", id) }

// laterAnswerKeys returns keys for the answers whose calls saw a prompt among some sources, and so may repeat it in other words.
// They follow the prompt in its session, or their calls were given it or its answer.
func (p *planner) laterAnswerKeys(sourceIDs []string) (keys [][]byte) {
	marked := p.turns.laterAnswers
	for _, id := range sourceIDs {
		source := p.turn(id)
		session, err := stored.Decode(p.Snap.Graph.NodeByID(source.sessionID))
		if !p.OK(err) || !source.isPrompt || session.Node == nil {
			continue
		}
		keys = append(keys, withdrawnKey(id))
		for _, turn := range p.turnsOf(session) {
			if turn.promptID == id {
				keys = append(keys, withdrawnKey(turn.id))
			}
			isLaterAnswer := !turn.isPrompt && turn.position > source.position
			if isLaterAnswer && !marked[turn.id] && len(marked) < maxRepeats {
				marked[turn.id] = true
				keys = append(keys, idKey(turn.id))
			}
		}
	}
	return keys
}

// exceptLaterPrompts removes the keys of the prompts that the user wrote after a request, which may state the fact
// again. A marker has the time of the extraction, not of the request, so it would mark those prompts too. Earlier
// turns with the same text are marked by their ids instead.
func (p *planner) exceptLaterPrompts(keys [][]byte, sessions []string, request *pb.Node) [][]byte {
	isLater := map[string]bool{}
	var earlier []analyzedTurn
	for _, id := range sessions {
		session, err := stored.Decode(p.Snap.Graph.NodeByID(id))
		if !p.OK(err) || session.Node == nil {
			continue
		}
		for _, turn := range p.turnsOf(session) {
			if turn.writtenAt > graph.Time(request) {
				isLater[string(turn.key)] = true
			} else {
				earlier = append(earlier, turn)
			}
		}
	}
	isRemoved := map[string]bool{}
	for _, key := range keys {
		isRemoved[string(key)] = isLater[string(key)]
	}
	for _, turn := range earlier {
		if isRemoved[string(turn.key)] {
			keys = append(keys, idKey(turn.id))
		}
	}
	return slices.DeleteFunc(keys, func(key []byte) bool { return key == nil || isRemoved[string(key)] })
}
