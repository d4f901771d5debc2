package graph

import (
	"google.golang.org/protobuf/proto"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// SetHold places a legal hold on a session or changes its reason; an empty reason releases the hold. The existing
// records of a held session cannot be changed, deleted or archived, but new ones can be added.
func (c *Change) SetHold(id, reason string) error {
	if err := validateSessionID("session_id", id); err != nil {
		return err
	}
	if len(reason) > maxArchiveText {
		return invalid("reason", "has %d bytes, at most %d", len(reason), maxArchiveText)
	}
	s, _, err := c.findSession(id)
	if err != nil {
		return err
	}
	was, err := c.Tx.Archive(s.rec.Position)
	if err != nil || was.GetHold().GetReason() == reason {
		return err
	}
	next := &logpb.ArchiveState{SessionId: id, Changed: c.Instant}
	if was != nil {
		next = proto.CloneOf(was)
	}
	switch {
	case reason != "" && next.Step == deleting:
		return precondition(ReasonArchiveStep, "session", id, "The archive of session %s is being deleted: wait until it is", id)
	case reason != "":
		next.Hold = &logpb.Hold{Reason: reason, Since: c.Instant}
	case next.Step == 0:
		c.Tx.RemoveArchive(s.rec.Position)
		return nil
	default:
		next.Hold = nil
	}
	c.Tx.PutArchive(s.rec.Position, next)
	return nil
}

// checkNoHold refuses if any of the sessions is under a legal hold. It skips position 0.
func (c *Change) checkNoHold(sessions ...Position) error {
	for i, at := range sessions {
		if at == 0 || i > 0 && at == sessions[0] {
			continue
		}
		a, err := c.Tx.Archive(at)
		if err != nil {
			return err
		}
		if h := a.GetHold(); h != nil {
			return precondition(ReasonHeld, "session", a.SessionId, "Session %s is under a legal hold (%s): nothing of it may be changed or deleted", a.SessionId, h.Reason)
		}
	}
	return nil
}
