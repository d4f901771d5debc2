package routing

// This file handles a call that names one user id in its metadata and another in its request body. Such a call shows
// that both ids belong to one person.

import (
	"maps"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// hasOnlyBodyUser reports whether a session identifies the call's user only by the value in the request body, and not
// by the user that the call names.
func hasOnlyBodyUser(d *txn.Draft, sessionID string, c *request.Prepared) bool {
	named := c.SessionMetadata[subject.BodyUserKey]
	if c.BodyUser == "" || c.BodyUser == named {
		return false
	}
	metadata := d.Node(sessionID).GetSession().GetMetadata()
	kept := metadata[subject.BodyUserKey]
	mayMatch := kept == c.BodyUser || mask.In(kept)
	if !mayMatch || metadata[recorded.UserMetadata] != "" {
		return false
	}
	digests := digestsOf(d.Session(sessionID))
	digester := d.Snap.Digester()
	return digester.HasBodyUser(metadata, digests, c.BodyUser) && !digester.IsReplaced(digests, named)
}

func digestsOf(s *txn.Session) []string {
	if s == nil {
		return nil
	}
	return slices.Collect(subject.Each(s.Subjects))
}

// replaceBodyUser replaces the session's user from the request body with the user that the call names, unless the
// session is under a legal hold.
func replaceBodyUser(d *txn.Draft, session *txn.Session, c *request.Prepared) error {
	if !hasOnlyBodyUser(d, session.ID, c) {
		return nil
	}
	n := d.Edit(d.Node(session.ID))
	if n == nil {
		return nil
	}
	// If the call names only a user_id, that takes precedence and the body user can stay.
	if user := c.SessionMetadata[subject.BodyUserKey]; user != "" {
		named := &pb.Session{Id: n.Id, Metadata: map[string]string{subject.BodyUserKey: user}}
		screened := &txn.Session{}
		if err := screenSession(d, screened, named); err != nil {
			return err
		}
		delete(n.GetSession().Metadata, subject.BodyUserKey)
		recorded.AddMissing(n.GetSession().Metadata, named.Metadata)
		session.Subjects = subject.Join(screened.Subjects, session.Subjects) // a filter uses the first digest of a key
	}
	session.Subjects = d.Snap.Digester().AddReplaced(session.Subjects, c.BodyUser)
	d.PutSession(session, n)
	return nil
}

// metadataForSuccessor returns a call's session metadata without a user that was replaced in the previous session, which may be nil.
func metadataForSuccessor(d *txn.Draft, previous *txn.Session, c *request.Prepared) map[string]string {
	if !d.Snap.Digester().IsReplaced(digestsOf(previous), c.SessionMetadata[subject.BodyUserKey]) {
		return c.SessionMetadata
	}
	metadata := maps.Clone(c.SessionMetadata)
	delete(metadata, subject.BodyUserKey)
	return metadata
}
