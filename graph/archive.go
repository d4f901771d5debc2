package graph

import (
	"errors"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Steps of the archival of a session.
const (
	planned   = logpb.ArchiveStep_ARCHIVE_STEP_PLANNED
	stored    = logpb.ArchiveStep_ARCHIVE_STEP_STORED
	verified  = logpb.ArchiveStep_ARCHIVE_STEP_VERIFIED
	archived  = logpb.ArchiveStep_ARCHIVE_STEP_ARCHIVED
	removed   = logpb.ArchiveStep_ARCHIVE_STEP_REMOVED
	restoring = logpb.ArchiveStep_ARCHIVE_STEP_RESTORING
	restored  = logpb.ArchiveStep_ARCHIVE_STEP_RESTORED
	deleting  = logpb.ArchiveStep_ARCHIVE_STEP_DELETING
	deleted   = logpb.ArchiveStep_ARCHIVE_STEP_DELETED
)

// archiveSteps is the archival state machine: the steps that may follow each step. Repeating a step updates the state
// in place, for example to record an error. A new plan may start as long as the session's members are in the graph.
var archiveSteps = map[logpb.ArchiveStep][]logpb.ArchiveStep{
	0:         {planned},
	planned:   {planned, stored, deleting},
	stored:    {planned, stored, verified, deleting},
	verified:  {planned, verified, archived, deleting},
	archived:  {planned, archived, removed, deleting},
	removed:   {removed, restoring, deleting},
	restoring: {restoring, restored, removed},
	restored:  {planned, restored, deleting},
	deleting:  {deleting, deleted},
}

// ArchiveKey is the metadata key under which an archived session reports its archive id.
const ArchiveKey = "archive_id"

// Untold is the ordinal of a node that has no creation event. A restore emits none, because the event was emitted when
// the node was first created.
const Untold = math.MaxUint32

// MaxOldArchives limits the superseded archives that are tracked for a session.
const MaxOldArchives = 16

// MaxEdgesLeftOut limits the edges skipped by a restore that are tracked for a later retry. Any others are not
// restored.
const MaxEdgesLeftOut = 10_000

// maxArchiveText limits each string of an archival state, in bytes.
const maxArchiveText = 512

// CheckArchive validates an archival state before it is stored.
func CheckArchive(a *logpb.ArchiveState) error {
	if a == nil {
		return invalid("state", "is required")
	}
	if err := validateSessionID("state.session_id", a.SessionId); err != nil {
		return err
	}
	if h := a.Hold; h != nil && (h.Reason == "" || len(h.Reason) > maxArchiveText) {
		return invalid("state.hold.reason", "has %d bytes, 1 to %d", len(h.Reason), maxArchiveText)
	}
	if a.Hold != nil && a.Step == 0 && a.ArchiveId == "" {
		return nil // a hold on a session that was never archived
	}
	if a.Step <= 0 || a.Step > deleted {
		return invalid("state.step", "%v is none", a.Step)
	}
	if a.ArchiveId == "" {
		return invalid("state.archive_id", "is required")
	}
	for _, text := range []struct{ field, value string }{
		{"archive_id", a.ArchiveId}, {"vault_id", a.VaultId}, {"policy", a.Policy}, {"problem", a.Problem},
	} {
		if len(text.value) > maxArchiveText {
			return invalid("state."+text.field, "has %d bytes, at most %d", len(text.value), maxArchiveText)
		}
	}
	if len(a.Older) > MaxOldArchives {
		return invalid("state.older", "has %d entries, at most %d", len(a.Older), MaxOldArchives)
	}
	for _, old := range a.Older {
		if old.VaultId == "" || len(old.VaultId) > maxArchiveText {
			return invalid("state.older.vault_id", "has %d bytes, 1 to %d", len(old.VaultId), maxArchiveText)
		}
	}
	needsDigest := a.Step != planned && a.Step < deleting
	hasDigest := len(a.Digest) != 0
	if (needsDigest || hasDigest) && len(a.Digest) != 32 {
		return invalid("state.digest", "has %d bytes, a SHA-256 has 32", len(a.Digest))
	}
	return nil
}

// SetArchive advances the archival of a session by one step. It is a compare-and-set on a.Changed, the commit timestamp
// of the previous step, so a deposed leader that acts on stale state changes nothing.
func (c *Change) SetArchive(a *logpb.ArchiveState) error {
	if err := CheckArchive(a); err != nil {
		return err
	}
	s, state, err := c.findSession(a.SessionId)
	if err != nil {
		return err
	}
	prev, err := c.Tx.Archive(s.rec.Position)
	if err != nil {
		return err
	}
	if prev.GetChanged() != a.Changed {
		return archiveChanged(s)
	}
	if !slices.Contains(archiveSteps[prev.GetStep()], a.Step) {
		return precondition(ReasonArchiveStep, "session", s.id, "The archival of session %s is at %v, after which %v cannot come", s.id, prev.GetStep(), a.Step)
	}
	next := proto.CloneOf(a)
	next.Changed = c.Instant
	next.Session = prev.GetSession()
	next.Nodes = prev.GetNodes()
	next.Edges = prev.GetEdges()
	next.Outdated = prev.GetOutdated()
	next.Hold = prev.GetHold()
	next.LeftOut = prev.GetLeftOut()
	evicts := a.Step == removed && prev.Step == archived
	if a.Step == planned || a.Step == deleting || evicts {
		if err := c.checkNoHold(s.rec.Position); err != nil {
			return err
		}
	}
	// A step has its side effect only when it is first entered.
	switch {
	case a.Step == planned:
		err = c.planArchive(s, state, next)
	case a.Step == deleted:
		return c.dropArchive(s, state)
	case a.Step == prev.Step:
	case a.Step == removed && prev.Step == restoring:
		state.Tail = 0
		c.Tx.PutSession(state)
		c.Tx.PutTombstone(Tombstone{Position: s.rec.Position, Session: true, Archived: true}) // sweep the partially restored records
	case a.Step == removed:
		err = c.evictSession(s, state, next)
	case a.Step == restoring:
		if err = c.checkSwept(s); err == nil {
			c.Tx.PutTombstone(Tombstone{Position: s.rec.Position, Session: true, Archived: true, Restoring: true})
		}
	case a.Step == restored:
		err = c.finishRestore(s, next)
	case a.Step == deleting:
		err = c.dropRemnants(s.id)
	}
	if err == nil {
		c.Tx.PutArchive(s.rec.Position, next)
	}
	return err
}

// archiveChanged returns the refusal for a failed compare-and-set on the archival state.
func archiveChanged(s nodeRef) error {
	return &Error{Kind: Stale, Reason: ReasonArchiveChanged, ResourceType: "session", ResourceName: s.id,
		Message: "the archival of session " + s.id + " has gone on meanwhile; look at it and try again"}
}

// planArchive records the session and its node and edge counts, so that evictSession can detect later writes.
func (c *Change) planArchive(s nodeRef, state SessionRecord, a *logpb.ArchiveState) error {
	n, err := s.rec.Node()
	if err != nil {
		return err
	}
	a.Session, a.Outdated = fill(n.GetSession(), state), false
	a.Nodes, a.Edges, err = c.sessionSize(s.rec.Position)
	return err
}

// sessionSize returns the number of nodes and edges of a session.
func (c *Change) sessionSize(at Position) (nodes, edges int64, err error) {
	if nodes, err = c.Tx.CountNodes(at, 0); err != nil {
		return 0, 0, err
	}
	edges, err = c.Tx.CountSessionEdges(at)
	return nodes, edges, err
}

// evictSession removes the members of a session from the graph, unless the session has changed since planArchive. The
// session node stays as a stub that refers to the archive.
func (c *Change) evictSession(s nodeRef, state SessionRecord, a *logpb.ArchiveState) error {
	nodes, edges, err := c.sessionSize(s.rec.Position)
	if err != nil {
		return err
	}
	sameSize := nodes == a.Nodes && edges == a.Edges
	if a.Outdated || !sameSize || state.Updated != nanos(a.Session.GetUpdatedAt()) {
		return precondition(ReasonSessionChanged, "session", s.id, "Session %s was written to since its archival was planned", s.id)
	}
	c.emitArchive(pb.EventType_EVENT_TYPE_SESSION_ARCHIVED, s, a)
	state.State, state.Tail = SessionArchived, 0
	c.Tx.PutSession(state)
	return c.removeSession(Tombstone{Position: s.rec.Position, Session: true, Archived: true})
}

func (c *Change) emitArchive(t pb.EventType, s nodeRef, a *logpb.ArchiveState) {
	c.Emit(&logpb.StoredEvent{Type: t, SessionId: s.id, Reason: a.ArchiveId}, s.rec.Position)
}

// checkSwept refuses while sweeps have yet to remove rows left by an eviction or an aborted restore.
func (c *Change) checkSwept(s nodeRef) error {
	all := c.Tx.Unhidden()
	nodes, err := all.CountNodes(s.rec.Position, 0)
	if err != nil {
		return err
	}
	edges, err := c.Tx.CountSessionEdges(s.rec.Position)
	if err == nil && (nodes != 1 || edges != 0) {
		err = precondition(ReasonSweeping, "session", s.id, "Session %s is still being removed from the graph: try again in a moment", s.id)
	}
	return err
}

// finishRestore checks that all nodes are back, restores the session's state and clears its tombstone, which makes all
// members visible at once, in place of their remnants.
func (c *Change) finishRestore(s nodeRef, a *logpb.ArchiveState) error {
	at := s.rec.Position
	all := c.Tx.Revealed(at)
	nodes, err := all.CountNodes(at, 0)
	if err != nil {
		return err
	}
	if nodes != a.Nodes {
		return precondition(ReasonIncomplete, "session", s.id, "Session %s had %d nodes, and only %d have come back", s.id, a.Nodes, nodes)
	}
	state, err := sessionState(all, at)
	if err != nil {
		return err
	}
	state.State, state.Updated = SessionClosed, nanos(a.Session.GetUpdatedAt())
	if a.Session.GetIsActive() {
		state.State = SessionActive
	}
	if a.LeftOut, err = missingEdges(all, a.LeftOut); err != nil {
		return err
	}
	c.Tx.ClearTombstone(Tombstone{Position: at, Session: true})
	c.Tx.PutSession(state)
	c.emitArchive(pb.EventType_EVENT_TYPE_SESSION_RESTORED, s, a)
	return c.dropRemnants(s.id)
}

// missingEdges returns those ids for which no edge exists.
func missingEdges(v View, ids []string) (left []string, err error) {
	for _, id := range ids {
		_, found, err := v.EdgeByID(id)
		if err != nil {
			return nil, err
		}
		if !found {
			left = append(left, id)
		}
	}
	return left, nil
}

// dropArchive removes the archival state of a session. If the session was evicted, it also deletes the stub.
func (c *Change) dropArchive(s nodeRef, state SessionRecord) error {
	if state.State == SessionArchived {
		if err := c.checkSwept(s); err != nil {
			return err
		}
	}
	c.Tx.RemoveArchive(s.rec.Position)
	if state.State != SessionArchived {
		return nil
	}
	c.Tx.ClearTombstone(Tombstone{Position: s.rec.Position, Session: true})
	return c.removeSession(Tombstone{Position: s.rec.Position, Session: true})
}

// orphanArchive marks the archive of a deleted session as DELETING, so that the archiver deletes it from the vault.
func (c *Change) orphanArchive(at Position) error {
	a, err := c.Tx.Archive(at)
	if err != nil || a == nil {
		return err
	}
	c.Tx.PutArchive(at, &logpb.ArchiveState{
		SessionId: a.SessionId, Step: deleting, ArchiveId: a.ArchiveId, VaultId: a.VaultId, Digest: a.Digest, Policy: a.Policy, Older: a.Older,
		Changed: c.Instant,
	})
	return nil
}

// ForgetArchive removes the archival state of a deleted session once its archive has been deleted from the vault.
func (c *Change) ForgetArchive(at Position, changed int64) error {
	_, found, err := c.Tx.Unhidden().NodeAt(at)
	if err != nil {
		return err
	}
	a, err := c.Tx.Archive(at)
	switch {
	case err != nil:
		return err
	case found || a.GetStep() != deleting:
		return invalid("position", "%d is of no session that is gone and whose archive is to be deleted", at)
	case a.Changed != changed:
		return &Error{Kind: Stale, Reason: ReasonArchiveChanged, Message: "the archival has gone on meanwhile; look at it and try again"}
	}
	c.Tx.RemoveArchive(at)
	return nil
}

// Restore writes a batch of an archived session's records back verbatim. They stay hidden until the restore finishes,
// and duplicates are ignored. Agents and templates are skipped because they were never evicted. An edge whose other
// endpoint is now deleted or archived is skipped and its id recorded; such edges can be restored on their own once the
// other session is back.
func (c *Change) Restore(i *logpb.Import) (Imported, error) {
	var done Imported
	s, _, err := c.findSession(i.RestoredSession)
	if err != nil {
		return done, err
	}
	a, err := c.Tx.Archive(s.rec.Position)
	retriesEdges := a.GetStep() == restored && i.LeftOut && len(i.Nodes) == 0
	switch {
	case err != nil:
		return done, err
	case a.GetStep() != restoring && !retriesEdges:
		return done, precondition(ReasonArchiveStep, "session", s.id, "Session %s is not being restored", s.id)
	case a.Changed != i.Changed:
		return done, archiveChanged(s)
	}
	c.Tx = c.Tx.Revealed(s.rec.Position)
	c.restoring = s.rec.Position
	c.Emit = emitNothing
	for n, node := range i.Nodes {
		if err := c.restoreNode(s, node, &done); err != nil {
			return done, Moved(err, "node.", element("nodes", n))
		}
	}
	for n, e := range i.Edges {
		at, out := slices.BinarySearch(a.LeftOut, e.GetId())
		if i.LeftOut && !out {
			continue
		}
		found, err := c.restoreEdge(s, e, &done)
		switch {
		case err != nil:
			return done, Moved(err, "edge.", element("edges", n))
		case found && out && a.Step == restored: // before RESTORED, an abort would remove the edge again
			a.LeftOut = slices.Delete(a.LeftOut, at, at+1)
		case !found && !out && len(a.LeftOut) < MaxEdgesLeftOut:
			a.LeftOut = slices.Insert(a.LeftOut, at, e.Id)
		}
	}
	c.Tx.PutArchive(s.rec.Position, a)
	return done, nil
}

func (c *Change) restoreNode(s nodeRef, n *pb.Node, done *Imported) error {
	if err := validateNode("node", n); err != nil {
		return err
	}
	if n.Type == agent || n.Type == template {
		return nil
	}
	if n.SessionId != s.id {
		return invalid("node.session_id", "is not that of the session which is restored")
	}
	created, err := c.importNode(n)
	if err == nil {
		count(created, &done.NodesCreated, &done.NodesUnchanged)
	}
	return err
}

// restoreEdge restores an edge. It returns false if the edge was skipped because an endpoint is missing or archived.
func (c *Change) restoreEdge(s nodeRef, e *pb.Edge, done *Imported) (found bool, err error) {
	if from, to, err := c.endpoints(e); err == nil && from.rec.Session != s.rec.Position && to.rec.Session != s.rec.Position {
		return true, nil // not evicted with the session: it still exists or was deleted since
	}
	created, err := c.importEdge(e)
	var refusal *Error
	if errors.As(err, &refusal) && (refusal.Kind == NotFound || refusal.Reason == ReasonSessionArchived) {
		done.EdgesLeftOut++
		return false, nil
	}
	if err == nil {
		count(created, &done.EdgesCreated, &done.EdgesUnchanged)
	}
	return true, err
}

// emitNothing is the Change.Emit of a restore.
func emitNothing(*logpb.StoredEvent, Position) uint32 { return Untold }

// checkImportSession refuses an imported edge of an archived session. It also marks the session's archival state as
// outdated, because an import does not change updated_at and the eviction could miss the edge. Consecutive edges of one
// session are checked once.
func (c *Change) checkImportSession(at Position) error {
	if at == 0 || at == c.lastChecked || at == c.restoring {
		return nil
	}
	state, err := sessionState(c.Tx, at)
	if err == nil && state.State == SessionArchived {
		err = c.archivedError(at)
	}
	if err != nil {
		return err
	}
	c.lastChecked = at
	a, err := c.Tx.Archive(at)
	if err != nil || a == nil || a.Outdated {
		return err
	}
	a.Outdated = true
	c.Tx.PutArchive(at, a)
	return nil
}

// archivedError returns the refusal for a write to an archived session.
func (c *Change) archivedError(at Position) error {
	s, err := c.nodeRefAt(at)
	if err != nil {
		return err
	}
	return precondition(ReasonSessionArchived, "session", s.id,
		"Session %s is archived: `memory-graph archive restore %s` brings it back, `memory-graph archive delete %s` deletes it for good", s.id, s.id, s.id)
}

// addArchiveID adds the archive id to the metadata of an archived session.
func addArchiveID(v View, at Position, s *pb.Session) error {
	a, err := v.Archive(at)
	if err != nil || a == nil {
		return err
	}
	if s.Metadata == nil {
		s.Metadata = map[string]string{}
	}
	s.Metadata[ArchiveKey] = a.ArchiveId
	return nil
}
