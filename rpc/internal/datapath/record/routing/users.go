package routing

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// UsersOfKey returns the users of the latest session with a session key.
func UsersOfKey(snap *txn.Snapshot, key string) (users subject.Users, err error) {
	d := snap.Draft()
	if s := ByKey(d, d.Digests().SessionKeys(key)); s != nil {
		users = d.UsersOf(s.ID)
	}
	return users, d.Err
}

// KeyHasNamedUser reports whether the latest session with a session key has a named user.
func KeyHasNamedUser(snap *txn.Snapshot, key string) (bool, error) {
	d := snap.Draft()
	s := ByKey(d, d.Digests().SessionKeys(key))
	isNamed := s != nil && d.HasNamedUser(s.ID)
	return isNamed, d.Err
}

// AddUser gives a session a user, or a further one by whose erasure it is found.
func AddUser(d *txn.Draft, session *txn.Session, user string) error {
	call := &request.Call{SessionMetadata: map[string]string{recorded.UserMetadata: user}}
	return Annotate(d, session, &request.Notes{}, &request.Prepared{Call: call}, false)
}

// HaveOtherUsers reports whether two sessions name different users.
func HaveOtherUsers(d *txn.Draft, a, b *txn.Session) bool {
	return d.HasNamedUser(a.ID) && d.HasNamedUser(b.ID) && d.UsersOf(a.ID).Differ(d.UsersOf(b.ID))
}

// NamesOtherUser reports whether a session and a call each name a user, and the users differ. Routing checks this
// before it joins a call to a session by trace or by history, because two users can share a trace, or have the same
// history, such as a greeting.
func NamesOtherUser(d *txn.Draft, sessionID string, c *request.Prepared) bool {
	if !c.NamesUser() || hasOnlyBodyUser(d, sessionID, c) || d.HasKeyOwner(sessionID) {
		return false
	}
	for _, key := range subject.UserKeys() {
		kept := d.Node(sessionID).GetSession().GetMetadata()[key]
		sent := c.SessionMetadata[key]
		bothStated := kept != "" && sent != ""
		if !bothStated {
			continue
		}
		if kept == sent {
			return false
		}
		// The stored value may differ only because it is masked, so the digests decide if the session has any.
		if d.HasNoDigests(sessionID) {
			return true
		}
	}
	return d.UsersOf(sessionID).Differ(d.Snap.Digester().Users(c.SessionMetadata, nil))
}

// mayBeOtherUser reports whether, in a trace with several users, one of a call and a session has a user, and the other has
// only a session key of its own. A late span may name any of those users for that conversation.
func mayBeOtherUser(d *txn.Draft, sessionID string, c *request.Prepared) bool {
	if !c.SeveralUsers || c.NamesUser() == d.HasNamedUser(sessionID) || HasSessionKey(d, d.Session(sessionID), c) {
		return false
	}
	if c.NamesUser() {
		return d.IsKeyed(sessionID)
	}
	return c.SessionKey != ""
}

// MayBeOtherUsers is mayBeOtherUser for two sessions, which may be nil: the first has a user, and the second only a session key.
func MayBeOtherUsers(d *txn.Draft, named, keyed *txn.Session) bool {
	if named == nil || keyed == nil {
		return false
	}
	return d.HasNamedUser(named.ID) && !d.HasNamedUser(keyed.ID) && d.IsKeyed(keyed.ID)
}

// IsMisplaced reports whether a stored call is in the session of another user or session key, and can leave it. That
// happens if the call was routed by its trace before its own user or key was known.
func IsMisplaced(d *txn.Draft, c *request.Prepared) bool {
	if !c.SeveralUsers && c.ProvisionalKey == "" {
		return false
	}
	response := d.Newest(c.ChoiceKey(c.SpanID))
	current := d.Session(response.GetSessionId())
	canLeave := current != nil && !current.Held && !current.Foreign
	if !canLeave || HasSessionKey(d, current, c) {
		return false
	}
	provisional := &request.Prepared{SessionKeys: d.Digests().SessionKeys(c.ProvisionalKey)}
	if c.SeveralUsers && NamesOtherUser(d, current.ID, c) {
		return true
	}
	return current.Active && HasSessionKey(d, current, provisional)
}
