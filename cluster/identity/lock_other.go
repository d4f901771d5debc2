//go:build !unix

package identity

import "errors"

// ErrLocked means that the directory is already locked, by this process or another.
var ErrLocked = errors.New("data directory is in use")

// Lock is an exclusive lock on a data directory.
type Lock struct{}

// Acquire always fails: this platform has no file locks, and two processes would corrupt a shared directory.
func Acquire(Folder) (*Lock, error) {
	return nil, errors.New("this platform has no file locks: run in memory")
}

// LockUnchanged always fails, like Acquire.
func LockUnchanged(f Folder) (unlock func() error, err error) {
	_, err = Acquire(f)
	return nil, err
}

// Release does nothing on this platform.
func (*Lock) Release() error { return nil }
