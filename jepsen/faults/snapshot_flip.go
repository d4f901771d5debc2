package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// reflipAfter is how long a flipped bit may go unnoticed, because its table was already sent or compacted away, before
// another one is flipped.
const reflipAfter = time.Second

// flipInSnapshot makes a follower need a snapshot, and flips a bit in the leader's store when the leader starts to send
// it. The leader must replace its store without exiting, and the follower must not install the corrupt copy.
func flipInSnapshot(ctx context.Context, r *Rig, targets []*cluster.Node) (effect, error) {
	w, err := outrun(kill)(ctx, r, targets)
	if err != nil {
		return w, err
	}
	restart := w.heal
	w.heal = func(ctx context.Context) error {
		leader, err := r.leader(ctx)
		if err != nil {
			return err
		}
		generation, err := r.onlyGeneration(ctx, leader)
		if err != nil {
			return err
		}
		if err := restart(ctx); err != nil {
			return err
		}
		if err := awaitCheckpoint(ctx, leader, targets[0]); err != nil {
			return err
		}
		return r.flipUntilReplaced(ctx, generation)
	}
	keptID := w.after
	w.after = func(ctx context.Context) error {
		// Clients retry, so a follower that repaired itself would hide the corrupt snapshot from the checkers.
		if strings.Contains(targets[0].Said(), "refilled from a peer: check") {
			return fmt.Errorf("%s installed a corrupt snapshot", targets[0].Name())
		}
		return keptID(ctx)
	}
	return w, nil
}

// awaitCheckpoint waits until the leader has a checkpoint to send, or the follower has already installed one.
func awaitCheckpoint(ctx context.Context, leader, follower *cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, healWithin)
	defer cancel()
	for {
		found, err := filepath.Glob(filepath.Join(leader.DataDir(), "store", "checkpoint-*"))
		if err != nil || len(found) > 0 || strings.Contains(follower.Said(), "Installed remote snapshot") {
			return err
		}
		if err := workload.Pause(ctx, 2*time.Millisecond); err != nil {
			return fmt.Errorf("%w: %s was sent no snapshot: %w", ErrNotInForce, follower.Name(), err)
		}
	}
}

// flipUntilReplaced flips a bit in the largest table of a generation, which a checkpoint shares as a hard link. It
// returns once the node has removed the generation.
func (r *Rig) flipUntilReplaced(ctx context.Context, generation string) error {
	var flips int64
	var flippedAt time.Time
	return r.poll(ctx, "the corrupt store is replaced", func(context.Context) (bool, error) {
		if isRemoved(generation) || time.Since(flippedAt) < reflipAfter {
			return flips > 0 && isRemoved(generation), nil
		}
		return false, corruptLargest(filepath.Join(generation, "*.sst"), func(f *os.File, size int64) error {
			at := (size/2 + flips) % size // never the same bit twice
			b := make([]byte, 1)
			if _, err := f.ReadAt(b, at); err != nil {
				return err
			}
			flips++
			flippedAt = time.Now()
			_, err := f.WriteAt([]byte{b[0] ^ 1}, at)
			return err
		})
	})
}

// onlyGeneration waits until a node's store has one generation, and returns its directory.
func (r *Rig) onlyGeneration(ctx context.Context, node *cluster.Node) (dir string, err error) {
	err = r.poll(ctx, node.Name()+" has one store generation", func(context.Context) (bool, error) {
		all, err := filepath.Glob(filepath.Join(node.DataDir(), "store", "g-*"))
		if len(all) != 1 {
			return false, err
		}
		dir = all[0]
		return true, nil
	})
	return dir, err
}

func isRemoved(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrNotExist)
}
