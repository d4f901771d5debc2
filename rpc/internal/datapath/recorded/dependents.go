package recorded

// A chat may become private after other chats have recalled it. An answer in one of those may repeat it, and a third chat
// may have recalled that answer. A recall cannot afford to follow such chains, so the write that marks the chat follows
// them once, and marks the answers that it finds.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// maxDependents bounds the turns and memories that are followed, the nearest first.
const maxDependents = 10_000

type dependents struct {
	*Copies
	// queue has the turns and memories whose readers are sought, and queued their ids.
	queue  []*pb.Node
	queued map[string]bool
	// from has, for each session that was reached, the position from which its answers are queued.
	from map[string]graph.Position
	keys [][]byte
}

// DependentKeys returns the marker keys of the answers in other sessions that depend on a session or its facts, and of
// the sessions of those answers.
func DependentKeys(v graph.View, digester subject.Digester, sessionID string) ([][]byte, error) {
	d := &dependents{Copies: NewCopies(v, digester), queued: map[string]bool{}, from: map[string]graph.Position{sessionID: 0}}
	for _, kind := range []pb.NodeType{stored.PromptType, stored.ResponseType} {
		for _, turn := range d.membersFrom(sessionID, kind, 0) {
			d.enqueue(turn)
		}
	}
	d.addReaders(sessionID)
	for i := 0; i < len(d.queue) && d.Err == nil; i++ {
		d.addReaders(d.queue[i].Id)
		d.addCopies(d.queue[i])
	}
	return d.keys, d.Err
}

func (d *dependents) enqueue(n *pb.Node) (isNew bool) {
	if d.queued[n.Id] || len(d.queue) == maxDependents {
		return false
	}
	d.queued[n.Id] = true
	d.queue = append(d.queue, n)
	return true
}

// addReaders adds the memories that derive from a node, and the answers that were given it.
func (d *dependents) addReaders(id string) {
	for reader, err := range stored.Lookup(d.View, graph.ReferenceKey(id)) {
		if !d.OK(err) {
			return
		}
		if m := stored.Memory(reader.Node); m != nil && m.Supersedes != id {
			d.enqueue(reader.Node)
		} else if reader.SessionId != "" && !stored.IsAside(stored.Call(reader.Node)) { // an aside is in no history
			d.addAnswersFrom(reader.SessionId, reader.Record.Position)
		}
	}
}

// addCopies adds the answers that follow a copy of an answer.
func (d *dependents) addCopies(answer *pb.Node) {
	for _, other := range d.CopiesOf(answer) {
		if rec, found, err := d.View.NodeByID(other.Id); d.OK(err) && found {
			d.addAnswersFrom(other.SessionId, rec.Position)
		}
	}
}

// addAnswersFrom adds the answers that a session stored from a position on. Their calls had that node in their history.
func (d *dependents) addAnswersFrom(sessionID string, at graph.Position) {
	from, isReached := d.from[sessionID]
	if isReached && from <= at || len(d.queue) == maxDependents {
		return
	}
	d.from[sessionID] = at
	if !isReached {
		d.keys = append(d.keys, stored.ExposedKey(sessionID))
	}
	for _, answer := range d.membersFrom(sessionID, stored.ResponseType, at) {
		if stored.Call(answer) != nil && d.enqueue(answer) {
			d.keys = append(d.keys, stored.ForgottenKey(answer.Id))
		}
	}
}

// membersFrom returns the newest nodes of a type that a session stored from a position on.
func (d *dependents) membersFrom(sessionID string, kind pb.NodeType, at graph.Position) (members []*pb.Node) {
	session, found, err := d.View.NodeByID(sessionID)
	if !d.OK(err) || !found {
		return nil
	}
	for e, err := range d.View.Walk(graph.Walk{Session: session.Position, Type: kind}) {
		if !d.OK(err) || len(members) == maxDependents/4 {
			break
		}
		if e.Position < at {
			continue
		}
		if n := d.NodeAt(e.Position); n != nil {
			members = append(members, n)
		}
	}
	return members
}
