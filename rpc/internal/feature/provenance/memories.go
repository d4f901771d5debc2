package provenance

import (
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const memoryType = pb.NodeType_NODE_TYPE_MEMORY

// memorySources yields the memories that a response recalled, and what a memory was derived from or supersedes. Memories
// have no edges, so these relations are ids in the nodes.
func memorySources(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, id := range n.call.GetMemoryIds() { // deletedSources yields the deleted memories
			if m := r.byID(id); m != nil && m.Type == memoryType && !yield(recalled(m, n, m)) {
				return
			}
		}
		source := func(id, relation string) bool {
			found := r.byID(id)
			if found == nil {
				found = &node{ProvenanceNode: &pb.ProvenanceNode{Id: id, Deleted: true}}
			}
			return yield(link{node: found, relation: relation})
		}
		for _, id := range n.sourceIDs {
			if !source(id, "derived_from") {
				return
			}
		}
		if n.supersedes != "" {
			source(n.supersedes, "supersedes")
		}
	}
}

// recalled returns the link between a response and a memory that it recalled; to is either of the two. The link has the
// property updated_since if a later put may have replaced the text that the response saw.
func recalled(to, response, memory *node) link {
	l := link{node: to, relation: "recalled"}
	if memory.updated > response.created {
		l.properties = map[string]string{"updated_since": "true"}
	}
	return l
}

// memoryDependents is the inverse of memorySources and recalledInContext, newest first.
func memoryDependents(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if !r.spend(rowSteps, nil) {
			return
		}
		for at, err := range r.view.Lookup(0, graph.ReferenceKey(n.Id)) {
			if !r.spend(rowSteps, err) {
				return
			}
			other := r.byPosition(at)
			if other == nil {
				continue
			}
			for l := range readersOfPassage(r, n, other) {
				if !yield(l) {
					return
				}
			}
			if n.Type == memoryType && other.call != nil && !yield(recalled(other, other, n)) {
				return
			}
			if slices.Contains(other.sourceIDs, n.Id) && !yield(link{node: other, relation: "derived_from"}) {
				return
			}
			if other.supersedes == n.Id && !yield(link{node: other, relation: "supersedes"}) {
				return
			}
		}
	}
}
