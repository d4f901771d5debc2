package txn

import (
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// AtMost refuses a repeated field with too many entries.
func AtMost(field string, n, most int) error {
	if n > most {
		return graph.Invalidf(field, "has %d entries, at most %d", n, most)
	}
	return nil
}

// maxFieldBytes bounds a name or a value that an error quotes, because clients limit the size of trailers.
const maxFieldBytes = 512

// ClipField shortens a name or a value for an error.
func ClipField(s string) string { return Clip(s, maxFieldBytes) }

// Clip cuts a text after a number of bytes, and marks the cut.
func Clip(s string, most int) string {
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + "…"
}
