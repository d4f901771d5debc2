package faults

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// A link is one direction between two nodes. The sender may also be cluster.Client.
type link struct{ from, to int }

// A partition returns the links to cut for the given targets.
type partition func(r *Rig, targets []*cluster.Node) []link

// mute drops packets from the targets to the other nodes, but not the reverse.
func mute(r *Rig, targets []*cluster.Node) (cut []link) {
	for _, node := range targets {
		for _, other := range r.Cluster.Nodes {
			if !slices.Contains(targets, other) {
				cut = append(cut, link{node.Number(), other.Number()})
			}
		}
	}
	return cut
}

// deaf drops packets from the other nodes to the targets, but not the reverse.
func deaf(r *Rig, targets []*cluster.Node) (cut []link) { return reversed(mute(r, targets)) }

// apart isolates the targets from the other nodes. Clients still reach them.
func apart(r *Rig, targets []*cluster.Node) []link {
	return append(mute(r, targets), deaf(r, targets)...)
}

// bridge splits the nodes into two halves that only the middle node connects. Each half is a majority with that node.
func bridge(r *Rig, targets []*cluster.Node) (cut []link) {
	half := len(targets) / 2
	for _, one := range targets[:half] {
		for _, other := range targets[half+1:] {
			cut = append(cut, link{one.Number(), other.Number()})
		}
	}
	return append(cut, reversed(cut)...)
}

// ring connects each node only to its two neighbours, so that each sees a different majority.
func ring(r *Rig, targets []*cluster.Node) (cut []link) {
	for i, one := range targets {
		for j, other := range targets {
			if apart := (j - i + len(targets)) % len(targets); apart > 1 && apart < len(targets)-1 {
				cut = append(cut, link{one.Number(), other.Number()})
			}
		}
	}
	return cut
}

// unreachable drops packets from clients to the targets. The nodes still reach each other.
func unreachable(_ *Rig, targets []*cluster.Node) (cut []link) {
	for _, node := range targets {
		cut = append(cut, link{cluster.Client, node.Number()})
	}
	return cut
}

func reversed(links []link) []link {
	back := make([]link, len(links))
	for i, w := range links {
		back[i] = link{w.to, w.from}
	}
	return back
}

// cut drops all packets on a partition's links, and confirms that no other link is affected.
func cut(p partition) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(_ context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		network, err := r.links()
		if err != nil {
			return effect{}, err
		}
		lost := p(r, targets)
		for _, w := range lost {
			r.lost[w]++
			if r.lost[w] > 1 {
				continue // another fault has cut it
			}
			if err := network.Cut(w.from, w.to); err != nil {
				return effect{}, err
			}
		}
		return effect{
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

// A packet on an open link must arrive within arrivesWithin. On a cut link it counts as lost after lostAfter.
const arrivesWithin, lostAfter = time.Minute, 300 * time.Millisecond

// proveCut probes all links concurrently. Exactly the cut ones must lose their packets.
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
			go func() { results <- proveLink(network, link{from, to}, r.lost[link{from, to}] > 0) }()
		}
	}
	var errs []error
	for range asked {
		errs = append(errs, <-results)
	}
	return errors.Join(errs...)
}

func proveLink(network network, w link, lost bool) error {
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
