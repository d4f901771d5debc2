package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// jump shifts the wall clock of nodes. A node must not lead while its clock is far from the others. The timestamps of
// writes must never decrease, nor be further ahead than most.
func jump(ahead, most time.Duration) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		set := func(ahead time.Duration) func(*cluster.Node) error {
			return func(node *cluster.Node) error { return node.SetClock(ahead) }
		}
		if err := each(targets, set(ahead)); err != nil {
			return effect{}, err
		}
		return effect{
			holds: func(ctx context.Context) error { return r.awaitOther(ctx, targets[0]) },
			heal:  func(context.Context) error { return each(targets, set(0)) },
			after: func(context.Context) error {
				if furthest := r.Load.Furthest(); furthest > most {
					return fmt.Errorf("with a clock set %v ahead, an event is dated %v after it was told, at most %v", ahead, furthest, most)
				}
				return nil
			},
		}, each(targets, func(node *cluster.Node) error { return r.proveClock(ctx, node, ahead) })
	}
}

// A drifting clock gains driftBy in every driftEvery, so it runs three times as fast as the others.
const driftEvery, driftBy = 10 * time.Millisecond, 20 * time.Millisecond

// drift makes the wall clocks of nodes run too fast until they are healed.
func drift(_ context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	var ahead time.Duration
	w := periodically(driftEvery, func() error {
		ahead += driftBy
		return each(targets, func(node *cluster.Node) error { return node.SetClock(ahead) })
	})
	w.holds = func(ctx context.Context) error {
		return each(targets, func(node *cluster.Node) error {
			return r.poll(ctx, "the clock of "+node.Name()+" is ahead", func(ctx context.Context) (bool, error) {
				says, err := r.Cluster.Clock(ctx, node) // truncated to seconds
				return says.After(time.Now()), err
			})
		})
	}
	stop := w.heal
	w.heal = func(ctx context.Context) error {
		return errors.Join(stop(ctx), each(targets, func(node *cluster.Node) error { return node.SetClock(0) }))
	}
	return w, nil
}

// proveClock confirms the offset by asking the node for its time.
func (r *Rig) proveClock(ctx context.Context, node *cluster.Node, ahead time.Duration) error {
	before := time.Now()
	says, err := r.Cluster.Clock(ctx, node)
	if err != nil {
		return err
	}
	const roughly = 10 * time.Second // its answer is in seconds
	if says.Before(before.Add(ahead-roughly)) || says.After(time.Now().Add(ahead+roughly)) {
		return fmt.Errorf("%w: the clock of %s says %v, want %v ahead of %v", ErrNotInForce, node.Name(), says, ahead, before)
	}
	return nil
}
