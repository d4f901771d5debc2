package memory

// This file plans a user's request to forget.

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A Withdrawal hides a user's request to forget, and what it names, from recall. It deletes nothing.
type Withdrawal struct {
	// Request is the prompt that asks to forget.
	Request *pb.Node
	// IsRepeated is true if the request was accepted before, and now applies to older messages that were not extracted then.
	IsRepeated bool
	// LaterSessions are other sessions of the user, in which the user may have stated the fact again.
	LaterSessions []string
	// MemoryID names a current memory, or is empty. That memory becomes superseded by itself.
	MemoryID string
	// Statement has the words to forget, if any, and StatementIDs the prompts that have them.
	Statement    string
	StatementIDs []string
}

// requestKeys returns the lookup keys of the tombstones of a user's requests.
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
		for tombstone, err := range stored.Lookup(st.Graph, key) {
			if err != nil {
				return nil, err
			}
			if graph.Time(tombstone.Node) < after { // a tombstone is newer than its request
				break
			}
			for _, id := range graph.OriginOf(tombstone.Node).GetSourceIds() {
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

// withdraw plans a withdrawal. The memory and the request get separate tombstones, because the erasure of a session
// deletes the tombstones that derive from that session.
func (p *planner) withdraw(w Withdrawal) {
	// asked is not stored. It describes the request as a memory, from which a tombstone can be made.
	asked := &pb.Memory{Id: w.Request.Id, Text: "request", SourceIds: []string{w.Request.Id}}
	if w.IsRepeated {
		asked.SourceIds = append(asked.SourceIds, w.StatementIDs...)
	}
	request := &pb.Node{Type: Type, Recording: &pb.Recording{Memory: asked}}
	p.addSources(request, nil, "")
	asked.Text = w.Statement
	// The request is marked by its id, because the same words in another chat may ask to forget something else.
	keys := [][]byte{idKey(w.Request.Id)}
	if !w.IsRepeated {
		users, err := usersOf(p.Snap, request)
		p.OK(err)
		keys = append(keys, requestKeys(users)...)
	}
	for _, id := range w.StatementIDs {
		keys = append(keys, idKey(id), p.turn(id).key)
	}
	keys = append(keys, p.repeatsOf(request)...)
	sessions := slices.Concat(asked.SessionIds, w.LaterSessions)
	if w.MemoryID != "" {
		s, m := p.resolve(&pb.MemoryRef{Id: w.MemoryID}, "")
		if m == nil {
			p.OK(NotFound(w.MemoryID))
			return
		}
		asked.Text = m.Text
		keys = append(keys, p.repeatsOf(request)...)
		sessions = append(sessions, p.sessionsAround(m)...)
		p.addTombstone(s.Node, p.exceptLaterPrompts(p.statementKeys(s.Node), sessions, w.Request))
		if !p.claimed[m.Id] {
			m.SupersededBy = m.Id
			m.Pinned = false
			m.Version = 0
			p.replace(s.Node, "")
		}
	}
	p.addTombstone(request, p.exceptLaterPrompts(keys, sessions, w.Request))
}

// exceptLaterPrompts removes the keys of the prompts that the user wrote after a request, which may state the fact
// again. A tombstone has the time of the extraction, not of the request, so it would mark those prompts too. Earlier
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
