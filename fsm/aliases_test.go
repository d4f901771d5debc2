package fsm_test

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

func setAliases(user ...string) *logpb.Command {
	return &logpb.Command{Tenant: 1, Operation: &logpb.Command_SetAliases{SetAliases: &logpb.TenantAliases{User: user}}}
}

func TestAliasesAreDeletedWithTheirTenant(t *testing.T) {
	w := newWorld(t)
	w.must(raise(4))
	w.must(aTenant("acme"))
	acme := w.tenantRow("acme")
	w.must(setAliases("customer"))
	w.must(ofTenant(acme.Id, setAliases("patient")))
	w.must(deleteTenant(acme.Id, acme.Change))
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	for tenant, want := range map[graph.Tenant][]string{graph.DefaultTenant: {"customer"}, graph.Tenant(acme.Id): nil} {
		if got, err := snap.Aliases(tenant); err != nil || !slices.Equal(got.GetUser(), want) {
			t.Errorf("tenant %d has %v, %v; want %v", tenant, got, err, want)
		}
	}
}

func TestAliasesKeepTheListsThatACommandLacks(t *testing.T) {
	w := newWorld(t)
	w.must(raise(6))
	none := &logpb.TenantAliasNames{}
	model := &logpb.TenantAliasNames{Names: []string{"upstream"}}
	notCalls := &logpb.TenantAliasNames{Names: []string{"lookup"}}
	for i, step := range []struct{ set, want *logpb.TenantAliases }{
		{&logpb.TenantAliases{Model: model, NotACall: notCalls}, &logpb.TenantAliases{Tenant: 1, Model: model, NotACall: notCalls}},
		{&logpb.TenantAliases{}, &logpb.TenantAliases{Tenant: 1, Model: model, NotACall: notCalls}},
		{&logpb.TenantAliases{Model: none}, &logpb.TenantAliases{Tenant: 1, NotACall: notCalls}},
		{&logpb.TenantAliases{NotACall: none}, nil},
	} {
		w.must(&logpb.Command{Tenant: 1, Operation: &logpb.Command_SetAliases{SetAliases: step.set}})
		snap := w.m.Store().Snapshot()
		got, err := snap.Aliases(graph.DefaultTenant)
		snap.Close()
		if err != nil || !proto.Equal(got, step.want) {
			t.Errorf("step %d: got %v, %v; want %v", i, got, err, step.want)
		}
	}
}
