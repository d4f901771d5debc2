package message

import "hash/maphash"

// Gaps are signs that consecutive messages are not a model's complete input. They hold no text, and the Gaps of an input
// can be computed from the Gaps of its parts.
type Gaps struct {
	HasPlaceholder, HasUnknownRole bool
	// HasAudio is true if a message has a recording, whose tokens the usage may not count apart.
	HasAudio bool
	// ResultFirst is true if a tool result precedes all tool calls.
	ResultFirst bool
	hasCalls    bool
	// lacksIDs is true if a tool call or a result has no id.
	lacksIDs bool
	// unpaired may have several entries for an id.
	unpaired []toolBalance
}

// A toolBalance is the number of tool calls minus that of results, for the hash of an id.
type toolBalance struct {
	id   uint64
	open int
}

var toolIDSeed = maphash.MakeSeed()

// GapsOf returns the gaps of consecutive messages.
func GapsOf(messages []Message) (g Gaps) {
	open := map[string]int{}
	for _, m := range messages {
		_, isKnown := ParseRole(string(m.Role))
		g.HasUnknownRole = g.HasUnknownRole || !isKnown
		g.HasAudio = g.HasAudio || m.HasRecording()
		g.HasPlaceholder = g.HasPlaceholder || m.LacksContent()
		for _, c := range m.ToolCalls {
			g.hasCalls = true
			open[c.ID]++
		}
		if m.Role == Tool {
			g.ResultFirst = g.ResultFirst || !g.hasCalls
			open[m.ToolCallID]--
		}
	}
	_, g.lacksIDs = open[""]
	for id, count := range open {
		if count != 0 {
			g.unpaired = append(g.unpaired, toolBalance{id: maphash.String(toolIDSeed, id), open: count})
		}
	}
	return g
}

// Extend adds the gaps of the messages that follow.
func (g *Gaps) Extend(later Gaps) {
	g.HasPlaceholder = g.HasPlaceholder || later.HasPlaceholder
	g.HasAudio = g.HasAudio || later.HasAudio
	g.HasUnknownRole = g.HasUnknownRole || later.HasUnknownRole
	g.ResultFirst = g.ResultFirst || later.ResultFirst && !g.hasCalls
	g.hasCalls = g.hasCalls || later.hasCalls
	g.lacksIDs = g.lacksIDs || later.lacksIDs
	g.unpaired = append(g.unpaired, later.unpaired...)
}

// Bytes returns the memory to which the gaps refer.
func (g Gaps) Bytes() int {
	const perBalance = 16
	return cap(g.unpaired) * perBalance
}

// PairsTools reports whether there is one result for each tool call, and no other. Without ids, only the numbers must match.
func (g Gaps) PairsTools() bool {
	open := map[uint64]int{}
	for _, b := range g.unpaired {
		if g.lacksIDs {
			b.id = 0
		}
		open[b.id] += b.open
		if open[b.id] == 0 {
			delete(open, b.id)
		}
	}
	return len(open) == 0
}
