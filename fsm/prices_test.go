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
