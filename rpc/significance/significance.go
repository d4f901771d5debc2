// Package significance gives the commands the server's statistical test, whose own package they cannot import.
package significance

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/stats"

// Fisher returns the one-sided p-value of Fisher's exact test that hits of size is a higher rate than otherHits of otherSize.
func Fisher(hits, size, otherHits, otherSize int) float64 {
	return stats.Fisher(hits, size, otherHits, otherSize)
}
