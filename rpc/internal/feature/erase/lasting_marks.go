package erase

// Late reports are refused for 24 hours, but a file can be imported at any time. Last year's export still has Ada's chats, and would
// undo her erasure. So this file stores the marks of an erasure for good, with the time at which it began.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/lasting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
)

func allMarks(m receipt.Marks) [][]byte {
	return marksIn(slices.Concat(m.CallDigests, m.MemoryDigests, m.LateDigests))
}

// keepMarks stores marks with the time at which their erasure began. Repeating it changes nothing.
func (a remover) keepMarks(ctx context.Context, t graph.Tenant, marks [][]byte, began time.Time) error {
	st := txn.NewSnapshot(ctx, a.machine.Store().Snapshot(), t)
	writes, err := lasting.Erased.Writes(st, marks, began)
	st.Close()
	for i := 0; i < len(writes) && err == nil; i++ {
		err = a.propose(ctx, t, txn.WriteRecords(&logpb.WriteRecords{Writes: writes[i : i+1]}))
	}
	if refusal, ok := errors.AsType[*graph.Error](err); ok && refusal.ResourceType == "tenant" { // it is being deleted
		return nil
	}
	return err
}

// keepPlannedMarks stores the marks of a plan, including those that do not fit into its receipt. A replay is left to
// keepReplayedMarks, because it begins later than the erasure that it repeats.
func (a remover) keepPlannedMarks(ctx context.Context, p *erasurePlan) error {
	if p.draft.Kind() == erasure.Replay {
		return nil
	}
	marks := slices.Concat(allMarks(p.draft.Marks), p.findings.CallMarks, p.findings.LateMarks)
	return a.keepMarks(ctx, graph.Tenant(p.OfTenant), marks, time.Unix(0, p.Started))
}

// keepReplayedMarks stores the marks of receipts, and of the erasures that a backup interrupted.
func (a remover) keepReplayedMarks(ctx context.Context, receipts map[string]receipt.Receipt, interrupted []*logpb.Erasure) error {
	for _, name := range slices.Sorted(maps.Keys(receipts)) {
		r := receipts[name]
		if err := a.keepMarks(ctx, tenantOfReceipt(r), allMarks(r.Marks), r.Started); err != nil {
			return fmt.Errorf("store the marks of erasure %s: %w", name, err)
		}
	}
	for _, e := range interrupted {
		if err := a.keepMarks(ctx, graph.Tenant(e.OfTenant), allMarks(erasure.DraftOf(e).Marks), time.Unix(0, e.Started)); err != nil {
			return fmt.Errorf("store the marks of erasure %s: %w", e.Name, err)
		}
	}
	return nil
}
