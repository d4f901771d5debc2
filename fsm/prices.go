package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxPrices limits the price table of a tenant, which is one row and fits in one reply.
const maxPrices = 2000

// updatePrices changes the price table of the command's tenant. The proposer has validated the prices.
func (a *applier) updatePrices(u *logpb.UpdatePrices) error {
	table, err := a.batch.Prices(a.tenant)
	if err != nil {
		return fmt.Errorf("read prices: %w", err)
	}
	find := func(model string) (int, bool) {
		return slices.BinarySearchFunc(table, model, func(p *pb.ModelPrice, model string) int { return strings.Compare(p.Model, model) })
	}
	for _, model := range u.Remove {
		i, found := find(model)
		if !found {
			return &graph.Error{Kind: graph.NotFound, ResourceType: "price", ResourceName: model, Message: "Price not found: " + model}
		}
		table = slices.Delete(table, i, i+1)
	}
	for _, p := range u.Prices {
		switch i, found := find(p.Model); {
		case found:
			table[i] = p
		case len(table) == maxPrices:
			return &graph.Error{Kind: graph.Exhausted, Reason: "PRICES", Message: fmt.Sprintf("a price table holds at most %d models", maxPrices)}
		default:
			table = slices.Insert(table, i, p)
		}
	}
	a.batch.PutPrices(a.tenant, table)
	return nil
}
