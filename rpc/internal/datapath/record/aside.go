package record

// This file records the calls that the server itself makes about a session.

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// SessionOfKey returns the id of the latest session with a session key.
func SessionOfKey(snap *txn.Snapshot, key string) (string, error) {
	v, p := &validator{}, newPlanner(nil, snap)
	v.text("session_key", key, recorded.MaxSessionKeyBytes)
	if s := p.sessionByKey(p.SessionKeys(key)); s != nil {
		return s.ID, p.Err
	}
	return "", cmp.Or[error](v.err, p.Err, &graph.Error{Kind: graph.NotFound, Message: "no session has this session_key", ResourceType: "session"})
}

// routeAside makes the session of an aside the current one. A closed session gets no successor.
func (p *planner) routeAside(c *call) (known *pb.Node, err error) {
	p.current = p.session(c.SessionID)
	if p.current == nil || !p.current.Guarded {
		return nil, cmp.Or(p.Err, stored.NotFound("session", "Session", c.SessionID))
	}
	return p.newest(recorded.CallKey(c.CallID, 0)), nil
}

// storeAside plans the input of an aside as hidden messages outside the tree of the conversation.
func (p *planner) storeAside(c *call, recorded *pb.ModelCall) {
	for _, in := range c.input {
		in.entry = p.sideEntry(in.Message, in.digest, place("input", in.Message))
	}
	recorded.Partial, recorded.InputCount, recorded.InputDigest = c.Incomplete, uint32(len(c.turns)), c.inputDigest
	setContext(recorded, c.input, nil)
}
