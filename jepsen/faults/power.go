package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/faultfs"
)

// onDisks calls do for the disk of each node.
func (r *Rig) onDisks(nodes []*cluster.Node, do func(*faultfs.Disk) error) error {
	return each(nodes, func(node *cluster.Node) error {
		disk := r.disks[node.Number()]
		if disk == nil {
			return fmt.Errorf("%w: its disk cannot", ErrNotInForce)
		}
		return do(disk)
	})
}

// losePower kills processes while they have unsynced writes, and discards those writes.
func losePower(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	hang := func(yes bool) error {
		return r.onDisks(targets, func(disk *faultfs.Disk) error {
			disk.HangSyncs(yes)
			return nil
		})
	}
	before, err := r.ids(ctx, targets)
	if err == nil {
		// No sync completes before the power loss. If a signal interrupts one, it fails and the process exits.
		err = hang(true)
	}
	if err != nil {
		return effect{}, err
	}
	err = r.poll(ctx, "something is not synced", func(context.Context) (bool, error) {
		unsynced := 0
		err := r.onDisks(targets, func(disk *faultfs.Disk) error {
			unsynced += disk.Unsynced()
			return nil
		})
		return unsynced > 0, err
	})
	if err != nil {
		return effect{}, err
	}
	killed, err := r.killed(targets, before)
	if err != nil {
		return effect{}, err
	}
	return killed, errors.Join(hang(false), r.forget(targets))
}

// forget discards the unsynced writes of stopped nodes, and confirms that there were some.
func (r *Rig) forget(targets []*cluster.Node) error {
	lost := 0
	err := r.onDisks(targets, func(disk *faultfs.Disk) error {
		n, err := disk.Forget()
		lost += n
		return err
	})
	if err == nil && lost == 0 {
		err = fmt.Errorf("%w: nothing was forgotten", ErrNotInForce)
	}
	r.logf("%d writes at %s were forgotten", lost, names(targets))
	return err
}

// How long a process may keep running on a disk that it cannot trust. Its replies in that time may be lost.
const (
	refillsAfterRot = 30 * time.Second
	// Exiting takes half a second. A process that ignores failed log syncs also exits, but after 3 to 20 seconds.
	endsAfterFailedSync = 10 * time.Second
)

// endsSoon waits until a process exits by itself.
func endsSoon(ctx context.Context, node *cluster.Node, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	select {
	case <-node.Exited():
		return node.Kill() // the process has exited; Kill only clears its state
	case <-ctx.Done():
		return fmt.Errorf("it goes on with a disk that fails: %w", ctx.Err())
	}
}

// failSyncs makes syncs fail. The disk's content is then unknown, so the processes must exit. Their unsynced writes are
// discarded.
func failSyncs(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	fail := func(yes bool) error {
		return r.onDisks(targets, func(disk *faultfs.Disk) error {
			disk.FailSyncs(yes)
			return nil
		})
	}
	if err := fail(true); err != nil {
		return effect{}, err
	}
	err := each(targets, func(node *cluster.Node) error { return endsSoon(ctx, node, endsAfterFailedSync) })
	if err != nil {
		return effect{}, err
	}
	return effect{
		holds: func(context.Context) error { return stopped(targets) },
		heal:  func(context.Context) error { return each(targets, (*cluster.Node).Launch) },
	}, errors.Join(fail(false), r.forget(targets))
}

// syncSlowly delays each sync.
func syncSlowly(each time.Duration) func(context.Context, *Rig, []*cluster.Node) (effect, error) {
	return func(_ context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
		before := map[*faultfs.Disk]int{}
		set := func(each time.Duration) error {
			return r.onDisks(targets, func(disk *faultfs.Disk) error {
				before[disk] = disk.Hurt()
				disk.SyncSlowly(each)
				return nil
			})
		}
		return effect{
			holds: func(context.Context) error {
				return r.onDisks(targets, func(disk *faultfs.Disk) error {
					if disk.Hurt() == before[disk] {
						return fmt.Errorf("%w: nothing was synced", ErrNotInForce)
					}
					return nil
				})
			},
			heal: func(context.Context) error { return set(0) },
		}, set(each)
	}
}
