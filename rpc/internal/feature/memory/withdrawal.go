package memory

// This file plans a user's request to forget.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Withdrawal hides a user's request to forget, and what it names, from recall. It deletes nothing.
type Withdrawal struct {
	// Request is the prompt that asks to forget.
	Request *pb.Node
	// MemoryID names a current memory, or is empty. That memory becomes superseded by itself.
	MemoryID string
	// Statement has the words to forget, if any, and StatementIDs the prompts of the request's session that have them.
	Statement    string
	StatementIDs []string
}

// withdraw gives the memory and the request a tombstone each, because an erasure of a session deletes those that derive from it.
func (p *planner) withdraw(w Withdrawal) {
	// asked is not stored. It describes the request as a memory, from which a tombstone can be made.
	asked := &pb.Memory{Id: w.Request.Id, Text: "request", SourceIds: []string{w.Request.Id}}
	request := &pb.Node{Type: Type, Recording: &pb.Recording{Memory: asked}}
	p.addSources(request, nil, "")
	asked.Text = w.Statement
	// The request is marked by its id, because the same words in another chat may ask to forget something else.
	keys := [][]byte{idKey(w.Request.Id)}
	for _, id := range w.StatementIDs {
		keys = append(keys, idKey(id), p.turn(id).key)
	}
	keys = append(keys, p.repeatsOf(request)...)
	sessions := []string{w.Request.SessionId}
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

// exceptLaterPrompts removes the keys of what the user wrote after a request, which may state the fact again. A tombstone has
// the time of the extraction, and would mark that too. Earlier turns with the same text are marked by their ids instead.
func (p *planner) exceptLaterPrompts(keys [][]byte, sessions []string, request *pb.Node) [][]byte {
	isLater := map[string]bool{}
	var earlier []analyzedTurn
	for _, id := range sessions {
		for _, turn := range p.turns.bySession[id] { // as repeatsOf has read them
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
