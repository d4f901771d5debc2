package cluster

import (
	"context"
	"errors"
)

// recordCorruption has nowhere to write.
func (*Node) recordCorruption(error) {}

// compactStore has nothing to do: what is deleted in memory is gone.
func (*maintenance) compactStore(context.Context, uint64) error { return nil }

func (*maintenance) checkNoOldCopies() error { return nil }

// openDisk refuses: bbolt, Pebble and file locks are not to be had here.
func (*Node) openDisk() (storage, error) {
	return storage{}, errors.New("this platform cannot keep a data folder: run in memory")
}
