package console

// This file folds the repeated calls of a tool in a session's flow.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const minFoldedCalls = 3

// A folder replaces each run of calls of one tool by the card of its first call. A run is either the parallel calls of one
// answer, or a loop in which each answer reads the results above it and calls the tool again.
type folder struct {
	// opened has the first calls of the runs that stay unfolded.
	opened []string
	// isPinned marks the cards that have a wire which a fold would hide.
	isPinned map[*graphCard]bool
	// into maps each hidden card to the card of its fold.
	into map[*graphCard]*graphCard
}

func (f *flow) fold(opened []string) {
	d := folder{opened: opened, isPinned: map[*graphCard]bool{}, into: map[*graphCard]*graphCard{}}
	for _, e := range f.edges {
		if e.Relation != relationRead && !isToolCall(e) {
			d.isPinned[e.From] = true
			d.isPinned[e.To] = true
		}
	}
	f.rows = d.foldLoops(f.rows)
	for _, row := range f.rows {
		row.tools = d.foldParallelCalls(row.tools)
	}
	f.cards = slices.DeleteFunc(f.cards, func(c *graphCard) bool { return d.into[c] != nil })
	f.edges = d.redirect(f.edges)
}

func isToolCall(e *graphEdge) bool { return e.Relation == "INVOKES" && e.To.parent == e.From }

func (d folder) mayHide(c *graphCard) bool {
	needsAttention := c.IsFailed() || c.HasNote() || c.IsOrigin
	return !needsAttention && !d.isPinned[c]
}

// repeats reports whether a tool call may fold with the first of a run.
func (d folder) repeats(first, c *graphCard) bool {
	isAlike := c.Name == first.Name && c.Status == first.Status
	return isAlike && d.mayHide(first) && d.mayHide(c)
}

// continuesLoop reports whether a row reads the results of the row above it, and both call only one tool.
func (d folder) continuesLoop(above, row *callRow) bool {
	callsTools := func(r *callRow) bool { return r.response != nil && len(r.tools) > 0 }
	if !callsTools(above) || !callsTools(row) {
		return false
	}
	reads := row.response.edgesOf(relationRead)
	readsAbove := len(reads) > 0 && !slices.ContainsFunc(reads, func(e *graphEdge) bool { return e.From.parent != above.response })
	differs := func(c *graphCard) bool { return !d.repeats(above.tools[0], c) }
	callsOneTool := !slices.ContainsFunc(slices.Concat(above.tools, row.tools), differs)
	isSameLoop := readsAbove && callsOneTool && row.response.Agent == above.response.Agent
	return isSameLoop && d.mayHide(row.response)
}

func (d folder) foldLoops(rows []*callRow) (kept []*callRow) {
	for len(rows) > 0 {
		tools := slices.Clone(rows[0].tools)
		var answers []*graphCard
		n := 1
		for ; n < len(rows) && d.continuesLoop(rows[n-1], rows[n]); n++ {
			tools = append(tools, rows[n].tools...)
			answers = append(answers, rows[n].response)
		}
		if n > 1 && d.merge(tools, answers) {
			kept = append(kept, &callRow{response: rows[0].response, tools: tools[:1]})
		} else {
			kept = append(kept, rows[:n]...)
		}
		rows = rows[n:]
	}
	return kept
}

func (d folder) foldParallelCalls(tools []*graphCard) (kept []*graphCard) {
	for len(tools) > 0 {
		n := 1
		for n < len(tools) && d.repeats(tools[0], tools[n]) {
			n++
		}
		if d.merge(tools[:n], nil) {
			kept = append(kept, tools[0])
		} else {
			kept = append(kept, tools[:n]...)
		}
		tools = tools[n:]
	}
	return kept
}

// merge folds a run of tool calls and the answers between them, and reports whether it did. The figures are those
// of the whole run.
func (d folder) merge(tools, answers []*graphCard) bool {
	if len(tools) < minFoldedCalls {
		return false
	}
	first := tools[0]
	if first.isUnfolded || slices.Contains(d.opened, first.Id) {
		for _, c := range tools {
			c.isUnfolded = true
		}
		return false
	}
	first.Folded = len(tools)
	first.usage = &pb.UsageRow{}
	first.Millis = elapsedMillis(tools)
	for _, c := range slices.Concat(tools[1:], answers) {
		d.into[c] = first
	}
	for _, c := range answers {
		first.Millis += c.Millis
		if c.usage == nil || c.usage.Cost == nil {
			first.usage.UnpricedCalls++
			continue
		}
		first.usage.Cost = new(first.usage.GetCost() + c.usage.GetCost())
		first.usage.Currency = c.usage.Currency
	}
	return true
}

// elapsedMillis returns the time in which at least one of some tool calls ran. Only the calls of one answer can overlap.
func elapsedMillis(tools []*graphCard) (sum float64) {
	startOf := func(c *graphCard) float64 { return float64(c.Timestamp.AsTime().UnixMilli()) }
	ends := map[*graphCard]float64{}
	for _, c := range slices.SortedFunc(slices.Values(tools), func(a, b *graphCard) int { return cmp.Compare(startOf(a), startOf(b)) }) {
		counted := max(startOf(c), ends[c.parent])
		ends[c.parent] = max(counted, startOf(c)+c.Millis)
		sum += ends[c.parent] - counted
	}
	return sum
}

// redirect moves the edges of hidden cards to their folds, each once.
func (d folder) redirect(edges []*graphEdge) (kept []*graphEdge) {
	isKept := map[graphEdge]bool{}
	for _, e := range edges {
		if fold := d.into[e.From]; fold != nil {
			e.From = fold
		}
		if fold := d.into[e.To]; fold != nil {
			e.To = fold
		}
		isInsideFold := e.From == e.To && e.From.Folded > 0
		if !isInsideFold && !isKept[*e] {
			kept = append(kept, e)
		}
		isKept[*e] = true
	}
	return kept
}
