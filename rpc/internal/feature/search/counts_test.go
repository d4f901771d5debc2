package search

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

func indexAt(tenant graph.Tenant, generation derived.Generation) *index {
	return &index{tx: &derived.Tx{Tenant: tenant}, generation: generation, segments: make([]*segment, 4)}
}

func TestCountsBelongToOneTenantAndGeneration(t *testing.T) {
	c := NewCountCache(1 << 20)
	word := []term{newTerm("chess")}
	c.of(indexAt(1, 1), word, false)[0].Store(7)
	if own, other := c.of(indexAt(1, 1), word, false)[0].Load(), c.of(indexAt(2, 1), word, false)[0].Load(); own != 7 || other != 0 {
		t.Errorf("the tenant has %d and another %d, want 7 and 0", own, other)
	}
	c.Advance(2)
	for _, outdated := range []derived.Generation{1, derived.UnknownGeneration} {
		if c.of(indexAt(1, outdated), word, false) != nil {
			t.Errorf("a reader of generation %d uses the cache", outdated)
		}
	}
	if words := len(c.recent) + len(c.older); words != 0 {
		t.Errorf("%d words are left of the earlier generation", words)
	}
}

func TestTheCacheOfCountsKeepsItsSize(t *testing.T) {
	const maxBytes = 16 << 10
	c := NewCountCache(maxBytes)
	for i := range term(1000) {
		size := len(c.of(indexAt(1, 1), []term{i}, false))*countBytes + countEntryBytes
		if total := (len(c.recent) + len(c.older)) * size; total > maxBytes {
			t.Fatalf("%d bytes after %d words, want at most %d", total, i+1, maxBytes)
		}
	}
}
