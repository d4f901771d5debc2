package quarantine

// An application pastes a leaflet into Ada's message, and resends that message in a later chat. Once the first chat is
// archived, the leaflet has no text by which a read could remove it from the copy. So the whole copy is withheld.

import (
	"cmp"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// HasArchivedDocument reports whether a node is the unchanged copy of an archived message for which an affected document
// was retrieved. since is when that was quarantined.
func (f *Filter) HasArchivedDocument(n *pb.Node) (since time.Time, has bool) {
	if f.taint == nil || n.GetPrompt() == nil || !recorded.IsHistory(n) {
		return time.Time{}, false
	}
	copies, known := f.archivedCopies[n.SessionId]
	if !known {
		copies = f.findArchivedCopies(n.SessionId)
		f.archivedCopies[n.SessionId] = copies
	}
	if copies[n.Id] == "" {
		return time.Time{}, false
	}
	return f.copies.Node(copies[n.Id]).GetCreatedAt().AsTime(), true
}

// findArchivedCopies maps the id of each such copy in a session to the id of its quarantine.
func (f *Filter) findArchivedCopies(sessionID string) map[string]string {
	byDigest := map[string]string{}
	for _, otherID := range f.copies.Conversation(sessionID)[1:] {
		prompts := f.archivedPromptsWithDocument(otherID)
		if len(prompts) == 0 {
			continue
		}
		f.eachMessage(otherID, func(nodeID, digest string) {
			byDigest[digest] = cmp.Or(byDigest[digest], prompts[nodeID])
		})
	}
	copies := map[string]string{}
	if len(byDigest) > 0 {
		f.eachMessage(sessionID, func(nodeID, digest string) {
			copies[nodeID] = cmp.Or(copies[nodeID], byDigest[digest])
		})
	}
	f.err = cmp.Or(f.err, f.copies.Err)
	return copies
}

// archivedPromptsWithDocument finds the prompts of an archived session whose call had an affected document. It maps the id
// of each to the id of the quarantine.
func (f *Filter) archivedPromptsWithDocument(sessionID string) map[string]string {
	affected := map[string]string{}
	f.eachMember(sessionID, stored.DocumentType, func(document *pb.Node) (more bool) {
		if !stored.IsArchived(document) {
			return false
		}
		if by := f.quarantineOf(document.Id); by != "" {
			affected[document.Id] = by
		}
		return true
	})
	if len(affected) == 0 {
		return nil
	}
	prompts := map[string]string{}
	f.eachMember(sessionID, stored.ResponseType, func(answer *pb.Node) (more bool) {
		uses, err := recorded.Retrieved(f.copies.View, answer)
		for _, use := range uses {
			id := answer.GetResponse().GetPromptId()
			prompts[id] = cmp.Or(prompts[id], affected[use.NodeId])
		}
		return f.copies.OK(err)
	})
	return prompts
}

// eachMessage visits the messages of a session, each with as much of its digest as an archived one keeps.
func (f *Filter) eachMessage(sessionID string, visit func(nodeID, digest string)) {
	f.eachMember(sessionID, stored.EntryType, func(n *pb.Node) (more bool) {
		e := stored.Entry(n)
		visit(e.GetNodeId(), string(recorded.KeptDigest(e.GetDigest())))
		return true
	})
}

func (f *Filter) eachMember(sessionID string, kind pb.NodeType, visit func(*pb.Node) (more bool)) {
	session, found, err := f.copies.View.NodeByID(sessionID)
	if !f.copies.OK(err) || !found {
		return
	}
	for n, err := range stored.Walk(f.copies.View, graph.Walk{Session: session.Position, Type: kind}) {
		if !f.copies.OK(err) || !visit(n.Node) {
			return
		}
	}
}
