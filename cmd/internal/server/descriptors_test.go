package server

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

func TestDescriptorBudget(t *testing.T) {
	for _, tt := range []struct {
		limit                    int
		hasPeers                 bool
		tables, metrics, clients int
	}{
		{256, false, 64, 16, 80},
		{256, true, 64, 16, 16},
		{1024, false, 128, 64, 576},
		{1024, true, 128, 64, 320},
		{16384, true, 2048, 256, 10752},
		{65536, true, 4096, 256, 55808},
	} {
		got, err := newDescriptorBudget(tt.limit, tt.hasPeers)
		if want := (descriptorBudget{tt.limit, tt.tables, tt.metrics, tt.clients}); err != nil || got != want {
			t.Errorf("%+v: got %+v, %v", tt, got, err)
		}
	}
	if got, err := newDescriptorBudget(0, true); err != nil || got.clients < 1<<30 {
		t.Errorf("without a limit: got %+v, %v", got, err)
	}
	if _, err := newDescriptorBudget(128, false); err == nil || !strings.Contains(err.Error(), "ulimit -n") {
		t.Errorf("a limit of 128: got %v", err)
	}
}

func TestConnectionLimitsFitTheBudget(t *testing.T) {
	for _, tt := range []struct{ total, perAddress, wantTotal, wantPerAddress int }{
		{10000, 5000, 600, 300},
		{10000, 10, 600, 10},
		{10000, 0, 600, 0},
		{10000, 10000, 600, 10000},
		{500, 400, 500, 400},
	} {
		api := rpc.Config{MaxConnections: tt.total, MaxPerAddress: tt.perAddress}
		descriptorBudget{clients: 600}.limitClients(&api, hclog.NewNullLogger())
		if api.MaxConnections != tt.wantTotal || api.MaxPerAddress != tt.wantPerAddress {
			t.Errorf("%+v: got %d and %d", tt, api.MaxConnections, api.MaxPerAddress)
		}
	}
}
