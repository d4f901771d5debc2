package faults

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// transfers is the number of leadership transfers in a storm.
const transfers = 5

// storm transfers leadership repeatedly.
func storm(ctx context.Context, r *Rig, targets []*cluster.Node) (w effect, err error) {
	for range transfers {
		if w, err = transfer(ctx, r, targets); err != nil {
			return w, err
		}
	}
	return w, nil
}

// periodically calls do at an interval until the fault is healed.
func periodically(every time.Duration, do func() error) effect {
	done := make(chan struct{})
	var working sync.WaitGroup
	var failed error
	times := 0
	working.Go(func() {
		tick := time.NewTicker(every)
		defer tick.Stop()
		for failed == nil {
			failed = do()
			times++
			select {
			case <-tick.C:
			case <-done:
				return
			}
		}
	})
	return effect{holds: nothing, heal: func(context.Context) error {
		close(done)
		working.Wait()
		if failed == nil && times < 2 {
			failed = fmt.Errorf("%w: it was done %d times", ErrNotInForce, times)
		}
		return failed
	}}
}

const (
	// A starved process alternates between running and being suspended for these times.
	runs, starves = 5 * time.Millisecond, 45 * time.Millisecond
)

// starve leaves processes a tenth of a CPU, like a noisy neighbour. It suspends and resumes them, because a cgroup
// would be left behind if the test were killed.
func starve(_ context.Context, _ *Rig, targets []*cluster.Node) (effect, error) {
	return periodically(runs+starves, func() error {
		err := each(targets, (*cluster.Node).Pause)
		wait := time.NewTimer(starves)
		<-wait.C
		return errors.Join(err, each(targets, (*cluster.Node).Resume))
	}), nil
}

// upgrade stops processes gracefully. Healing starts them as another release.
func upgrade(next bool) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		release := r.config.Binary
		if next {
			release = r.config.Next
		}
		before := make(map[*cluster.Node]uint32)
		err := each(targets, func(node *cluster.Node) (err error) {
			before[node], err = r.level(ctx, node)
			return err
		})
		if err != nil {
			return effect{}, err
		}
		w, err := terminate(ctx, r, targets)
		for _, node := range targets {
			node.Use(release)
		}
		w.after = func(ctx context.Context) error {
			return each(targets, func(node *cluster.Node) error {
				level, err := r.level(ctx, node)
				if err == nil && level == before[node] {
					err = fmt.Errorf("%w: it is the release that it was, of feature level %d", ErrNotInForce, level)
				}
				return err
			})
		}
		return w, err
	}
}

// level returns the highest feature level that a node's release supports.
func (r *Rig) level(ctx context.Context, node *cluster.Node) (uint32, error) {
	s, err := r.Cluster.Status(ctx, node)
	for _, m := range s.GetMembers() {
		if r.Cluster.NodeOf(m.GetId()) == node {
			return m.GetMaxFeatureLevel(), err
		}
	}
	return 0, errors.Join(err, fmt.Errorf("%s does not list itself", node.Name()))
}
