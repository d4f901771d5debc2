package faults

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/faultfs"
)

// onDisks does something to the disk of each node.
func (r *Rig) onDisks(nodes []*cluster.Node, do func(*faultfs.Disk) error) error {
	return each(nodes, func(node *cluster.Node) error {
		disk := r.disks[node.Number()]
		if disk == nil {
			return fmt.Errorf("%w: its disk cannot", ErrNotInForce)
		}
		return do(disk)
	})
}

// losePower ends processes at a moment when something is written and not synced, and has their disks forget that.
func losePower(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
	hang := func(yes bool) error {
		return r.onDisks(hit, func(disk *faultfs.Disk) error {
			disk.HangSyncs(yes)
			return nil
		})
	}
	before, err := r.ids(ctx, hit)
	if err == nil {
		err = hang(true) // nothing comes to an end before the power is gone; a process that a signal wakes ends by itself now
	}
	if err != nil {
		return wound{}, err
	}
	err = r.ask(ctx, "something is not synced", func(context.Context) (bool, error) {
		unsynced := 0
		err := r.onDisks(hit, func(disk *faultfs.Disk) error {
			unsynced += disk.Unsynced()
			return nil
		})
		return unsynced > 0, err
	})
	if err != nil {
		return wound{}, err
	}
	killed, err := r.killed(hit, before)
	if err != nil {
		return wound{}, err
	}
	return killed, errors.Join(hang(false), r.forget(hit))
}

// forget has the disks of processes that have ended forget what was not synced, and proves that there was something.
func (r *Rig) forget(hit []*cluster.Node) error {
	lost := 0
	err := r.onDisks(hit, func(disk *faultfs.Disk) error {
		n, err := disk.Forget()
		lost += n
		return err
	})
	if err == nil && lost == 0 {
		err = fmt.Errorf("%w: nothing was forgotten", ErrNotInForce)
	}
	r.logf("%d writes at %s were forgotten", lost, names(hit))
	return err
}

// How long a process may go on when it cannot trust its disk. What it says meanwhile may be lost.
const (
	refillsAfterRot = 30 * time.Second
	// It takes half a second. One that overlooks the failed syncs of its log ends too, but after 3 to 20 seconds.
	endsAfterFailedSync = 10 * time.Second
)

// endsSoon waits until a process has ended by itself.
func endsSoon(ctx context.Context, node *cluster.Node, within time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	select {
	case <-node.Exited():
		return node.Kill() // it has ended, and is forgotten with this
	case <-ctx.Done():
		return fmt.Errorf("it goes on with a disk that fails: %w", ctx.Err())
	}
}

// failSyncs has syncs fail. Nobody knows then what is on the disk, so the processes must end by themselves, and what they did not sync is lost.
func failSyncs(ctx context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
	fail := func(yes bool) error {
		return r.onDisks(hit, func(disk *faultfs.Disk) error {
			disk.FailSyncs(yes)
			return nil
		})
	}
	if err := fail(true); err != nil {
		return wound{}, err
	}
	err := each(hit, func(node *cluster.Node) error { return endsSoon(ctx, node, endsAfterFailedSync) })
	if err != nil {
		return wound{}, err
	}
	return wound{
		holds: func(context.Context) error { return stopped(hit) },
		heal:  func(context.Context) error { return each(hit, (*cluster.Node).Launch) },
	}, errors.Join(fail(false), r.forget(hit))
}

// syncSlowly has each sync take a while.
func syncSlowly(each time.Duration) func(context.Context, *Rig, []*cluster.Node) (wound, error) {
	return func(_ context.Context, r *Rig, hit []*cluster.Node) (wound, error) {
		before := map[*faultfs.Disk]int{}
		set := func(each time.Duration) error {
			return r.onDisks(hit, func(disk *faultfs.Disk) error {
				before[disk] = disk.Hurt()
				disk.SyncSlowly(each)
				return nil
			})
		}
		return wound{
			holds: func(context.Context) error {
				return r.onDisks(hit, func(disk *faultfs.Disk) error {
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
