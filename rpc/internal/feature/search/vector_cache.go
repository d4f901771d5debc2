package search

import (
	"crypto/sha256"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// maxCachedVectors bounds each of the two generations of a vectorCache.
const maxCachedVectors = 1024

// A vectorCache has the vectors of the latest recalls, whose queries return as earlier messages. It holds no text, and no
// tenant finds the entry of another. The zero value is empty.
type vectorCache struct {
	mu           sync.Mutex
	newer, older map[vectorKey]QueryVector
}

type vectorKey struct {
	tenant graph.Tenant
	digest [sha256.Size]byte
}

// get returns nil if the cache lacks the text.
func (c *vectorCache) get(t graph.Tenant, text string) QueryVector {
	key := vectorKey{t, sha256.Sum256([]byte(text))}
	c.mu.Lock()
	defer c.mu.Unlock()
	if vector, found := c.newer[key]; found {
		return vector
	}
	return c.older[key]
}

func (c *vectorCache) put(t graph.Tenant, text string, vector QueryVector) {
	key := vectorKey{t, sha256.Sum256([]byte(text))}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newer == nil || len(c.newer) == maxCachedVectors {
		c.older = c.newer
		c.newer = map[vectorKey]QueryVector{}
	}
	c.newer[key] = vector
}
