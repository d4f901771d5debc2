package faults

import (
	"context"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/faultfs"
)

// survivableHang is a hang that a process must outlive. Its watchdog ends it after 15 s.
const survivableHang = 12 * time.Second

// hungDisks returns the faults that hang a disk. All omits them, and they have a kind of their own: a hung leader stops
// writes for 5 s by design, which is longer than the progress checker allows.
func hungDisks() []Fault {
	return []Fault{
		alone("N22", Power, nemesis{"leader-disk-hung", theLeader, true, hangDisks}),
		alone("N22", Power, nemesis{"follower-disk-hung", aFollower, true, hangDisks}),
	}
}

// DelaySyncs makes each sync of the nodes take a given time, those in progress too. 0 removes the delay. The rig needs Power.
func (r *Rig) DelaySyncs(nodes []*cluster.Node, each time.Duration) error {
	return r.onDisks(nodes, func(disk *faultfs.Disk) error {
		disk.SyncSlowly(each)
		return nil
	})
}

// hangDisks blocks all syncs, and returns when the nodes have stepped aside. After a short hang they must resume by
// themselves; after a long one they are restarted.
func hangDisks(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	began := time.Now()
	if err := r.DelaySyncs(targets, time.Hour); err != nil {
		return effect{}, err
	}
	return effect{
		holds: func(ctx context.Context) error { return r.awaitOther(ctx, targets[0]) },
		heal: func(context.Context) error {
			if err := r.DelaySyncs(targets, 0); err != nil || time.Since(began) < survivableHang {
				return err
			}
			if err := each(targets, (*cluster.Node).Kill); err != nil {
				return err
			}
			return each(targets, (*cluster.Node).Launch)
		},
	}, each(targets, func(node *cluster.Node) error { return r.awaitSteppedAside(ctx, node) })
}

// awaitSteppedAside waits until a node's readiness probe names its disk, which must happen before the watchdog ends it.
func (r *Rig) awaitSteppedAside(ctx context.Context, node *cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	return r.poll(ctx, node.Name()+" steps aside", func(ctx context.Context) (bool, error) {
		body, err := r.Cluster.Get(ctx, node, "/ready")
		return strings.Contains(string(body), "disk hangs: a write of this node"), err
	})
}
