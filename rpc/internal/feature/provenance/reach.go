package provenance

// This file finds every node that a source has reached, without the bounds of a walk. tainted.go has the inverse.

import (
	"cmp"
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The relations that occur in the result of [Baseline.Reach], but not in that of [Query.Walk].
const (
	// derivedFromSession relates a memory to the earlier members of a session that is its source.
	derivedFromSession = "derived_from_session"
	// ReachedEarlier marks a seed whose path to the source is no longer in the graph.
	ReachedEarlier = "reached_earlier"
)

// A Reached is a node that depends on a source, or is itself a source. A node that is not in the graph has no Position.
type Reached struct {
	ID, ViaID, Relation string
	// Inferred is true if every path to it has an inferred relation.
	Inferred          bool
	Type              pb.NodeType
	Position, Session graph.Position
	// copyKeys are the lookup keys of an answer's resent copies. circumstances is set if it has any.
	copyKeys      [][]byte
	circumstances circumstances
}

// carries reports whether a relation passes on the content of a source. A correction does not pass on what it corrects,
// and an agent serves unrelated conversations.
func carries(source, dependent *node) bool {
	if source == nil || dependent == nil {
		return false
	}
	isCorrection := dependent.supersedes == source.Id
	involvesAgent := source.Type == agentType || dependent.Type == agentType
	return !isCorrection && !involvesAgent
}

// HasContent reports whether a model can see the nodes of a type.
func HasContent(t pb.NodeType) bool {
	switch t {
	case stored.DocumentType, memoryType, messageType:
		return true
	}
	return !graph.Hidden(t) && t != agentType
}

type reacher struct {
	*reader
	reached map[string]*Reached
	// known reports the nodes that an earlier reach has expanded.
	known func(*node) bool
	// imported has the answers of chats that saw a node with a recorded path. Their contexts are inferred, so they wait until
	// all recorded paths are known.
	imported map[string]Reached
	// session is the session of the node that was expanded last.
	session graph.Position
	// uninferred has the responses of a session that have no recorded context and may not be reached yet, newest first.
	// derived has the memories whose source is the session and that may not be reached yet.
	uninferred, derived map[graph.Position][]*node
	// documents has the texts of the documents that were expanded.
	documents recorded.DocumentTexts
	// since is [Baseline.Since].
	since int64
}

// Reach returns the seeds and all nodes that depend on them, by id. The copies of a document must each be a seed.
func (b *Baseline) Reach(v graph.View, seeds []Reached) (map[string]*Reached, error) {
	return b.reachBeyond(v, seeds, func(*node) bool { return false })
}

// reachBeyond is like [Baseline.Reach], but neither returns nor expands a known node unless that node is a seed.
func (b *Baseline) reachBeyond(v graph.View, seeds []Reached, known func(*node) bool) (map[string]*Reached, error) {
	w := &reacher{reached: map[string]*Reached{}, known: known, imported: map[string]Reached{}, since: b.Since}
	w.reset(v)
	var inferred []Reached
	for _, seed := range seeds {
		if seed.Inferred {
			inferred = append(inferred, seed)
		} else {
			w.spread(seed)
		}
	}
	recorded := slices.SortedFunc(maps.Values(w.reached), func(a, b *Reached) int {
		return cmp.Or(cmp.Compare(a.Session, b.Session), cmp.Compare(a.Position, b.Position))
	})
	for _, id := range slices.Sorted(maps.Keys(w.imported)) {
		w.spread(w.imported[id])
	}
	for _, from := range recorded {
		w.drain(w.expand(from.ID, w.inferredRelations(), true), true)
	}
	for _, seed := range inferred {
		w.spread(seed)
	}
	return w.reached, w.err
}

// reset drops the cached nodes.
func (w *reacher) reset(v graph.View) {
	w.reader = newUnboundedReader(recorded.WithRemnants(v))
	w.unwanted = func(n *node) bool { return w.hasSeen(n) || w.imported[n.Id].ID != "" }
	w.uninferred, w.derived = map[graph.Position][]*node{}, map[graph.Position][]*node{}
}

func (w *reacher) hasSeen(n *node) bool { return w.reached[n.Id] != nil || w.known(n) }

func (w *reacher) inferredRelations() []neighbours {
	return []neighbours{resentCopies, copiesElsewhere, handoffSuccessors, w.inferredReaders, w.sessionMemories}
}

func (w *reacher) spread(seed Reached) {
	if w.reached[seed.ID] == nil {
		w.add(seed, w.byID(seed.ID))
		w.drain([]string{seed.ID}, seed.Inferred)
	}
}

func (w *reacher) add(found Reached, n *node) {
	if n != nil {
		found.Type = n.Type
		found.Position = n.at
		found.Session = n.session
		found.copyKeys = w.copyKeys(n)
		if len(found.copyKeys) > 0 {
			found.circumstances = w.originalCircumstances(n)
		}
	}
	w.reached[found.ID] = &found
}

// drain expands nodes depth first, which stays within a session while its nodes are cached.
func (w *reacher) drain(stack []string, inferred bool) {
	follow := []neighbours{memoryDependents, storedEdges(edgeRelations).downstream, retrievers, quotingFacts, recordedReaders, w.readersOfPasted}
	if inferred {
		follow = append(follow, w.inferredRelations()...)
	}
	var nextDay []string
	for len(stack)+len(nextDay) > 0 && w.err == nil {
		if len(stack) == 0 {
			stack, nextDay = nextDay, stack
		}
		last := len(stack) - 1
		added := w.expand(stack[last], follow, inferred)
		stack = stack[:last]
		for _, id := range added {
			if w.reached[id].Relation == resentFrom {
				nextDay = append(nextDay, id)
			} else {
				stack = append(stack, id)
			}
		}
	}
}

// expand adds the new dependents of a node, and returns their ids.
func (w *reacher) expand(id string, follow []neighbours, inferred bool) (added []string) {
	if session := w.reached[id].Session; session != 0 && session != w.session {
		w.session = session
		if len(w.ids) > maxCachedNodes && w.err == nil {
			w.reset(w.view)
		}
	}
	n := w.byID(id)
	if n == nil { // the node is gone, but memories and calls may still name its id
		n, follow = &node{ProvenanceNode: &pb.ProvenanceNode{Id: id, Type: memoryType}}, []neighbours{memoryDependents}
	}
	for _, next := range follow {
		for l := range next(w.reader, n) {
			if !carries(n, l.node) || w.hasSeen(l.node) {
				continue
			}
			found := Reached{ID: l.node.Id, ViaID: id, Relation: l.relation, Inferred: inferred || l.inferred}
			if l.inferred && !inferred {
				w.imported[found.ID] = found
				continue
			}
			w.add(found, l.node)
			added = append(added, found.ID)
		}
	}
	return added
}

// inferredReaders calls the package function of that name, unless it could yield only nodes that were reached already.
func (w *reacher) inferredReaders(r *reader, n *node) iter.Seq[link] {
	left, known := w.uninferred[n.session]
	if !known && n.session != 0 {
		left = slices.Collect(r.nodes(graph.Walk{Session: n.session, Type: responseType}, anyType))
	}
	for len(left) > 0 && (!needsInference(left[0]) || w.unwanted(left[0])) {
		left = left[1:]
	}
	w.uninferred[n.session] = left
	response := n
	if n.Type == toolType {
		response = cmp.Or(r.byID(n.parentID), n)
	}
	noLinks := slices.Values([]link(nil))
	if len(left) == 0 {
		return noLinks
	}
	if allAreOlder := response.Type == responseType && left[0].time < response.time; allAreOlder {
		return noLinks
	}
	return inferredReaders(r, n)
}

// sessionMemories yields the memories that were derived from the whole session of a node, after the node was stored.
func (w *reacher) sessionMemories(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if n.session == 0 || graph.Hidden(n.Type) {
			return
		}
		left, known := w.derived[n.session]
		if !known {
			for l := range memoryDependents(r, &node{ProvenanceNode: &pb.ProvenanceNode{Id: n.SessionId}}) {
				left = append(left, l.node)
			}
		}
		w.derived[n.session] = slices.DeleteFunc(left, w.unwanted)
		for _, m := range w.derived[n.session] {
			if m.updated >= n.created && !yield(link{node: m, relation: derivedFromSession}) {
				return
			}
		}
	}
}
