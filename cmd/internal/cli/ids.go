package cli

import (
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// LowerUUID returns a UUID in lower case, and any other id unchanged.
func LowerUUID(id string) string {
	if lower, err := graph.CheckSessionID("id", id); err == nil {
		return lower
	}
	return id
}

// ResolveNodeIDs replaces each UUID that has upper-case letters with its lower-case form, which is how the server generates
// them, unless a node has exactly that id: ids that clients choose are case-sensitive.
func (c *Call) ResolveNodeIDs(ctx context.Context, ids ...*string) error {
	var upper []string
	for _, id := range ids {
		if LowerUUID(*id) != *id {
			upper = append(upper, *id)
		}
	}
	exact := map[string]bool{}
	for some := range slices.Chunk(upper, render.PageSize) {
		nodes, err := render.BatchGetNodes(ctx, c.Graph, some)
		if err != nil {
			return err
		}
		for _, n := range nodes {
			exact[n.GetId()] = true
		}
	}
	for _, id := range ids {
		if !exact[*id] {
			*id = LowerUUID(*id)
		}
	}
	return nil
}
