//go:build linux

package faults

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// smallDisk creates a small tmpfs, which lasts until the file is closed or this process exits. It is detached, so no
// mount is left behind.
func smallDisk(folder string) (*os.File, error) {
	if err := syscall.Mount("tmpfs", folder, "tmpfs", 0, "size=320m"); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoMount, err)
	}
	root, err := os.Open(folder)
	if err := errors.Join(err, syscall.Unmount(folder, syscall.MNT_DETACH)); err != nil {
		return nil, fmt.Errorf("small disk: %w", err)
	}
	return root, nil
}

// freeBytes returns the free space of a directory's file system.
func freeBytes(folder string) (int64, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(folder, &s); err != nil {
		return 0, fmt.Errorf("room in %s: %w", folder, err)
	}
	return int64(s.Bavail) * s.Bsize, nil
}
