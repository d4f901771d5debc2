package record

// This file stores retrieved documents, once in each session, and finds those of a call.

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func (v *validator) documents(all []*pb.Document) {
	v.count("documents", len(all), recorded.MaxDocuments)
	for i, d := range all {
		path := fmt.Sprintf("documents[%d].", i)
		if d.GetId()+d.GetSource() == "" && d.GetText() == "" {
			v.fail(path+"text", "or an id or a source is required")
		}
		if score := d.GetScore(); math.IsNaN(score) || math.IsInf(score, 0) {
			v.fail(path+"score", "is not finite")
		}
		v.text(path+"id", d.GetId(), recorded.MaxDocumentNameBytes)
		v.text(path+"source", d.GetSource(), recorded.MaxDocumentNameBytes)
		v.text(path+"text", d.GetText(), recorded.MaxPartBytes)
	}
}

// storeDocuments plans the documents that the current session lacks. It leaves out those that a plugin refuses.
func (p *planner) storeDocuments(all []*pb.Document, retrieved time.Time) (uses []*pb.DocumentUse) {
	for i, d := range all {
		digest := p.Sum("document", d.Id, d.Source, d.Text)
		n := p.knownDocument(digest, retrieved)
		if n == nil {
			n = p.newNode(stored.DocumentType)
			n.Recording.Text, n.Recording.Keys = d.Text, [][]byte{digest, recorded.DocumentKey(p.current.ID, digest)}
			n.Recording.Document = &pb.StoredDocument{Id: d.Id, Source: d.Source, RetrievedAt: stored.Timestamp(retrieved)}
			for _, field := range [][2]string{{"source", d.Source}, {"id", d.Id}, {"text", d.Text}} {
				if field[1] != "" {
					stored.AddKey(n, p.Sum("document "+field[0], field[1]))
				}
			}
			if !p.screen(n, nil, "documents["+strconv.Itoa(i)+"]") {
				continue
			}
			p.put(n, "")
		}
		uses = append(uses, &pb.DocumentUse{NodeId: n.Id, Score: d.Score})
	}
	return uses
}

// knownDocument returns the document of the current session with a digest, or nil, and notes an earlier retrieval of it.
func (p *planner) knownDocument(digest []byte, retrieved time.Time) *pb.Node {
	known := p.newest(recorded.DocumentKey(p.current.ID, digest))
	if n := p.editIfEarlier(known, retrieved); n != nil {
		p.put(n, "")
	}
	return known
}

// editIfEarlier returns a version of a document that was retrieved at a time, or nil if it was retrieved no later.
func (p *planner) editIfEarlier(document *pb.Node, retrieved time.Time) *pb.Node {
	if document == nil || !retrieved.Before(recorded.RetrievedAt(document)) {
		return nil
	}
	n := p.edit(document)
	if n != nil {
		n.Recording.Document.RetrievedAt = stored.Timestamp(retrieved)
	}
	return n
}

// copyDocument returns the id that a document of another session has in the current one, or "" if it is gone.
func (p *planner) copyDocument(other *pb.Node) string {
	if other.GetType() != stored.DocumentType || len(other.Recording.Keys) < 2 {
		return ""
	}
	digest := other.Recording.Keys[0]
	n := p.knownDocument(digest, recorded.RetrievedAt(other))
	if n == nil {
		n = p.newNode(stored.DocumentType)
		n.Recording = proto.CloneOf(other.Recording)
		n.Recording.Text, n.Recording.Attachments = p.Text(other, stored.ContentField), nil
		n.Recording.Keys[1] = recorded.DocumentKey(p.current.ID, digest)
		p.put(n, "")
	}
	return n.Id
}

// deleteUnusedDocuments deletes those of some documents that no span or call of the current session refers to.
func (p *planner) deleteUnusedDocuments(candidates []*pb.DocumentUse) {
	unused := map[string]bool{}
	for _, use := range candidates {
		unused[use.NodeId] = p.Node(use.NodeId) != nil
	}
	for _, t := range []pb.NodeType{stored.SpanType, stored.ResponseType} {
		for n, err := range stored.Walk(p.View, graph.Walk{Session: p.current.position, Type: t}) {
			if !p.OK(err) || len(unused) == 0 {
				return
			}
			if planned, changed := p.Nodes[n.Id]; !changed || planned != nil {
				for _, use := range recorded.DocumentUses(n.Node) {
					delete(unused, use.NodeId)
				}
			}
		}
	}
	for _, use := range candidates {
		if unused[use.NodeId] {
			p.delete(use.NodeId)
		}
	}
}

// mergeDocument gives a document the key of the session that stays, or removes it if that has it already.
func (m *merger) mergeDocument(n *pb.Node) {
	if len(n.Recording.Keys) < 2 {
		return
	}
	key := recorded.DocumentKey(m.current.ID, n.Recording.Keys[0])
	known := m.newest(key)
	if known == nil {
		m.version(n).Recording.Keys[1] = key
		return
	}
	m.successor[n.Id] = known.Id
	if earlier := m.editIfEarlier(known, recorded.RetrievedAt(n)); earlier != nil {
		m.edited[known.Id] = earlier
	}
}
