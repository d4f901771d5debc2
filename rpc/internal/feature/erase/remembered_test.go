package erase

import (
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

// countedErasures is a list that never evicts an erasure, and counts its reads.
type countedErasures struct {
	all   []*logpb.Erasure
	reads int
}

func (c *countedErasures) Version() uint64 { return uint64(len(c.all)) }

func (c *countedErasures) All() ([]*logpb.Erasure, error) {
	c.reads++
	return c.all, nil
}

func (c *countedErasures) addTrace(t graph.Tenant, id string) {
	e := &logpb.Erasure{OfTenant: uint32(t)}
	erasure.Draft{Marks: receipt.Marks{CallDigests: recorded.TraceMark(id)}}.Store(e)
	c.all = append(c.all, e)
}

func TestATenantsReceiptsAreDecodedOnceUntilTheyChange(t *testing.T) {
	erasures := &countedErasures{}
	remembered := &Remembered{Erasures: erasures}
	names := func(id string) bool { return txntest.Must(remembered.Names(graph.DefaultTenant, id))(t) }
	erasures.addTrace(graph.DefaultTenant, "a")
	erasures.addTrace(graph.DefaultTenant+1, "b")
	if a, b := names("a"), names("b"); !a || b || erasures.reads != 1 {
		t.Errorf("got own trace %t, other tenant's %t, in %d reads; want true, false, 1", a, b, erasures.reads)
	}
	erasures.addTrace(graph.DefaultTenant, "b")
	if !names("b") {
		t.Error("a later erasure is not seen")
	}
}
