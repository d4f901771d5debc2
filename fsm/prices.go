package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Limits of the price table of a tenant, which is one row and fits in one reply. Below feature level 3 a table cannot
// reach maxPriceBytes.
const (
	maxPrices         = 10_000
	maxPricesAtLevel2 = 2000
	maxPriceBytes     = 3 << 20
)

// updatePrices changes the price table of the command's tenant. The proposer has validated the prices.
func (a *applier) updatePrices(u *logpb.UpdatePrices) error {
	row, err := a.batch.PriceTable(a.tenant)
	if err != nil {
		return fmt.Errorf("read prices: %w", err)
	}
	table, limit := row.Prices, maxPricesAtLevel2
	if a.batch.System().FeatureLevel >= 3 {
		limit = maxPrices
		if len(table) == 0 { // the currency of prices that were set at level 2 is unknown
			row.Currency = cmp.Or(row.Currency, "USD")
		}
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
		case len(table) == limit:
			return &graph.Error{Kind: graph.Exhausted, Reason: "PRICES", Message: fmt.Sprintf("a price table holds at most %d models", limit)}
		default:
			table = slices.Insert(table, i, p)
		}
	}
	row.Prices = table
	row.Defaults = *cmp.Or(u.Defaults, &row.Defaults)
	row.Currency = *cmp.Or(u.Currency, &row.Currency)
	switch {
	case row.Defaults == "on" && row.Currency != "" && row.Currency != "USD":
		field := "defaults"
		if u.Defaults == nil {
			field = "currency"
		}
		return &graph.Error{Kind: graph.Invalid, Field: field, Reason: "PRICE_CURRENCY", Message: fmt.Sprintf(
			"%s: the list prices are in USD, and cannot be on with the currency %s", field, row.Currency)}
	case proto.Size(row) > maxPriceBytes:
		return &graph.Error{Kind: graph.Exhausted, Reason: "PRICES", Message: fmt.Sprintf("a price table holds at most %d bytes", maxPriceBytes)}
	}
	a.batch.PutPriceTable(row)
	return nil
}
