package record

// This file stores retrieved documents, once in each session, and finds those of a call.

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Limits of documents.
const (
	// MaxDocuments bounds the documents of a call or a span. It also bounds the retrievals of a trace, and the earlier
	// documents of a session, that are considered for a call.
	MaxDocuments = 1000
	// MaxDocumentNameBytes bounds an id and a source.
	MaxDocumentNameBytes = 4096
	// maxRetrievalsRead bounds the retrievals of a trace that are read for a call, newest first.
	maxRetrievalsRead = 20 * MaxDocuments
)

func (v *validator) documents(all []*pb.Document) {
	v.count("documents", len(all), MaxDocuments)
	for i, d := range all {
		path := fmt.Sprintf("documents[%d].", i)
		if d.GetId()+d.GetSource() == "" && d.GetText() == "" {
			v.fail(path+"text", "or an id or a source is required")
		}
		if score := d.GetScore(); math.IsNaN(score) || math.IsInf(score, 0) {
			v.fail(path+"score", "is not finite")
		}
		v.text(path+"id", d.GetId(), MaxDocumentNameBytes)
		v.text(path+"source", d.GetSource(), MaxDocumentNameBytes)
		v.text(path+"text", d.GetText(), MaxPartBytes)
	}
}

// The first lookup key of a document is the digest of all that it says, and the second is that within its session. The
// others are digests of its source, id and text, which find its copies in other sessions.
func documentKey(sessionID string, digest []byte) []byte {
	return stored.PlainKey("document", sessionID, string(digest))
}

// DocumentKeys returns the lookup keys of the documents that were sent with a name as their source or their id.
func DocumentKeys(snap *txn.Snapshot, name string) [][]byte {
	d := newDigester(callsKey(snap.Digester()))
	return [][]byte{d.sum("document source", name), d.sum("document id", name)}
}

// storeDocuments plans the documents that the current session lacks. It leaves out those that a plugin refuses.
func (p *planner) storeDocuments(all []*pb.Document, retrieved time.Time) (uses []*pb.DocumentUse) {
	for i, d := range all {
		digest := p.sum("document", d.Id, d.Source, d.Text)
		n := p.knownDocument(digest, retrieved)
		if n == nil {
			n = p.newNode(stored.DocumentType)
			n.Recording.Text, n.Recording.Keys = d.Text, [][]byte{digest, documentKey(p.current.ID, digest)}
			n.Recording.Document = &pb.StoredDocument{Id: d.Id, Source: d.Source, RetrievedAt: timestamp(retrieved)}
			for _, field := range [][2]string{{"source", d.Source}, {"id", d.Id}, {"text", d.Text}} {
				if field[1] != "" {
					addKey(n, p.sum("document "+field[0], field[1]))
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
	known := p.newest(documentKey(p.current.ID, digest))
	if n := p.editIfEarlier(known, retrieved); n != nil {
		p.put(n, "")
	}
	return known
}

// editIfEarlier returns a version of a document that was retrieved at a time, or nil if it was retrieved no later.
func (p *planner) editIfEarlier(document *pb.Node, retrieved time.Time) *pb.Node {
	if document == nil || !retrieved.Before(retrievedAt(document)) {
		return nil
	}
	n := p.edit(document)
	if n != nil {
		n.Recording.Document.RetrievedAt = timestamp(retrieved)
	}
	return n
}

func retrievedAt(document *pb.Node) time.Time {
	return timeOrZero(document.GetRecording().GetDocument().GetRetrievedAt())
}

// copyDocument returns the id that a document of another session has in the current one, or "" if it is gone.
func (p *planner) copyDocument(other *pb.Node) string {
	if other.GetType() != stored.DocumentType || len(other.Recording.Keys) < 2 {
		return ""
	}
	digest := other.Recording.Keys[0]
	n := p.knownDocument(digest, retrievedAt(other))
	if n == nil {
		n = p.newNode(stored.DocumentType)
		n.Recording = proto.CloneOf(other.Recording)
		n.Recording.Text, n.Recording.Attachments = p.text(other, contentField), nil
		n.Recording.Keys[1] = documentKey(p.current.ID, digest)
		p.put(n, "")
	}
	return n.Id
}

// deleteUnusedDocuments deletes those of some documents that no span or call of the current session refers to.
func (p *planner) deleteUnusedDocuments(candidates []*pb.DocumentUse) {
	unused := map[string]bool{}
	for _, use := range candidates {
		unused[use.NodeId] = p.node(use.NodeId) != nil
	}
	for _, t := range []pb.NodeType{stored.SpanType, responseType} {
		for n, err := range stored.Walk(p.view, graph.Walk{Session: p.current.position, Type: t}) {
			if !p.ok(err) || len(unused) == 0 {
				return
			}
			if planned, changed := p.nodes[n.Id]; !changed || planned != nil {
				for _, use := range documentUses(n.Node) {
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

// documentUses returns the documents that a span or a response names.
func documentUses(n *pb.Node) []*pb.DocumentUse {
	return slices.Concat(stored.Span(n).GetDocuments(), n.GetRecording().GetCall().GetDocuments())
}

// mergeDocument gives a document the key of the session that stays, or removes it if that has it already.
func (m *merger) mergeDocument(n *pb.Node) {
	if len(n.Recording.Keys) < 2 {
		return
	}
	key := documentKey(m.current.ID, n.Recording.Keys[0])
	known := m.newest(key)
	if known == nil {
		m.version(n).Recording.Keys[1] = key
		return
	}
	m.successor[n.Id] = known.Id
	if earlier := m.editIfEarlier(known, retrievedAt(n)); earlier != nil {
		m.edited[known.Id] = earlier
	}
}

// Retrieved returns the documents that were retrieved for the call behind a response: those that it names, and those of the
// spans of its trace and session that ended before it began.
func Retrieved(v stored.View, response *pb.Node) ([]*pb.DocumentUse, error) {
	var retrievals []*pb.StoredSpan
	if traceID := stored.TraceID(response); traceID != "" {
		read := 0
		for n, err := range stored.Lookup(v, retrievalsKey(traceID)) {
			if err != nil {
				return nil, err
			}
			if s := stored.Span(n.Node); n.SessionId == response.SessionId && !timeOrZero(s.GetEndTime()).After(startOf(response)) {
				retrievals = append(retrievals, s)
			}
			read++
			if len(retrievals) == MaxDocuments || read == maxRetrievalsRead {
				break
			}
		}
	}
	slices.SortFunc(retrievals, func(a, b *pb.StoredSpan) int {
		return cmp.Or(timeOrZero(a.GetEndTime()).Compare(timeOrZero(b.GetEndTime())), strings.Compare(a.GetSpanId(), b.GetSpanId()))
	})
	uses := documentUses(response)
	for _, s := range retrievals {
		uses = append(uses, s.GetDocuments()...)
	}
	seen := map[string]bool{"": true}
	return slices.DeleteFunc(uses, func(use *pb.DocumentUse) bool {
		repeated := seen[use.NodeId]
		seen[use.NodeId] = true
		return repeated
	}), nil
}

// startOf returns when the call behind a response began or, if that is unknown, when it ended.
func startOf(response *pb.Node) time.Time {
	return firstTime(timeOrZero(response.GetRecording().GetCall().GetStartTime()), time.Unix(0, graph.Time(response)))
}

// Documents returns the documents that were retrieved for the call, and then the earlier documents of its session whose
// text is in its input.
func (c *Context) Documents(v stored.View) (all []*pb.Document, err error) {
	session, _, err := v.NodeByID(c.Response.SessionId)
	if err != nil || c.Response.SessionId == "" {
		return nil, err
	}
	if count, err := v.CountNodes(session.Position, stored.DocumentType); err != nil || count == 0 {
		return nil, err
	}
	uses, err := Retrieved(v, c.Response)
	if err != nil {
		return nil, err
	}
	input, listed := c.normalizedInput(), map[string]bool{}
	for _, use := range uses {
		if n := c.read(v.NodeByID(use.NodeId)); n.GetType() == stored.DocumentType {
			d := c.document(n, input)
			d.Score, listed[n.Id], all = use.Score, true, append(all, d)
		}
	}
	considered := 0
	for n, err := range stored.Walk(v, graph.Walk{Session: session.Position, Type: stored.DocumentType}) {
		if !c.ok(err) || considered == MaxDocuments {
			break
		}
		if listed[n.Id] || retrievedAt(n.Node).After(startOf(c.Response)) {
			continue
		}
		considered++
		if d := c.document(n.Node, input); d.GetInContext() {
			all = append(all, d)
		}
	}
	return all, c.err
}

// document returns a document as GetContext shows it. input is that of [Context.normalizedInput].
func (c *Context) document(n *pb.Node, input string) *pb.Document {
	kept := n.Recording.GetDocument()
	d := &pb.Document{NodeId: n.Id, Id: kept.GetId(), Source: kept.GetSource(), Text: c.text(n, contentField)}
	if text := normalized(d.Text); text != "" && input != "" {
		d.InContext = new(strings.Contains(input, text))
	}
	return d
}

// normalizedInput returns all texts of the input, in the form of [normalized].
func (c *Context) normalizedInput() string {
	var all strings.Builder
	for i := 0; i < c.Len() && all.Len() < graph.MaxContextBytes; i++ {
		it, _ := c.Item(i) // the context keeps the error
		for _, part := range it.Parts {
			all.WriteString(normalized(part.Text))
		}
		for _, call := range it.ToolCalls {
			all.WriteString(normalized(call.Arguments))
		}
	}
	return all.String()
}

// normalized returns a text without white space and JSON escapes, however often it was encoded.
func normalized(text string) string {
	var b strings.Builder
	for r := range unescaped(text) {
		b.WriteRune(r)
	}
	return b.String()
}
