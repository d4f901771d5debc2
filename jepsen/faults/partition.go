package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// A way is what a node sends to another; cluster.Client sends, too.
type way struct{ from, to int }

// A partition says which ways are cut when those nodes are hit.
type partition func(r *Rig, hit []*cluster.Node) []way

// mute loses what they send to the others; they hear them.
func mute(r *Rig, hit []*cluster.Node) (cut []way) {
	for _, node := range hit {
		for _, other := range r.Cluster.Nodes {
			if !slices.Contains(hit, other) {
				cut = append(cut, way{node.Number(), other.Number()})
			}
		}
	}
	return cut
}

// deaf loses what the others send to them; those hear them.
func deaf(r *Rig, hit []*cluster.Node) (cut []way) { return reversed(mute(r, hit)) }

// apart cuts them off from the others; clients reach them still.
func apart(r *Rig, hit []*cluster.Node) []way { return append(mute(r, hit), deaf(r, hit)...) }

// bridge leaves two halves that only one node, which is in both, joins. Each half with it is a majority.
func bridge(r *Rig, hit []*cluster.Node) (cut []way) {
	half := len(hit) / 2
	for _, one := range hit[:half] {
		for _, other := range hit[half+1:] {
			cut = append(cut, way{one.Number(), other.Number()})
		}
	}
	return append(cut, reversed(cut)...)
}

// ring leaves each node its two neighbours, so that each sees a majority and no two see the same.
func ring(r *Rig, hit []*cluster.Node) (cut []way) {
	for i, one := range hit {
		for j, other := range hit {
			if apart := (j - i + len(hit)) % len(hit); apart > 1 && apart < len(hit)-1 {
				cut = append(cut, way{one.Number(), other.Number()})
			}
		}
	}
	return cut
}

// unreachable loses what clients send to them; among themselves the nodes hear each other.
func unreachable(_ *Rig, hit []*cluster.Node) (cut []way) {
	for _, node := range hit {
		cut = append(cut, way{cluster.Client, node.Number()})
	}
	return cut
}

func reversed(ways []way) []way {
	back := make([]way, len(ways))
	for i, w := range ways {
		back[i] = way{w.to, w.from}
	}
	return back
}

// cut loses what is sent on some ways, and proves that it is lost there and nowhere else.
func cut(p partition) func(context.Context, *Rig, []*cluster.Node) (wound, error) {
	return func(_ context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
		network, err := r.ways()
		if err != nil {
			return wound{}, err
		}
		lost := p(r, hit)
		for _, w := range lost {
			r.lost[w]++
			if r.lost[w] > 1 {
				continue // another fault has cut it
			}
			if err := network.Cut(w.from, w.to); err != nil {
				return wound{}, err
			}
		}
		return wound{
			holds: nothing,
			heal: func(context.Context) error {
				var errs []error
				for _, w := range lost {
					r.lost[w]--
					if r.lost[w] == 0 {
						errs = append(errs, network.Mend(w.from, w.to))
					}
				}
				return errors.Join(errs...)
			},
		}, r.proveCut(network)
	}
}

// A packet that gets through may take arrivesWithin; one that has not come after lostAfter is lost.
const arrivesWithin, lostAfter = time.Minute, 300 * time.Millisecond

// proveCut sends packets on all ways at once: those that are cut lose them, and no other.
func (r *Rig) proveCut(network network) error {
	size := len(r.Cluster.Nodes)
	results := make(chan error)
	asked := 0
	for from := cluster.Client; from < size; from++ {
		for to := range size {
			if from == to {
				continue
			}
			asked++
			go func() { results <- proveWay(network, way{from, to}, r.lost[way{from, to}] > 0) }()
		}
	}
	var errs []error
	for range asked {
		errs = append(errs, <-results)
	}
	return errors.Join(errs...)
}

func proveWay(network network, w way, lost bool) error {
	within := arrivesWithin
	if lost {
		within = lostAfter
	}
	arrived, err := network.Reaches(w.from, w.to, within)
	if err == nil && arrived == lost {
		err = fmt.Errorf("%w: a packet from %d to %d arrives: %v", ErrNotInForce, w.from, w.to, arrived)
	}
	return err
}
