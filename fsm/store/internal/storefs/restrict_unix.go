//go:build unix

package storefs

import (
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// restrict makes a new file readable only by its owner. No other user can have opened it yet: its directory is private.
func restrict(f vfs.File) error {
	fd := f.Fd()
	if fd == vfs.InvalidFd {
		return nil
	}
	return syscall.Fchmod(int(fd), uint32(FileMode.Perm()))
}
