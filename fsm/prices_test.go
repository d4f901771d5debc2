package fsm_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func updatePrices(remove []string, models ...string) *logpb.Command {
	u := &logpb.UpdatePrices{Remove: remove}
	for _, model := range models {
		u.Prices = append(u.Prices, &pb.ModelPrice{Model: model, Input: new(2.5), Output: new(0.0)})
	}
	return &logpb.Command{Tenant: 1, Operation: &logpb.Command_UpdatePrices{UpdatePrices: u}}
}

func TestPricesChangeAllOrNoneAndGoWithTheirTenant(t *testing.T) {
	w := newWorld(t)
	w.must(raise(2))
	w.must(aTenant("acme"))
	acme := w.tenantRow("acme")
	w.must(updatePrices(nil, "b", "a"))
	w.must(ofTenant(acme.Id, updatePrices(nil, "c")))
	if r := w.do(updatePrices([]string{"a", "c"}, "d"))[0]; !errors.Is(r.Err, graph.NotFound) {
		t.Errorf("removing another tenant's price: %v", r.Err)
	}
	var many []string
	for i := range 1999 {
		many = append(many, fmt.Sprint(i))
	}
	if r := w.do(updatePrices(nil, many...))[0]; !errors.Is(r.Err, graph.Exhausted) {
		t.Errorf("2001 prices: %v", r.Err)
	}
	want := func(tenant graph.Tenant, models ...string) {
		t.Helper()
		snap := w.m.Store().Snapshot()
		defer snap.Close()
		got, err := snap.Prices(tenant)
		if err != nil || !slices.EqualFunc(got, models, func(p *pb.ModelPrice, model string) bool { return p.Model == model }) {
			t.Errorf("tenant %d has %v, %v; want %v", tenant, got, err, models)
		}
	}
	want(graph.Tenant(acme.Id), "c")
	w.must(deleteTenant(acme.Id, acme.Change))
	want(graph.Tenant(acme.Id))
	want(1, "a", "b")
}

func TestPriceSettingsAndLargerTablesAtLevel3(t *testing.T) {
	w := newWorld(t)
	settings := func(defaults, currency *string) *logpb.Command {
		c := updatePrices(nil)
		c.GetUpdatePrices().Defaults, c.GetUpdatePrices().Currency = defaults, currency
		return c
	}
	want := func(defaults, currency string) {
		t.Helper()
		snap := w.m.Store().Snapshot()
		defer snap.Close()
		if row, err := snap.PriceTable(1); err != nil || row.Defaults != defaults || row.Currency != currency {
			t.Errorf("got %q, %q, %v; want %q, %q", row.GetDefaults(), row.GetCurrency(), err, defaults, currency)
		}
	}
	w.must(raise(2))
	w.must(updatePrices(nil, "a"))
	w.must(raise(3))
	var many []string
	for i := range 9999 {
		many = append(many, fmt.Sprintf("b%04d", i))
	}
	w.must(updatePrices(nil, many...))
	want("", "")
	if r := w.do(updatePrices(nil, "c"))[0]; !errors.Is(r.Err, graph.Exhausted) {
		t.Errorf("10,001 prices: %v", r.Err)
	}
	w.must(updatePrices(append(many, "a")))
	w.must(updatePrices(nil, "a"))
	want("", "USD")
	w.must(settings(new("on"), nil))
	if r := w.do(settings(nil, new("EUR")))[0]; r.Err == nil {
		t.Error("the list prices are on in EUR")
	}
	want("on", "USD")
	w.must(settings(new(""), new("EUR")))
	want("", "EUR")
}
