package provenance

// This file relates an extracted fact to the pasted document that it quotes. Extraction names that document among the
// fact's sources, but releases before 0.8.0 did not, and the document's span may arrive after the extraction.

import (
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// quotedBy returns the ids of the documents that a memory quotes from the message that it was extracted from.
func (r *reader) quotedBy(m *node) []string {
	if m.quote == "" || len(m.sourceIDs) == 0 {
		return nil
	}
	if ids, cached := r.quoted[m]; cached {
		return ids
	}
	prompt, err := stored.Decode(r.view.NodeByID(m.sourceIDs[0]))
	if !r.spend(rowSteps, err) || prompt.GetPrompt() == nil {
		return nil
	}
	documents := r.documentTexts[prompt.Record.Session]
	if documents == nil {
		documents = &recorded.DocumentTexts{}
		r.spend(rowSteps, documents.AddSession(r.view, prompt.Record.Session, nil))
		r.documentTexts[prompt.Record.Session] = documents
	}
	text, err := stored.In(r.view).Text(prompt.Node, stored.ContentField)
	r.spend(0, err)
	r.quoted[m] = documents.Quoted(text, m.quote)
	return r.quoted[m]
}

// quotedDocuments yields the documents that a memory quotes.
func quotedDocuments(r *reader, m *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, id := range r.quotedBy(m) {
			if !yield(link{node: r.byID(id), relation: "derived_from"}) {
				return
			}
		}
	}
}

// quotingFacts is the inverse of quotedDocuments.
func quotingFacts(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if n.Type != stored.DocumentType {
			return
		}
		for at, err := range r.view.Lookup(0, graph.ReferenceKey(n.SessionId)) {
			if !r.spend(rowSteps, err) {
				return
			}
			m := r.byPosition(at)
			isQuoted := m != nil && slices.Contains(r.quotedBy(m), n.Id)
			if isQuoted && !yield(link{node: m, relation: "derived_from"}) {
				return
			}
		}
	}
}
