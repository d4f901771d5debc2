package provenance

// An application pastes a document into Ada's message, and a later chat recalls that message with the document in it. A
// quarantine does not reach the message, because the rest of it is her own. It must still reach the later chat's answers,
// unless they got the message without the document.

import (
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// readersOfPasted takes a response whose prompt has a reached document pasted in, and yields the responses that recalled
// that prompt with the document. It also collects those documents, which the walk expands before their responses.
func (w *reacher) readersOfPasted(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if n.Type == stored.DocumentType {
			w.documents.Add(n.Id, r.wholeText(n))
		}
		if n.Type != responseType || n.parentID == "" {
			return
		}
		hasDocument := func(message *node) bool { return w.documents.AreIn(r.wholeText(message)) }
		// An archived message has no text to show that it lacks the document.
		mayHaveDocument := func(message *node) bool {
			isInDoubt := message != nil && remnants.IsArchived(message.at) && message.created <= w.since
			return isInDoubt || hasDocument(message)
		}
		for at, err := range r.view.Lookup(0, graph.ReferenceKey(n.parentID)) {
			if !r.spend(rowSteps, err) || !hasDocument(r.byID(n.parentID)) {
				return
			}
			for reader := range r.readersWith(r.byPosition(at), mayHaveDocument) {
				if !yield(link{node: reader, relation: "references"}) {
					return
				}
			}
		}
	}
}

// readersWith yields the responses that saw a recalled turn, if their input passes a test. holder is the node that refers
// to that turn: a message with a link, or a response with memory_ids.
func (r *reader) readersWith(holder *node, test func(message *node) bool) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		switch {
		case holder == nil:
		case holder.call != nil:
			for seen := range recordedContext(r, holder) {
				if test(seen.node) {
					yield(holder)
					return
				}
			}
		case len(holder.recalled) > 0 && test(holder):
			for seen := range recordedReaders(r, holder) {
				if !yield(seen.node) {
					return
				}
			}
		}
	}
}

// wholeText returns "" for a node that is nil, deleted or archived.
func (r *reader) wholeText(n *node) string {
	if n == nil || n.at == 0 {
		return ""
	}
	full, err := stored.Decode(r.view.NodeAt(n.at))
	if !r.spend(rowSteps, err) || full.Node == nil {
		return ""
	}
	text, err := stored.In(r.view).Text(full.Node, recorded.StoredTextField(full.Node))
	r.spend(0, err)
	return text
}
