package provenance

import (
	"iter"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// retrieved relates a response to a document that was retrieved for its call.
const retrieved = "retrieved"

// A meteredView charges a walk for the nodes that another package reads by position.
type meteredView struct {
	graph.View
	reader *reader
}

func (v meteredView) NodeAt(at graph.Position) (graph.NodeRecord, bool, error) {
	rec, found, err := v.View.NodeAt(at)
	v.reader.spend(rowSteps*(1+len(rec.Wire)/rowBytes), err)
	return rec, found, v.reader.err
}

// documentsOf returns the documents that were retrieved for a response.
func (r *reader) documentsOf(n *node) []*pb.DocumentUse {
	if uses, cached := r.documents[n]; cached {
		r.spend(len(uses), nil)
		return uses
	}
	if n.call.GetTraceId() == "" && len(n.call.GetDocuments()) == 0 {
		return nil
	}
	v := meteredView{r.view, r}
	response, err := stored.Decode(v.NodeAt(n.at))
	if err != nil || response.Node == nil {
		return nil
	}
	uses, err := recorded.Retrieved(v, response.Node)
	r.spend(len(uses), err)
	r.documents[n] = uses
	return uses
}

// inContext compares the documents that have a text with the input of a call. By node id, whole says whether the input
// contains the document, and altered says how the document was changed if the input contains it in another form.
func (r *reader) inContext(response *node) (whole map[string]bool, altered map[string]string) {
	if response.Archived {
		return response.inContext, response.altered
	}
	seen, err := recorded.ReadContext(r.view, response.Id)
	if !r.spend(0, err) {
		return nil, nil
	}
	documents, err := seen.Documents(r.view)
	r.spend(0, err)
	return recorded.DocumentMarks(documents)
}

func retrieval(to *node, use *pb.DocumentUse) link {
	l := link{node: to, relation: retrieved, properties: map[string]string{}}
	if use.Score != nil {
		l.properties["score"] = strconv.FormatFloat(*use.Score, 'g', -1, 64)
	}
	return l
}

// retrievedDocuments yields the documents of a response, in the order of their retrieval. Finding them in the input
// reads the whole context, so only the start of a walk gets in_context.
func retrievedDocuments(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		uses := r.documentsOf(n)
		var inContext map[string]bool
		var altered map[string]string
		if len(uses) > 0 && n.Depth == 0 && !r.unbounded {
			inContext, altered = r.inContext(n)
		}
		for _, use := range uses {
			l := retrieval(r.byID(use.NodeId), use)
			if l.node == nil {
				l.node = &node{ProvenanceNode: &pb.ProvenanceNode{Id: use.NodeId, Type: stored.DocumentType, Deleted: true}}
			}
			if seen, known := inContext[use.NodeId]; known {
				l.properties["in_context"] = strconv.FormatBool(seen)
			}
			if how := altered[use.NodeId]; how != "" {
				l.properties["altered"] = how
			}
			if !yield(l) {
				return
			}
		}
	}
}

// retrievers yields the responses that retrieved a document, earliest first within each session: first the responses in
// the document's session, and then the responses that retrieved its copies.
func retrievers(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if n.Type != stored.DocumentType {
			return
		}
		for document := range r.withCopies(n) {
			for response := range r.nodes(graph.Walk{Session: document.session, Type: responseType, OldestFirst: true}, anyType) {
				for _, use := range r.documentsOf(response) {
					if use.NodeId != document.Id {
						continue
					}
					l := retrieval(response, use)
					if document != n {
						l.properties["copy"] = document.Id
					}
					if !yield(l) {
						return
					}
				}
			}
		}
	}
}

// withCopies yields a document, and then the documents with the same id, source and text in other sessions, newest
// first.
func (r *reader) withCopies(n *node) iter.Seq[*node] {
	return func(yield func(*node) bool) {
		if !yield(n) || len(n.digest) == 0 || r.unbounded {
			return
		}
		for at, err := range r.view.Lookup(0, n.digest) {
			if !r.spend(rowSteps, err) {
				return
			}
			other := r.byPosition(at)
			isCopy := other != nil && other != n && other.Type == n.Type
			if isCopy && !yield(other) {
				return
			}
		}
	}
}
