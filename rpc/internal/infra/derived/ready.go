package derived

import (
	"cmp"
	"fmt"
	"maps"
)

// readyLag is how many nodes an index may lack and still count as built. A reader waits only briefly for that many.
const readyLag = 256

// buildTargets holds the position that each consumer must have reached to count as built.
type buildTargets struct {
	// epoch is that of the store. A new one means that a snapshot has replaced the rows.
	epoch     uint64
	positions map[string]uint64
}

// Ready returns an error that wraps [ErrBehind] while an index is being built or rebuilt. An index must cover the nodes
// that the store had at the first call, and all that it has covered before. Lag behind later writes does not count: under
// load, that would make all replicas unready together.
func (x *Indexer) Ready() error {
	x.targetsMu.Lock()
	defer x.targetsMu.Unlock()
	return x.checkTargets(&x.targets)
}

// peekReady is Ready without counting as its first call, for callers that may run before the node has caught up on the log.
func (x *Indexer) peekReady() error {
	x.targetsMu.Lock()
	targets := buildTargets{epoch: x.targets.epoch, positions: maps.Clone(x.targets.positions)}
	x.targetsMu.Unlock()
	return x.checkTargets(&targets)
}

// checkTargets updates the targets, and returns an error for the first index that has not reached its own.
func (x *Indexer) checkTargets(t *buildTargets) (behind error) {
	epoch := x.store.Epoch()
	sn := x.store.Snapshot()
	defer sn.Close()
	if sn.System().FeatureLevel < featureLevel {
		return nil
	}
	batch, err := sn.Derived()
	if err != nil {
		return fmt.Errorf("%w: its state is unreadable", ErrBehind) // Run logs the cause
	}
	if t.positions == nil || t.epoch != epoch {
		t.epoch = epoch
		t.positions = map[string]uint64{}
		for _, c := range x.consumers {
			t.positions[c.Name] = sn.System().Position
		}
	}
	for _, c := range x.consumers {
		if c.Optional {
			continue
		}
		var cursor uint64
		set := c.find(batch.Sets)
		if set != nil {
			cursor = uint64(set.Cursor)
		}
		target := max(t.positions[c.Name], cursor)
		t.positions[c.Name] = target
		failed := set == nil && x.Failures.Load() > 0
		if failed || cursor+readyLag < target {
			behind = cmp.Or(behind, fmt.Errorf("%w: %s covers %d%% of the data on this node", ErrBehind, c.Name, 100*cursor/(target+1)))
		}
	}
	return behind
}
