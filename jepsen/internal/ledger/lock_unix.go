//go:build unix

package ledger

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// locked calls do while it holds an exclusive lock on a directory. Several commands can share one ledger, and none of
// them may see a compaction half done. A directory that does not exist needs no lock.
func locked(dir string, do func() error) error {
	f, err := os.Open(dir)
	if errors.Is(err, os.ErrNotExist) {
		return do()
	}
	if err != nil {
		return fmt.Errorf("lock the ledger: %w", err)
	}
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("lock the ledger: %w", err), f.Close())
	}
	return errors.Join(do(), f.Close())
}
