package cluster

import (
	"context"
	"errors"
)

// noteDamage has nowhere to write.
func (*Node) noteDamage(error) {}

// compactStore has nothing to do: what is deleted in memory is gone.
func (*Node) compactStore(context.Context, uint64) error { return nil }

func (*Node) copies() error { return nil }

// openDisk refuses: bbolt, Pebble and file locks are not to be had here.
func (*Node) openDisk() (files, error) {
	return files{}, errors.New("this platform cannot keep a data folder: run in memory")
}
