package record

// This file lets a large batch commit beside a stream of small writes, against which it would lose every race.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// A plan of at most smallPlan traces or items is as fast as the writes that compete with it.
	smallPlan = 4
	// conflictDivisor shrinks a plan that conflicts although it has fewer conditions.
	conflictDivisor = 4
)

// contention adapts the plans of a batch to its conflicts. Unrelated calls often have equal token counts or answers, so after
// the first conflict a plan depends only on each call's strongest evidence. Later conflicts shrink it, and commits double it.
type contention struct {
	isContended bool
	// limit is the size of the next plan. attempted is the size of the last plan, or 0 if it has committed.
	limit     int
	attempted int
}

// newPlanner begins an attempt. The caller sets attempted.
func (c *contention) newPlanner(t *txn.Txn, snap *txn.Snapshot) *planner {
	if c.attempted > smallPlan {
		if c.isContended {
			c.limit = max(smallPlan, c.attempted/conflictDivisor)
		}
		c.isContended = true
	}
	p := newPlanner(t, snap)
	p.isContended = c.isContended
	return p
}

func (c *contention) endPlan() {
	c.limit = max(c.limit, 2*c.attempted)
	c.attempted = 0
}

// warnOfRaces finds the reports that were committed during a contended plan, and share only weaker evidence with its calls.
func (c *contention) warnOfRaces(t *txn.Txn, results []Result) error {
	if !c.isContended {
		return nil
	}
	return t.View(func(snap *txn.Snapshot) error {
		d := txn.NewDraft(t, snap)
		for i := range results {
			r := &results[i]
			if r.Err != nil || r.unguarded == nil || r.LikelyDuplicateOf != "" {
				continue
			}
			if other := r.unguarded.FindRacing(d, d.Node(r.NodeID)); other != nil {
				r.Warnings = append(r.Warnings, recorded.DuplicateWarning(other.Id))
			}
		}
		return d.Err
	})
}
