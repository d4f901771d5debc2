package memory

// A session in the scope may still be unfit for a model. If Ada and Bob both wrote in it, "I have asthma" may be Bob's.
// If it is a private chat, Ada expects that nothing of it is remembered. This file finds such sessions and their facts.

import (
	"cmp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func sessionIDOf(n *pb.Node) string { return cmp.Or(n.GetSession().GetId(), n.GetSessionId()) }

// sessionTraits are what the rule needs of a session.
type sessionTraits struct {
	exists, inScope, isPrivate, isShared bool
	// continuesArchive is true if it carries on a session that is archived.
	continuesArchive bool
}

func (r *rule) session(id string) sessionTraits {
	s, known := r.sessions[id]
	if known {
		return s
	}
	n := r.nodes.Node(id)
	if id != "" {
		isPrivate, err := stored.IsPrivateChat(r.st.Graph, id, n.GetSession())
		s.isPrivate = !r.nodes.OK(err) || isPrivate
	}
	if n.GetSession() != nil {
		metadata, err := r.lookup.Resolve(r.st.Graph, n)
		s.exists = r.nodes.OK(err)
		s.inScope = r.hasSession(n, metadata)
		s.isShared = r.isShared(n)
		s.continuesArchive = r.isArchived(recorded.ContinuedSession(n))
	}
	r.sessions[id] = s
	return s
}

func (r *rule) isArchived(sessionID string) bool {
	if sessionID == "" {
		return false
	}
	rec, exists, err := r.st.Graph.NodeByID(sessionID)
	if !r.nodes.OK(err) || !exists {
		return false
	}
	state, err := r.st.Graph.Archive(rec.Position)
	return r.nodes.OK(err) && stored.IsEvicted(state)
}

// mayResendWithdrawn reports whether a turn is resent from an archived chat, and that chat had a withdrawn text or the answer
// to a message is quarantined. An archive has no texts to compare, so it cannot show that the turn still holds.
func (r *rule) mayResendWithdrawn(turn *pb.Node) bool {
	if !r.isResentFromArchive(turn) {
		return false
	}
	if answer := r.copies.FirstAnswer(turn); answer != nil && !r.quarantines.Allows(answer.Id) {
		return true
	}
	return r.isExposed(turn)
}

// isResentFromArchive finds an answer by its original. A message is in doubt only if it was resent after the archival,
// because the marks of its original cover it otherwise.
func (r *rule) isResentFromArchive(turn *pb.Node) bool {
	if turn.GetPrompt() != nil {
		return recorded.IsHistory(turn) && r.session(turn.SessionId).continuesArchive
	}
	return slices.ContainsFunc(r.copies.Originals(turn), stored.IsArchived)
}

// mayCopyDeleted reports whether a resent turn has no original, and its session has lost a turn that a marker names. The
// turn may then be a copy of that one, with another text than the marker knows.
func (r *rule) mayCopyDeleted(turn *pb.Node) bool {
	if !recorded.IsHistory(turn) || len(r.copies.Originals(turn)) > 0 {
		return false
	}
	hasLost, known := r.lostWithdrawn[turn.SessionId]
	if !known {
		hasLost = r.hasLostWithdrawnTurn(turn.SessionId)
		r.lostWithdrawn[turn.SessionId] = hasLost
	}
	return hasLost
}

func (r *rule) hasLostWithdrawnTurn(sessionID string) bool {
	if r.nodes.Node(sessionID).GetSession().GetMetadata()[recorded.ImportFormatMetadata] != "" { // its turns are no copies
		return false
	}
	isDeleted := func(id string) bool { return r.copies.Node(id) == nil }
	for n, err := range stored.Lookup(r.st.Graph, graph.ReferenceKey(sessionID)) {
		if r.nodes.OK(err) && n.Type == stored.ForgottenType && slices.ContainsFunc(graph.OriginOf(n.Node).GetSourceIds(), isDeleted) {
			return true
		}
	}
	return false
}

// isShared reports whether a session, or the sources of a memory, had several users. A message does not say whose it is,
// so it may be about someone else.
func (r *rule) isShared(n *pb.Node) bool {
	if r.allowsShared {
		return false
	}
	several, err := r.lookup.HasSeveralUsers(r.st.Graph, n)
	return !r.nodes.OK(err) || several
}

// isFromSharedSession reports whether a node is in a shared session, or is a fact that was extracted from one.
func (r *rule) isFromSharedSession(n *pb.Node) bool {
	m := stored.Memory(n)
	if m == nil {
		return r.session(sessionIDOf(n)).isShared
	}
	return m.Metadata[stored.ExtractedByMetadata] != "" && slices.ContainsFunc(m.SessionIds, func(id string) bool {
		if s := r.session(id); s.exists {
			return s.isShared
		}
		return r.isShared(n) // the deletion of a session copies its users to its memories
	})
}

// isPrivate reports whether a node is in a private session, or is a memory that came from one.
func (r *rule) isPrivate(n *pb.Node) bool {
	m := stored.Memory(n)
	if m == nil {
		return r.session(sessionIDOf(n)).isPrivate
	}
	return slices.ContainsFunc(m.SessionIds, func(id string) bool {
		s := r.session(id)
		return s.isPrivate || !s.exists && stored.HasPrivateMark(m.Metadata)
	})
}
