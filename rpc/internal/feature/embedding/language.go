package embedding

// This file notices when the English model is given memories in other languages, which it would silently leave to a search
// by words. Five German facts among ten lead to a recommendation, and one German song title among them does not.

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/embedding/minilm"
)

const (
	// sampledMemories is how many of the newest memories are looked at.
	sampledMemories = 100
	// The recommendation needs at least minForeign foreign memories, which are at least minForeignShare of the sample.
	minForeign      = 3
	minForeignShare = 0.2
)

// LanguageProblem recommends the multilingual model if the local one does not know the language of many recent memories.
// Otherwise it returns "". It gives no count, because the caller may have selected only some of the tenant's memories.
func (c *Client) LanguageProblem(ctx context.Context, view *store.View) (string, error) {
	model, isLoaded := c.local.current(ctx).(*minilm.Model)
	if !isLoaded {
		return "", nil
	}
	var sampled, foreign int
	for e, err := range view.Walk(graph.Walk{Type: stored.MemoryType}) {
		if err != nil {
			return "", err
		}
		text, _, err := textAt(view, e.Position)
		if err != nil {
			return "", err
		}
		if model.IsForeign(text) {
			foreign++
		}
		sampled++
		if sampled == sampledMemories {
			break
		}
	}
	if foreign < minForeign || float64(foreign) < minForeignShare*float64(sampled) {
		return "", nil
	}
	return "many recent memories are not in English, so Recall finds them only by their words: " +
		"set --local-embeddings-model multilingual (LOCAL_EMBEDDINGS_MODEL) on every node", nil
}
