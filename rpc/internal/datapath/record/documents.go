package record

// This file stores retrieved documents, once in each session.

import (
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// storeDocuments plans the documents that the session lacks. It leaves out those that a plugin refuses.
func storeDocuments(d *txn.Draft, session *txn.Session, notes *request.Notes, all []*pb.Document, retrieved time.Time) (uses []*pb.DocumentUse) {
	for i, doc := range all {
		digest := d.Digests().Sum("document", doc.Id, doc.Source, doc.Text)
		n := knownDocument(d, session, digest, retrieved)
		if n == nil {
			n = txn.NewNode(session.ID, stored.DocumentType)
			n.Recording.Text = doc.Text
			n.Recording.Keys = [][]byte{digest, recorded.DocumentKey(session.ID, digest)}
			n.Recording.Document = &pb.StoredDocument{Id: doc.Id, Source: doc.Source, RetrievedAt: stored.Timestamp(retrieved)}
			for _, key := range recorded.DocumentNameKeys(d.Digests(), doc.Source, doc.Id) {
				stored.AddKey(n, key)
			}
			if doc.Text != "" {
				stored.AddKey(n, d.Digests().Sum("document text", doc.Text))
			}
			if !screening.For(d, notes).Node(n, nil, "documents["+strconv.Itoa(i)+"]") {
				continue
			}
			d.Put(n, "")
		}
		uses = append(uses, &pb.DocumentUse{NodeId: n.Id, Score: doc.Score})
	}
	return uses
}

// knownDocument returns the document of the session with a digest, or nil, and notes an earlier retrieval of it.
func knownDocument(d *txn.Draft, session *txn.Session, digest []byte, retrieved time.Time) *pb.Node {
	known := d.Newest(recorded.DocumentKey(session.ID, digest))
	if n := editIfEarlier(d, known, retrieved); n != nil {
		d.Put(n, "")
	}
	return known
}

// editIfEarlier returns an edited copy of a document with an earlier retrieval time. It returns nil if the stored time
// is not later than retrieved, or the document is nil or cannot be edited.
func editIfEarlier(d *txn.Draft, document *pb.Node, retrieved time.Time) *pb.Node {
	if document == nil || !retrieved.Before(recorded.RetrievedAt(document)) {
		return nil
	}
	n := d.Edit(document)
	if n != nil {
		n.Recording.Document.RetrievedAt = stored.Timestamp(retrieved)
	}
	return n
}

// copyDocument returns the id that a document of another session has in this one, or "" if it is gone.
func copyDocument(d *txn.Draft, session *txn.Session, other *pb.Node) string {
	if other.GetType() != stored.DocumentType || len(other.Recording.Keys) < 2 {
		return ""
	}
	digest := other.Recording.Keys[0]
	n := knownDocument(d, session, digest, recorded.RetrievedAt(other))
	if n == nil {
		n = txn.NewNode(session.ID, stored.DocumentType)
		n.Recording = proto.CloneOf(other.Recording)
		n.Recording.Text = d.Text(other, stored.ContentField)
		n.Recording.Attachments = nil
		n.Recording.Keys[1] = recorded.DocumentKey(session.ID, digest)
		d.Put(n, "")
	}
	return n.Id
}

// deleteUnusedDocuments deletes the candidates that no span or call of the session refers to.
func deleteUnusedDocuments(d *txn.Draft, session *txn.Session, candidates []*pb.DocumentUse) {
	unused := map[string]bool{}
	for _, use := range candidates {
		unused[use.NodeId] = d.Node(use.NodeId) != nil
	}
	for _, t := range []pb.NodeType{stored.SpanType, stored.ResponseType} {
		for n, err := range stored.Walk(d.View, graph.Walk{Session: session.Position, Type: t}) {
			if !d.OK(err) || len(unused) == 0 {
				return
			}
			if planned, changed := d.Nodes[n.Id]; !changed || planned != nil {
				for _, use := range recorded.DocumentUses(n.Node) {
					delete(unused, use.NodeId)
				}
			}
		}
	}
	for _, use := range candidates {
		if unused[use.NodeId] {
			d.Delete(use.NodeId)
		}
	}
}

// mergeDocument gives a document the key of the surviving session, or removes it if that session already has it.
func (m *merger) mergeDocument(n *pb.Node) {
	if len(n.Recording.Keys) < 2 {
		return
	}
	key := recorded.DocumentKey(m.into.ID, n.Recording.Keys[0])
	known := m.draft.Newest(key)
	if known == nil {
		m.version(n).Recording.Keys[1] = key
		return
	}
	m.successor[n.Id] = known.Id
	if earlier := editIfEarlier(m.draft, known, recorded.RetrievedAt(n)); earlier != nil {
		m.edited[known.Id] = earlier
	}
}
