package cluster

import (
	"context"
	"errors"
)

// recordCorruption does nothing: there is no data directory.
func (*storeRepair) recordCorruption(error) {}

// compactStore does nothing: data deleted in memory is gone.
func (*maintenance) compactStore(context.Context, uint64) error { return nil }

func (*maintenance) checkNoOldCopies() error { return nil }

func (*maintenance) checkSpaceForSecondStore() error { return nil }

func (*storeRepair) runScrub(context.Context) {}

func (*Node) runReencryption(context.Context) {}

func (*Node) countBytesByKey(*EncryptionStatus) error { return nil }

// openDisk fails: bbolt, Pebble and file locks are not available on this platform.
func (*Node) openDisk() (storage, error) {
	return storage{}, errors.New("this platform does not support a data directory: run in memory")
}

// runReclaim has nothing to do: there is no disk.
func (*maintenance) runReclaim(context.Context) {}

// Compact does nothing: there is no disk.
func (n *Node) Compact(context.Context) (Compaction, error) {
	return Compaction{}, n.health.checkRunning()
}

// alignTables does nothing: there are no tables in memory.
func (*maintenance) alignTables() (stop func()) { return func() {} }
