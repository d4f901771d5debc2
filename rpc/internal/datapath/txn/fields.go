package txn

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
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
func ClipField(s string) string { return truncate.BytesMarked(s, maxFieldBytes) }
