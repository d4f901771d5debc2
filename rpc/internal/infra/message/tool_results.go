package message

import "slices"

// WithoutRepeatedResults returns an input without the tool results that repeat, under the same id, one since the last reply.
// It changes the slice.
func WithoutRepeatedResults(input []Message) []Message {
	calls := map[string]int{}
	results := map[string][]Part{}
	kept := input[:0]
	for _, m := range input {
		if m.Role == Assistant {
			clear(calls)
			clear(results)
		}
		for _, c := range m.ToolCalls {
			calls[c.ID]++
		}
		if m.Role == Tool && m.ToolCallID != "" && calls[m.ToolCallID] <= 1 {
			if earlier, has := results[m.ToolCallID]; has && slices.Equal(earlier, m.Parts) {
				continue
			}
			results[m.ToolCallID] = m.Parts
		}
		kept = append(kept, m)
	}
	return kept
}

// PairsTools reports whether an input has one result for each tool call, and no other. If it continues a conversation that
// the provider keeps, the calls of its first results are there.
func PairsTools(input []Message, continues bool) bool {
	if !continues {
		return GapsOf(input).PairsTools()
	}
	var own []Message
	for _, m := range input {
		continues = continues && m.Role != Assistant
		if m.Role != Tool || !continues {
			own = append(own, m)
		}
	}
	return GapsOf(own).PairsTools()
}
