package importer

// This file decides whether a conversation of a file continues a stored one with the same id.

import (
	"cmp"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// maxStarts bounds the places at which two conversations are compared.
const maxStarts = 100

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

// turnsOf returns the nodes of a conversation in order.
func turnsOf(nodes []*records.NodeFacts, conversationID string) []turn {
	ordered := inOrder(nodes)
	turns := make([]turn, len(ordered))
	var next *records.NodeFacts
	for i, n := range slices.Backward(ordered) {
		t := turn{NodeFacts: n, followed: next != nil}
		sharesTime := t.followed && next.Time == n.Time
		// Where release 0.5.0 replaced an answer with another, the time of the first remained.
		t.ownTime = n.Dated && !sharesTime && !n.Updated
		id := cmp.Or(n.Response.GetMetadata().GetCustom()["message_id"], n.Origin)
		if id != conversationID && !records.IsCounter(id) {
			t.messageID = id
		}
		turns[i] = t
		if n.Kind != pb.NodeType_NODE_TYPE_TOOL_INVOCATION {
			next = n
		}
	}
	return turns
}

// turns returns the messages of a graph and those of the chain.
func (c *chain) turns(g *Graph, nodes []*records.NodeFacts) (given, stored []turn) {
	given = turnsOf(nodes, g.conversation.ID)
	stored = turnsOf(c.nodes(), g.conversation.ID)
	if len(given) == 0 || len(stored) == 0 {
		return nil, nil
	}
	// Equal ids derive from equal first rows, so the file was read with another time zone or date order before.
	hasSameStart := given[0].ID == stored[0].ID && !g.conversation.UndatedStart
	if hasSameStart && given[0].Time != stored[0].Time {
		for i := range given {
			given[i].ownTime = false
		}
	} else if g.chat != nil && g.chat.Offsets != nil {
		given = turnsOf(withStoredZone(nodes, stored, g.chat.Offsets), g.conversation.ID)
	}
	return given, stored
}

// withStoredZone returns the nodes with the times that they have without --timezone, where their text is stored only at that time.
func withStoredZone(nodes []*records.NodeFacts, stored []turn, offsets records.Offsets) []*records.NodeFacts {
	byTime := map[int64][]turn{}
	for _, s := range stored {
		byTime[s.Time] = append(byTime[s.Time], s)
	}
	isStored := func(n *records.NodeFacts) bool {
		return slices.ContainsFunc(byTime[n.Time], func(s turn) bool { return sameText(n.Content, s.Content) })
	}
	nodes = slices.Clone(nodes)
	applied := map[string]time.Duration{}
	for i, n := range nodes {
		applied[n.ID] = cmp.Or(offsets.At(time.Unix(0, n.Time)), applied[n.Parent])
		shifted := *n
		shifted.Time += int64(applied[n.ID])
		if !isStored(n) && isStored(&shifted) {
			nodes[i] = &shifted
		}
	}
	return nodes
}

// hasOtherAnswer reports whether the chain has another answer under the id of one of the nodes.
func (c *chain) hasOtherAnswer(g *Graph, nodes []*records.NodeFacts) bool {
	given, stored := c.turns(g, nodes)
	byID := map[string]turn{}
	for _, s := range stored {
		byID[s.ID] = s
	}
	return slices.ContainsFunc(given, func(t turn) bool {
		s, isStored := byID[t.ID]
		return isStored && keepsBoth(t, s)
	})
}

// overlap pairs the messages that two lists share. Either may begin or end earlier. It returns nil if they share none, or
// differ where they overlap.
func overlap(given, stored []turn) pairing {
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
func pairFrom(given, stored []turn) pairing {
	pairs := pairing{}
	for i, g := range given {
		s := stored[len(pairs)]
		isLast := i == len(given)-1
		switch {
		case sameMessage(g, s), len(pairs) == len(stored)-1 && isCutOff(s, g), isLast && isCutOff(g, s):
			pairs[g.ID] = s.NodeFacts
		case i == 0, isLast, !isBefore(g, s):
			return nil
		}
		if len(pairs) == len(stored) {
			break
		}
	}
	return pairs
}

// pair returns the nodes of a graph that the chain has, or nil if the graph is another conversation. It is empty if the
// graph has only later messages.
func (c *chain) pair(g *Graph, nodes []*records.NodeFacts) pairing {
	given, stored := c.turns(g, nodes)
	if given == nil {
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
	return withPlaceholders(overlap(given, stored), nodes, c.nodes())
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
