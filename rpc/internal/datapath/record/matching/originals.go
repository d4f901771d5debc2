package matching

// This file finds a resent history in the sessions that a session continues.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// The search for originals reads the newest entries of up to maxPredecessors sessions: stepsPerMessage for each message of
// the input, and spareEntries more.
const (
	maxPredecessors = 4
	spareEntries    = 512
)

// An Original describes a message of a resent history in the session that had it before.
type Original struct {
	Found bool
	// Time is when it was said if Dated is true, and otherwise the time of the next message.
	Time  time.Time
	Dated bool
}

// Originals returns the original of each turn up to the last reply, or nil if the session continues no other.
func (t Tree) Originals(c *request.Prepared) []Original {
	d := t.draft
	previousID := recorded.ContinuedSession(d.Node(t.session.ID))
	turns := c.Turns[:request.LastReply(c.Turns)+1]
	if previousID == "" || len(turns) == 0 {
		return nil
	}
	earlier := readEarlier(d, previousID, spareEntries+stepsPerMessage*len(turns))
	originals := make([]Original, len(turns))
	at := stored.FirstTime(c.Start, c.End, d.Snap.Now)
	var entry *pb.ContextEntry
	for i := len(turns) - 1; i >= 0; i-- {
		entry = earlier.find(turns[:i+1], entry)
		said, dated := earlier.timeOf(entry)
		if dated && said.Before(at) {
			at = said
		}
		originals[i] = Original{Found: entry != nil, Time: at, Dated: dated}
	}
	return originals
}

// earlierEntries are the entries of the sessions that a session continues, whether archived or not.
type earlierEntries struct {
	draft *txn.Draft
	byID  map[string]*pb.ContextEntry
	// newest has each message twice: with the digest of the message before it, and without.
	newest map[digestPair]*pb.ContextEntry
}

type digestPair struct{ before, own string }

func shortDigest(digest []byte) string { return string(recorded.KeptDigest(digest)) }

func readEarlier(d *txn.Draft, sessionID string, limit int) *earlierEntries {
	e := &earlierEntries{draft: d, byID: map[string]*pb.ContextEntry{}, newest: map[digestPair]*pb.ContextEntry{}}
	var entries []*pb.ContextEntry
	for range maxPredecessors {
		session := e.node(sessionID)
		if session.Node == nil || len(entries) == limit {
			break
		}
		for n, err := range stored.Walk(recorded.RemnantsOf(d), graph.Walk{Session: session.Record.Position, Type: stored.EntryType}) {
			if !d.OK(err) || len(entries) == limit {
				break
			}
			e.byID[n.Id] = stored.Entry(n.Node)
			entries = append(entries, stored.Entry(n.Node))
		}
		sessionID = recorded.ContinuedSession(session.Node)
	}
	for _, entry := range entries {
		own := e.digestOf(entry)
		for _, key := range []digestPair{{before: e.digestOf(e.byID[entry.ParentId]), own: own}, {own: own}} {
			e.newest[key] = cmp.Or(e.newest[key], entry)
		}
	}
	return e
}

func (e *earlierEntries) node(id string) stored.Node {
	if id == "" {
		return stored.Node{}
	}
	n, err := stored.Decode(recorded.RemnantsOf(e.draft).NodeByID(id))
	e.draft.OK(err)
	return n
}

// digestOf returns "" if the digest is unknown. The remnants of release 0.4.0 keep a digest only for the output of a call
// that has an id.
func (e *earlierEntries) digestOf(entry *pb.ContextEntry) string {
	if len(entry.GetDigest()) > 0 {
		return shortDigest(entry.Digest)
	}
	return shortDigest(stored.Call(e.node(entry.GetNodeId()).Node).GetOutputDigest())
}

// find returns the entry of the last of some turns, or nil. next is the entry of the turn after it, or nil. Applications
// shorten prompts and tool results in a history, so those match by their position.
func (e *earlierEntries) find(turns []*request.Message, next *pb.ContextEntry) *pb.ContextEntry {
	turn := turns[len(turns)-1]
	key := digestPair{own: shortDigest(turn.Digest)}
	parent := e.byID[next.GetParentId()]
	hasPlace := !turn.IsReply() && parent.GetRole() == string(turn.Role)
	if hasPlace || e.digestOf(parent) == key.own {
		return parent
	}
	if len(turns) > 1 {
		key.before = shortDigest(turns[len(turns)-2].Digest)
	}
	return cmp.Or(e.newest[key], e.newest[digestPair{own: key.own}])
}

// timeOf returns when the prompt or the response of an entry was said, if that is known.
func (e *earlierEntries) timeOf(entry *pb.ContextEntry) (_ time.Time, known bool) {
	n := e.node(entry.GetNodeId())
	if n.GetPrompt() == nil && n.GetResponse() == nil {
		return time.Time{}, false
	}
	undated, err := recorded.IsUndated(recorded.RemnantsOf(e.draft), n)
	return time.Unix(0, graph.Time(n.Node)), e.draft.OK(err) && !undated
}
