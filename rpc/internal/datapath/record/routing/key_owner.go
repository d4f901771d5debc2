package routing

// This file removes the owner of an API key, whom release 0.9.0 stored as a user, from a session in which somebody else is named.

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"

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
