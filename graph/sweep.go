package graph

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Sweep removes up to limit rows under the oldest tombstone.
func (c *Change) Sweep(limit int) error {
	d, ok, err := c.Tx.NextTombstone()
	if err != nil || !ok {
		return err
	}
	s := &sweep{c: c, view: c.Tx.Unhidden(), limit: min(limit, MaxRowsPerApply), at: d}
	part := s.node
	if d.Session {
		part = s.session
	}
	done, err := part()
	switch {
	case err != nil:
		return err
	case done:
		c.Tx.ClearTombstone(d)
	default:
		c.Tx.PutTombstone(s.at)
	}
	return nil
}

// A sweep incrementally removes the rows under one tombstone. It resumes where the previous sweep stopped, because a
// scan from the start would have to skip every row already deleted.
type sweep struct {
	c     *Change
	view  View // includes records under tombstones
	limit int  // remaining row budget
	at    Tombstone
}

// sessionPhases is the order in which a session's members are removed. The session node is removed last.
var sessionPhases = append([]pb.NodeType{
	tool, response, prompt, storedMessage, contextEntry, chunk, checkpoint, checkpointBlob, span, document,
}, typesPlaced(inSession, eitherPlace)...)

func (s *sweep) session() (done bool, err error) {
	if s.at.Archived {
		s.c.Emit = emitNothing
	}
	for int(s.at.Phase) < len(sessionPhases) {
		// The phase is replicated state. A session without members of the newer types must stop at the same phase as on
		// a release that predates those types.
		if phase := sessionPhases[s.at.Phase]; phase == storedMessage || phase == span {
			nodes, err := s.view.CountNodes(s.at.Position, 0)
			if err != nil {
				return false, err
			}
			if nodes == 1 {
				break
			}
		}
		left, err := s.members(sessionPhases[s.at.Phase])
		if err != nil || left {
			return false, err
		}
		s.at.Phase, s.at.Reached = s.at.Phase+1, Place{}
	}
	rec, ok, err := s.view.NodeAt(s.at.Position)
	if err != nil || !ok {
		return false, orDamaged(err, s.at.Position)
	}
	n, err := rec.Node()
	if err != nil {
		return false, err
	}
	if gone, err := s.edges(rec); err != nil || !gone || s.at.Archived {
		return gone, err
	}
	if err := s.removePending(rec); err != nil {
		return false, err
	}
	s.c.Forget(rec.Created, rec.Ordinal)
	s.c.Tx.RemoveNode(rec)
	s.c.Tx.RemoveSession(s.at.Position)
	s.c.Emit(closed(n.Id, reasonDeleted), s.at.Position)
	return true, s.c.orphanArchive(s.at.Position)
}

// members removes members of one type, oldest first, and reports whether any may be left.
func (s *sweep) members(t pb.NodeType) (left bool, err error) {
	most := max(s.limit/rowsPerNode, 1)
	w := Walk{Session: s.at.Position, Type: t, OldestFirst: true}
	if s.at.Reached.Position != 0 {
		w.From = &s.at.Reached
	}
	var found []Entry
	for e, err := range s.view.Walk(w) {
		if err != nil {
			return false, err
		}
		found = append(found, e)
		if len(found) == most {
			break
		}
	}
	for _, e := range found {
		if s.limit <= 0 {
			return true, nil
		}
		rec, ok, err := s.view.NodeAt(e.Position)
		if err != nil || !ok {
			return false, orDamaged(err, e.Position)
		}
		if gone, err := s.record(rec); err != nil || !gone {
			return true, err
		}
		s.at.Reached = e.Place
	}
	return len(found) == most, nil
}

// record removes a node once all its edges are removed.
func (s *sweep) record(rec NodeRecord) (gone bool, err error) {
	if gone, err := s.edges(rec); err != nil || !gone {
		return false, err
	}
	if err := s.removePending(rec); err != nil {
		return false, err
	}
	s.limit -= rowsOf(rec)
	return true, s.c.remove(s.view, rec, nil)
}

// edges removes edges of a node and reports whether all are gone.
func (s *sweep) edges(rec NodeRecord) (gone bool, err error) {
	edges, whole, err := s.c.edgesOf(s.view, rec.Position, max(s.limit/rowsPerEdge, 1))
	if err != nil {
		return false, err
	}
	for _, e := range edges {
		if err := s.c.removeEdge(s.view, e); err != nil {
			return false, err
		}
		s.limit -= rowsOfEdge(e)
	}
	return whole, nil
}

// The phases of the sweep of a node with very many edges.
const (
	phaseOutgoing = 0
	phaseIncoming = 1
)

func (s *sweep) node() (done bool, err error) {
	rec, ok, err := s.view.NodeAt(s.at.Position)
	if err != nil || !ok {
		return false, orDamaged(err, s.at.Position)
	}
	for s.at.Phase <= phaseIncoming {
		left, err := s.adjacent()
		if err != nil || left {
			return false, err
		}
		s.at.Phase, s.at.Reached = s.at.Phase+1, Place{}
	}
	return s.record(rec)
}

// adjacent removes edges of one direction and reports whether any may be left.
func (s *sweep) adjacent() (left bool, err error) {
	most := max(s.limit/rowsPerEdge, 1)
	w := EdgeWalk{Node: s.at.Position, Incoming: s.at.Phase == phaseIncoming, From: s.at.Reached.Position}
	var found []EdgeRecord
	bytes := 0
	for e, err := range s.view.Edges(w) {
		if err != nil {
			return false, err
		}
		found, bytes = append(found, e), bytes+len(e.Wire)
		left = len(found) == most || bytes > maxEdgeBytes
		if left {
			break
		}
	}
	for _, e := range found {
		if err := s.c.removeEdge(s.view, e); err != nil {
			return false, err
		}
		s.limit -= rowsOfEdge(e)
		s.at.Reached.Position = e.Position
	}
	return left, nil
}

func orDamaged(err error, at Position) error {
	if err != nil {
		return err
	}
	return corruptf("node at position %d is missing", at)
}
