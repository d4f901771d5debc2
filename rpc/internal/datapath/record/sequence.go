package record

// This file commits a batch whose items must have the effect of separate requests in a given order.

import (
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/folded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// planPluginTime ends a plan that waits for slow plugins, so that a request makes progress before its deadline.
const planPluginTime = time.Second

// A Sequence is the order of a batch's items, and how their errors are handled.
type Sequence struct {
	// Order has indexes that count through the calls and then the spans.
	Order       []int
	StopOnError bool
	// IsRefusal reports whether one item can cause an error. Any other error fails the batch.
	IsRefusal func(error) bool
	// AfterPlan gets the last item of each plan. An item that needs a merge or an erasure ends its plan.
	AfterPlan func(*Result) error
}

// commitInOrder commits the items. A plan that is refused is made again with fewer items, until the item at fault is
// alone.
func (b Batch) commitInOrder(t *txn.Txn, results []Result) error {
	order := b.Sequence.Order
	races := &contention{limit: len(order)}
	for limit := len(order); len(order) > 0; {
		planned, aborted, err := b.commitPrefix(t, order[:min(limit, len(order))], races, results)
		races.endPlan()
		switch {
		case err == nil:
			limit = max(limit, 2*planned)
		case planned == 0 || !b.Sequence.IsRefusal(err):
			return err
		case planned == 1:
			results[order[0]] = Result{Err: err}
		case aborted:
			limit = planned - 1
			continue
		default:
			limit = planned / 2
			continue
		}
		last := order[planned-1]
		if err := b.Sequence.AfterPlan(&results[last]); err != nil {
			return err
		}
		if results[last].Err != nil && b.Sequence.StopOnError {
			break
		}
		order = order[planned:]
	}
	return races.warnOfRaces(t, results)
}

// commitPrefix commits one plan for the first items, and returns their number. aborted means that the error occurred
// while the last of them was planned, so nothing was proposed.
func (b Batch) commitPrefix(t *txn.Txn, order []int, races *contention, results []Result) (planned int, aborted bool, err error) {
	_, err = t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		p := races.newPlanner(t, snap)
		began := time.Now()
		for n, i := range order[:min(races.limit, len(order))] {
			p.batchItem(b, i, &results[i])
			planned = n + 1
			p.draft.Seal()
			if b.Sequence.endsPlan(p.draft, &results[i]) || t.HasPlugins() && time.Since(began) > planPluginTime {
				break
			}
		}
		folded.MarkPlanned(p.draft)
		races.attempted = planned
		aborted = p.draft.Err != nil
		return p.draft.Plan(), p.draft.Err
	})
	return planned, aborted, err
}

// endsPlan reports whether the item that was just planned must be the last of its plan.
func (s *Sequence) endsPlan(d *txn.Draft, last *Result) bool {
	full := d.Bytes+d.ConditionBytes() >= planBytes || len(d.Steps) >= planWrites
	changesSessions := last.Merge != nil || last.hasErasedReport() // after the commit
	failed := d.Err != nil || s.StopOnError && last.Err != nil
	return full || changesSessions || failed
}

// FindStored returns the results of a batch that an earlier request has completed. It commits nothing, so a retry does not
// bring back what was deleted since.
func FindStored(t *txn.Txn, b Batch) (Results, error) {
	results := make([]Result, len(b.Sequence.Order))
	_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		for i := range results {
			p := newPlanner(t, snap)
			p.batchItem(b, i, &results[i])
			switch w := p.draft.StepOf(results[i].NodeID); {
			case p.draft.Err != nil && !b.Sequence.IsRefusal(p.draft.Err):
				return nil, p.draft.Err
			case p.draft.Err != nil:
				results[i].Err = p.draft.Err
			case w != nil && w.GetCreate() != nil:
				results[i].Err = &graph.Error{Kind: graph.NotFound,
					Message: "the call was refused in the first request with this idempotency key, or was removed since"}
			}
		}
		return &txn.Plan{}, nil
	})
	return b.split(results, nil), err
}
