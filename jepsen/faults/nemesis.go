package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// ErrNotInForce means that an injected fault did not take effect, so the run proves nothing.
var ErrNotInForce = errors.New("the fault was not in force")

// A nemesis injects a fault into some nodes. The fault lasts until it is healed.
type nemesis struct {
	// name is the name of the fault.
	name string
	// choose selects the target nodes.
	choose selector
	// out is true if the targets take no part in the cluster during the fault.
	out    bool
	inject injector
}

// An injector injects a fault into nodes, and returns once it has taken effect.
type injector func(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error)

// An effect is the result of an injection, with the functions that check and heal it.
type effect struct {
	// holds confirms later that the fault is still active, and that the cluster reacts as it must.
	holds func(context.Context) error
	// heal undoes the fault. A process that it starts need not be ready yet.
	heal func(context.Context) error
	// after checks the outcome once the cluster has recovered; it may be nil.
	after func(context.Context) error
	// over is true if the fault ended with its injection, so there is nothing to heal.
	over bool
	// unseen is true if another fault masks this one.
	unseen bool
}

// An activeFault is an effect with its description in the history.
type activeFault struct {
	effect
	fault check.NemesisFault
}

// injectAll returns a Hurt that runs the nemeses in order, each on nodes that are not targets yet. It keeps the faults
// active under load for a while, heals them, and waits for the cluster to recover.
func injectAll(nemeses ...nemesis) Hurt {
	return func(ctx context.Context, r *Rig) (time.Duration, error) {
		leader, err := r.leader(ctx)
		if err != nil {
			return 0, err
		}
		begin := time.Now()
		defer func() { r.out = nil }()
		healthy := append([]*cluster.Node{leader}, r.Cluster.Others(leader)...)
		var active []activeFault
		for _, n := range nemeses {
			targets := slices.Clone(n.choose(healthy))
			healthy = slices.DeleteFunc(healthy, func(node *cluster.Node) bool { return slices.Contains(targets, node) })
			w, err := r.inject(ctx, n, targets)
			if err != nil {
				return 0, err
			}
			active = append(active, w)
		}
		canWrite := r.majority()
		if err := r.hold(ctx, active, canWrite); err != nil {
			return 0, err
		}
		healed, err := r.heal(ctx, active)
		if err != nil {
			return 0, err
		}
		if !canWrite { // without a majority, the outage only measures the fault's duration
			return r.gap(ctx, healed)
		}
		return r.longestGap(ctx, begin, time.Now())
	}
}

// majority reports whether a majority of the nodes takes part in the cluster.
func (r *Rig) majority() bool { return 2*len(r.out) < len(r.Cluster.Nodes) }

func (r *Rig) inject(ctx context.Context, n nemesis, targets []*cluster.Node) (activeFault, error) {
	if n.out {
		r.out = append(r.out, targets...)
	}
	s := activeFault{fault: check.NemesisFault{Fault: n.name, Detail: names(targets), NoMajority: !r.majority()}}
	r.record(history.Invoke, check.NemesisInject, s.fault)
	var err error
	if s.effect, err = n.inject(ctx, r, targets); err != nil {
		s.fault.Detail += ": " + err.Error()
		r.record(history.Fail, check.NemesisInject, s.fault)
		return s, fmt.Errorf("%s at %s: %w", n.name, names(targets), err)
	}
	s.fault.Over, s.fault.Unseen = s.over, s.unseen
	r.record(history.OK, check.NemesisInject, s.fault)
	if !s.unseen {
		r.proven++
	}
	return s, nil
}

// hold keeps the faults active under load. If there is a majority, a write must succeed at the start and at the end.
func (r *Rig) hold(ctx context.Context, active []activeFault, canWrite bool) error {
	since := time.Now()
	if canWrite {
		if _, err := r.gap(ctx, since); err != nil {
			return fmt.Errorf("with %s: %w", faultsOf(active), err)
		}
	}
	if err := workload.Pause(ctx, r.config.Hold-time.Since(since)); err != nil {
		return err
	}
	for _, w := range active {
		if err := w.holds(ctx); err != nil {
			return fmt.Errorf("with %s: %w", faultsOf(active), err)
		}
	}
	if !canWrite {
		return nil
	}
	_, err := r.gap(ctx, time.Now())
	return err
}

// heal heals all faults in reverse order, and returns the time at which it did so. It then waits for restarted
// processes to become ready, and for the cluster to recover by itself.
func (r *Rig) heal(ctx context.Context, active []activeFault) (healed time.Time, err error) {
	for _, w := range slices.Backward(active) {
		r.record(history.Invoke, check.NemesisHeal, w.fault)
		if err := w.heal(ctx); err != nil {
			return healed, fmt.Errorf("heal %s: %w", w.fault.Fault, err)
		}
	}
	healed = time.Now()
	r.out = nil
	for _, w := range active {
		r.record(history.OK, check.NemesisHeal, w.fault)
	}
	for _, node := range r.Cluster.Nodes {
		if err := node.AwaitReady(ctx); err != nil {
			return healed, fmt.Errorf("%s after %s: %w", node.Name(), faultsOf(active), err)
		}
	}
	if err := r.Whole(ctx); err != nil {
		return healed, fmt.Errorf("after %s: %w", faultsOf(active), err)
	}
	for _, w := range active {
		if w.after == nil {
			continue
		}
		if err := w.after(ctx); err != nil {
			return healed, fmt.Errorf("after %s: %w", w.fault.Fault, err)
		}
	}
	return healed, nil
}

// record adds a nemesis operation to the history, if there is one.
func (r *Rig) record(t history.Type, f string, fault check.NemesisFault) {
	if r.config.History != nil {
		r.config.History.Nemesis(t, f, fault)
	}
}

func faultsOf(active []activeFault) string {
	var all []string
	for _, w := range active {
		all = append(all, w.fault.Fault+" at "+w.fault.Detail)
	}
	return strings.Join(all, " and ")
}

func names(nodes []*cluster.Node) string {
	var all []string
	for _, node := range nodes {
		all = append(all, node.Name())
	}
	return strings.Join(all, ", ")
}

// A selector chooses targets among the healthy nodes. For the first nemesis of a round, the leader comes first.
type selector func(healthy []*cluster.Node) []*cluster.Node

func theLeader(healthy []*cluster.Node) []*cluster.Node { return healthy[:1] }

func aFollower(healthy []*cluster.Node) []*cluster.Node { return healthy[len(healthy)-1:] }

// aMinority and aMajority include the leader.
func aMinority(healthy []*cluster.Node) []*cluster.Node { return healthy[:(len(healthy)-1)/2] }

func aMajority(healthy []*cluster.Node) []*cluster.Node { return healthy[:len(healthy)/2+1] }

func allButOne(healthy []*cluster.Node) []*cluster.Node { return healthy[:len(healthy)-1] }

func everyone(healthy []*cluster.Node) []*cluster.Node { return healthy }

// nothing is the no-op for an effect that needs no check or no healing.
func nothing(context.Context) error { return nil }

// finished returns the effect of a fault that is already over.
func finished() effect { return effect{holds: nothing, heal: nothing, over: true} }
