package routing

// This file keeps the owner of an API key out of the sessions in which somebody else is named.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// OutranksKeyOwner reports whether a call has only the owner of an API key, and one of some sessions has a named user.
// A session may be nil.
func OutranksKeyOwner(d *txn.Draft, c *request.Prepared, sessions ...*txn.Session) bool {
	isNamed := func(s *txn.Session) bool { return s != nil && d.HasNamedUser(s.ID) }
	return subject.HasKeyOwner(c.SessionMetadata) && slices.ContainsFunc(sessions, isNamed)
}

// mayBeOtherUser reports whether, in a trace with several users, one of a call and a session has a named user, and the other
// has a session key and only the owner of an API key. A late span may name any of those users for that conversation.
func mayBeOtherUser(d *txn.Draft, sessionID string, c *request.Prepared) bool {
	if !c.SeveralUsers {
		return false
	}
	if subject.HasKeyOwner(c.SessionMetadata) {
		return c.SessionKey != "" && d.HasNamedUser(sessionID)
	}
	return c.NamesUser() && d.HasKeyOwner(sessionID) && d.IsKeyed(sessionID)
}

// MayBeOtherUsers is mayBeOtherUser for two sessions, which may be nil: the first has a named user, and the second has a
// session key and only the owner of an API key.
func MayBeOtherUsers(d *txn.Draft, named, keyed *txn.Session) bool {
	if named == nil || keyed == nil {
		return false
	}
	return d.HasNamedUser(named.ID) && d.HasKeyOwner(keyed.ID) && d.IsKeyed(keyed.ID)
}

// WithoutKeyOwner returns a copy of a call without a user who only owns an API key.
func WithoutKeyOwner(d *txn.Draft, c *request.Prepared) *request.Prepared {
	prepared, call := *c, *c.Call
	call.SessionMetadata, _ = d.Snap.Digester().WithoutKeyOwner(c.SessionMetadata, "")
	prepared.Call = &call
	return &prepared
}

// RemoveKeyOwner removes a session's user if that only owns an API key, unless the session is under a legal hold.
func RemoveKeyOwner(d *txn.Draft, session *txn.Session) {
	if !d.HasKeyOwner(session.ID) {
		return
	}
	if n := d.Edit(d.Node(session.ID)); n != nil {
		data := n.GetSession()
		data.Metadata, session.Subjects = d.Snap.Digester().WithoutKeyOwner(data.Metadata, session.Subjects)
		d.PutSession(session, n)
	}
}

// EntriesToPassOn returns the metadata and the subject digests that a session gives to another. If the other has a named
// user, they lack the owner of an API key.
func EntriesToPassOn(d *txn.Draft, from *txn.Session, toNamed bool) (metadata map[string]string, subjects string) {
	metadata = d.Node(from.ID).GetSession().GetMetadata()
	if toNamed {
		return d.Snap.Digester().WithoutKeyOwner(metadata, from.Subjects)
	}
	return metadata, from.Subjects
}
