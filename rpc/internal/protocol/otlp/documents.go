package otlp

import (
	"math"
	"slices"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// The members of a document that hold its id and its source.
var (
	idMembers     = []string{"id", "id_", "node_id", "doc_id", "document_id"}
	sourceMembers = []string{"source", "url", "uri", "file_path", "file_name", "filename", "path"}
	// describingMembers hold no text of the document.
	describingMembers = slices.Concat(idMembers, sourceMembers, structural, []string{"metadata", "score", "class_name"})
)

// documents returns what a retriever span returned. The span keeps whatever is not read here.
func (s *span) documents() (all []*pb.Document) {
	var items []any
	for _, o := range s.attributes.indexed("retrieval.documents.") {
		items = append(items, o.below("document."))
	}
	for _, key := range append([]string{"gen_ai.retrieval.documents"}, outputKeys...) {
		if items != nil {
			break
		}
		v := s.attributes.decoded(key)
		items = asList(firstValue(asObject(v).decoded("documents", "outputs", "output", "results", "nodes", "matches"), v))
		text, isText := v.(string)
		isUndecodedJSON := isText && looksLikeJSON(text)
		lacksList := items == nil && len(asObject(v)) > 0
		if isUndecodedJSON || lacksList {
			s.leaveOut("the list of documents in "+key, whyNot(v, errNoList))
		}
	}
	for _, item := range items {
		d := s.document(item)
		if d == nil {
			continue
		}
		if len(all) == recorded.MaxDocuments {
			s.warn(cutByServer, "the span has %d documents, and keeps %d", len(items), recorded.MaxDocuments)
			break
		}
		all = append(all, d)
	}
	return all
}

// document reads one document in the form of a convention, of LangChain or of LlamaIndex. It returns nil for anything else.
func (s *span) document(item any) *pb.Document {
	if pair := asList(item); len(pair) == 2 && asObject(pair[0]) != nil { // LangChain's document with its score
		item = map[string]any{"document": pair[0], "score": pair[1]}
	}
	outer := asObject(item)
	o := outer
	for range 2 { // a serialized object may be inside a scored result
		if inner := asObject(o.value("kwargs", "node", "document")); inner != nil {
			o = inner
		}
	}
	metadata := o.object("metadata")
	s.checkObject("the metadata of a document", o.value("metadata"))
	d := &pb.Document{
		Id: o.text(idMembers...), Text: o.text("content", "page_content", "pageContent", "text"),
		Source: message.JSONText(firstValue(o.value(sourceMembers...), metadata.value(sourceMembers...))),
	}
	if text, isText := item.(string); isText && !strings.HasPrefix(text, "<") && s.attributes["openinference.span.kind"] == nil {
		d.Text = text // OpenInference has only the repr of each object here
	}
	if d.Text == "" && hasUnknownText(o) {
		s.warn(unreadable, "a document has no text in content, page_content or text; the span keeps its other members")
	}
	if d.Id+d.Source+d.Text == "" {
		return nil
	}
	d.Score = s.score(firstValue(outer.value("score"), o.value("score"), metadata.value("score", "relevance_score")))
	if max(len(d.Id), len(d.Source)) > recorded.MaxDocumentNameBytes || len(d.Text) > recorded.MaxPartBytes {
		s.warn(cutByServer, "a document has an id, a source or a text that is too long")
		d.Id = truncate.Bytes(d.Id, recorded.MaxDocumentNameBytes)
		d.Source = truncate.Bytes(d.Source, recorded.MaxDocumentNameBytes)
		d.Text = truncate.Bytes(d.Text, recorded.MaxPartBytes)
	}
	return d
}

// hasUnknownText reports whether a document has a string, at any depth, in a member that is not read.
func hasUnknownText(document object) bool {
	for name, v := range document {
		if _, hasText := (&textSet{}).prune(name, v, 0); hasText && !slices.Contains(describingMembers, name) {
			return true
		}
	}
	return false
}

// score returns the score of a document, or nil if it has none or one that is not a finite number.
func (s *span) score(v any) *float64 {
	score, err := strconv.ParseFloat(message.JSONText(v), 64)
	if err == nil && !math.IsNaN(score) && !math.IsInf(score, 0) {
		return &score
	}
	if !isAbsent(v) {
		s.warn(unreadable, "the score of a document was left out: it is not a number")
	}
	return nil
}
