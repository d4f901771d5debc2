package importer

// This file decides whether a conversation of a file continues a stored one with the same id.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

const (
	// maxStarts bounds the places at which two conversations are compared.
	maxStarts = 100
	// comparedBytes is how much is compared of a text that is stored in chunks.
	comparedBytes = 1024
)

// A pairing has the stored node for the id of each node of a file that has one.
type pairing map[string]*records.NodeFacts

// inOrder returns the messages and tool calls without placeholders, by time if all have one, and else each after its parent.
func inOrder(nodes []*records.NodeFacts) (list []*records.NodeFacts) {
	below := map[string][]*records.NodeFacts{}
	for _, n := range nodes {
		below[n.Parent] = append(below[n.Parent], n)
	}
	for _, prompt := range below[""] {
		if !prompt.Synthetic {
			list = append(list, prompt)
		}
		for _, response := range below[prompt.ID] {
			list = append(append(list, response), below[response.ID]...)
		}
	}
	if !slices.ContainsFunc(list, func(n *records.NodeFacts) bool { return !n.Dated }) {
		slices.SortStableFunc(list, func(a, b *records.NodeFacts) int { return cmp.Compare(a.Time, b.Time) })
	}
	return list
}

// overlap pairs the messages that two lists share. Either may begin or end earlier. It returns nil if they share none, or
// differ where they overlap.
func overlap(given, stored []*records.NodeFacts) pairing {
	if len(given) == 0 || len(stored) == 0 {
		return nil
	}
	var starts [][2]int
	add := func(i, j int) {
		g, s := given[i], stored[j]
		// Without times, one equal message is too little to place an excerpt.
		fits := !s.Evicted && min(len(given)-i, len(stored)-j) > 1
		if g.Dated && s.Dated {
			fits = g.Time == s.Time
		} else if i+j == 0 {
			fits = true
		}
		if fits && len(starts) < maxStarts && sameMessage(g, s) {
			starts = append(starts, [2]int{i, j})
		}
	}
	for j := range stored {
		add(0, j)
	}
	for i := range given[1:] {
		add(i+1, 0)
	}
	for _, start := range append(starts, [2]int{}) {
		if pairs := pairFrom(given[start[0]:], stored[start[1]:]); pairs != nil {
			return pairs
		}
	}
	return nil
}

// pairFrom pairs two lists until one ends, or returns nil. The file may have more messages between two stored ones.
func pairFrom(given, stored []*records.NodeFacts) pairing {
	pairs := pairing{}
	for i, g := range given {
		s := stored[len(pairs)]
		isLast := i == len(given)-1
		switch {
		case sameMessage(g, s), len(pairs) == len(stored)-1 && isCutOff(s, g), isLast && isCutOff(g, s):
			pairs[g.ID] = s
		case i == 0, isLast, !isBefore(g, s):
			return nil
		}
		if len(pairs) == len(stored) {
			break
		}
	}
	return pairs
}

func isBefore(a, b *records.NodeFacts) bool { return a.Dated && b.Dated && a.Time < b.Time }

// isCutOff reports whether a response is the beginning of another.
func isCutOff(part, whole *records.NodeFacts) bool {
	return part.Text != "" && strings.HasPrefix(whole.Text, part.Text)
}

func sameMessage(given, stored *records.NodeFacts) bool {
	switch {
	case given.Kind != stored.Kind:
		return false
	case stored.Evicted:
		return !isBefore(given, stored) && !isBefore(stored, given)
	case given.Content == stored.Content:
		return true
	case len(given.Content) > graph.MaxContentBytes:
		return strings.HasPrefix(stored.Content, given.Content[:comparedBytes])
	}
	return mask.Covers(stored.Content, given.Content)
}

// pair returns the nodes of a graph that the chain has, or nil if the graph is another conversation. It is empty if the
// graph has only later messages.
func (c *chain) pair(g *Graph, nodes []*records.NodeFacts) pairing {
	all := c.nodes()
	given, stored := inOrder(nodes), inOrder(all)
	if len(given) == 0 || len(stored) == 0 {
		return nil
	}
	isOwn := c.origin() == g.sessionID()
	// Without a comparison of texts or times, only an id that is unlikely to recur shows the same conversation.
	isDistinct := !records.IsCounter(g.conversation.ID)
	isNamed := g.conversation.User() != "" && subject.UserKeyIn(c.last().Metadata) != ""
	isLater := g.conversation.Excerpt && !isOwn && isBefore(stored[len(stored)-1], given[0])
	isComparable := !stored[0].Evicted || stored[0].Dated && given[0].Dated
	switch {
	case isLater && isDistinct && isNamed:
		return pairing{}
	case isLater, !isComparable && !isDistinct && !isNamed:
		return nil
	}
	return withPlaceholders(overlap(given, stored), nodes, all)
}

// withPlaceholders pairs each placeholder with the stored prompt of its answer. It returns nil if the ids of the nodes
// contradict the pairs.
func withPlaceholders(pairs pairing, given, stored []*records.NodeFacts) pairing {
	if pairs == nil {
		return nil
	}
	byID := pairing{}
	for _, n := range stored {
		byID[n.ID] = n
	}
	for i, n := range given {
		if n.Synthetic {
			pairs[n.ID] = byID[n.ID]
			if i+1 < len(given) && pairs[given[i+1].ID] != nil {
				pairs[n.ID] = cmp.Or(byID[n.ID], byID[pairs[given[i+1].ID].Parent])
			}
		}
		if same := byID[n.ID]; same != nil && same != pairs[n.ID] {
			return nil
		}
	}
	return pairs
}

// appendTo makes a graph follow the last stored prompt, or answer it if the graph begins with an answer.
func appendTo(stored []*records.NodeFacts, g *Graph) pairing {
	first := g.Nodes[1]
	for _, last := range slices.Backward(stored) {
		if last.Kind != pb.NodeType_NODE_TYPE_PROMPT {
			continue
		}
		if first.GetPrompt().GetContent() == records.StartText {
			return pairing{first.Id: last}
		}
		g.Edges = append(g.Edges, withEdgeID(&pb.Edge{Type: pb.EdgeType_EDGE_TYPE_FOLLOWS, FromNodeId: first.Id, ToNodeId: last.ID}))
		break
	}
	return pairing{}
}
