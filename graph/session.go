package graph

import (
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Reasons in SESSION_CLOSED events.
const (
	reasonClosed  = "closed"
	reasonDeleted = "deleted"
)

// CreateSession opens a session.
func (c *Change) CreateSession(s *pb.Session) (*pb.Session, error) {
	if err := validateSessionID("session.id", s.GetId()); err != nil {
		return nil, err
	}
	taken, err := c.Tx.NodeIDTaken(s.Id)
	if err != nil {
		return nil, err
	}
	if taken {
		return nil, exists("session", s.Id)
	}
	s.CreatedAt = Timestamp(c.Instant)
	s.UpdatedAt = nil
	s.IsActive = false
	s.WrittenBy = c.Credential
	rec := c.putSession(s, nil)
	state := SessionRecord{Position: rec.Position, State: SessionActive, Updated: c.Instant, SubjectDigests: string(c.SubjectDigests[s.Id])}
	c.Tx.PutSession(state)
	return fill(s, state), nil
}

// putSession stores the node of a new session. The caller stores the mutable state in a SessionRecord.
func (c *Change) putSession(s *pb.Session, recording *pb.Recording) NodeRecord {
	n := &pb.Node{Id: s.Id, Type: session, CreatedAt: s.CreatedAt, SessionId: s.Id, WrittenBy: s.WrittenBy, Recording: recording}
	n.NodeData = &pb.Node_Session{Session: s}
	rec := NodeRecord{Created: c.Revision, Modified: c.Revision, Position: c.Tx.NextPosition()}
	rec.Session = rec.Position
	rec.Ordinal = c.Emit(&logpb.StoredEvent{
		Type: pb.EventType_EVENT_TYPE_SESSION_CREATED, SessionId: s.Id, Detail: &logpb.EventDetail{Metadata: s.Metadata},
	}, rec.Position)
	c.Tx.PutNode(rec, n)
	return rec
}

// fill adds the mutable state to a stored session.
func fill(s *pb.Session, state SessionRecord) *pb.Session {
	s.UpdatedAt = Timestamp(state.Updated)
	s.IsActive = state.State == SessionActive
	return s
}

// Metadata keys that are added to a session whose model is found in a model registry.
const (
	ModelVersionKey  = "model_version"
	ModelProviderKey = "model_provider"
)

// Annotate adds metadata entries to a session. Existing keys keep their values.
func (c *Change) Annotate(id string, metadata map[string]string) error {
	s, _, err := c.writableSession(id)
	if err == nil {
		err = c.checkNoHold(s.rec.Position)
	}
	if err != nil {
		return err
	}
	n, err := s.rec.Node()
	if err != nil {
		return err
	}
	own, added := n.GetSession(), false
	for key, value := range metadata {
		if _, has := own.Metadata[key]; has {
			continue
		}
		if own.Metadata == nil {
			own.Metadata = map[string]string{}
		}
		own.Metadata[key], added = value, true
	}
	switch {
	case !added:
		return nil
	case len(own.Metadata) > MaxMetadataEntries:
		return invalid("metadata", "has %d entries, at most %d", len(own.Metadata), MaxMetadataEntries)
	}
	c.Tx.ReplaceNode(s.rec, c.Revision, n)
	c.emitNode(pb.EventType_EVENT_TYPE_NODE_UPDATED, s.rec, n)
	return c.touchSessions(s.rec.Position)
}

// CloseSession ends a session; closing a closed one changes nothing.
func (c *Change) CloseSession(id string) (*pb.Session, error) {
	s, state, err := c.writableSession(id)
	if err != nil {
		return nil, err
	}
	if state.State == SessionActive {
		state.State, state.Updated = SessionClosed, c.Instant
		c.Tx.PutSession(state)
		c.Emit(closed(id, reasonClosed), state.Position)
	}
	n, err := s.rec.Node()
	if err != nil {
		return nil, err
	}
	return fill(n.GetSession(), state), nil
}

func closed(id, reason string) *logpb.StoredEvent {
	return &logpb.StoredEvent{Type: pb.EventType_EVENT_TYPE_SESSION_CLOSED, SessionId: id, Reason: reason}
}

// DeleteSession deletes a session and its members. It refuses if the session was written to after d.UnchangedSince, or
// if d.Position shows that the id has been reused. A large session gets a tombstone and is swept later.
func (c *Change) DeleteSession(d *logpb.DeleteSession) error {
	s, state, err := c.writableSession(d.SessionId)
	if err == nil && d.Position != 0 && s.rec.Position != Position(d.Position) {
		err = missing("session", "Session", s.id)
	}
	if err == nil {
		err = c.checkNoHold(s.rec.Position)
	}
	if err != nil {
		return err
	}
	if d.UnchangedSince != 0 && state.Updated > d.UnchangedSince {
		return precondition(ReasonSessionChanged, "session", s.id, "Session %s was written to meanwhile", s.id)
	}
	if d.Totals != nil {
		if _, err := c.WriteRecords(d.Totals); err != nil {
			return err
		}
	}
	return c.removeSession(Tombstone{Position: s.rec.Position, Session: true})
}

// removeSession removes the members of a session, and the session node too unless it is archived.
func (c *Change) removeSession(d Tombstone) error {
	at, all := d.Position, c.Tx.Unhidden()
	seen, err := c.Tx.CountNodes(at, 0)
	if err != nil {
		return err
	}
	nodes, err := all.CountNodes(at, 0)
	if err != nil {
		return err
	}
	edges, err := c.Tx.CountSessionEdges(at)
	if err != nil {
		return err
	}
	// If a member still has a tombstone, its sweep must finish before the session is removed.
	if seen != nodes || nodes*rowsPerNode+edges*rowsPerEdge > MaxRowsPerApply {
		c.Tx.PutTombstone(d)
		return nil
	}
	whole := &sweep{c: c, view: all, limit: MaxRowsPerApply, at: d}
	done, err := whole.session()
	if err == nil && !done { // large records used up the row budget
		c.Tx.PutTombstone(whole.at)
	}
	return err
}
