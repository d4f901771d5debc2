package otlp

import (
	"math"
	"strconv"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/record"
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
		if text, isText := v.(string); isText && looksLikeJSON(text) {
			_, err := decodeJSON(text)
			s.leaveOut("the documents in "+key, err)
		}
	}
	for _, item := range items {
		d := s.document(item)
		if d == nil {
			continue
		}
		if len(all) == record.MaxDocuments {
			s.warn(cutByServer, "the span has %d documents, and keeps %d", len(items), record.MaxDocuments)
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
	metadata, source := o.object("metadata"), []string{"source", "url", "uri", "file_path", "file_name", "filename", "path"}
	d := &pb.Document{
		Id: o.text("id", "id_", "node_id", "doc_id", "document_id"), Text: o.text("content", "page_content", "pageContent", "text"),
		Source: message.JSONText(firstValue(o.value(source...), metadata.value(source...))),
	}
	if text, isText := item.(string); isText && !strings.HasPrefix(text, "<") && s.attributes["openinference.span.kind"] == nil {
		d.Text = text // OpenInference has only the repr of each object here
	}
	if d.Id+d.Source+d.Text == "" {
		return nil
	}
	score, err := strconv.ParseFloat(message.JSONText(firstValue(outer.value("score"), o.value("score"), metadata.value("score", "relevance_score"))), 64)
	if err == nil && !math.IsNaN(score) && !math.IsInf(score, 0) {
		d.Score = &score
	}
	if max(len(d.Id), len(d.Source)) > record.MaxDocumentNameBytes || len(d.Text) > record.MaxPartBytes {
		s.warn(cutByServer, "a document has an id, a source or a text that is too long")
		d.Id, d.Source, d.Text = clip(d.Id, record.MaxDocumentNameBytes), clip(d.Source, record.MaxDocumentNameBytes), clip(d.Text, record.MaxPartBytes)
	}
	return d
}
