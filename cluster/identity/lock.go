//go:build unix

package identity

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// ErrLocked means that the directory is already locked, by this process or another.
var ErrLocked = errors.New("data directory is in use")

// Lock is an exclusive lock on a data directory. It is released when the process exits, even by a crash.
type Lock struct{ file *os.File }

// Acquire locks the directory, which must exist, without blocking. If it is already locked, the error wraps [ErrLocked]
// and names the holder's process id if known.
func Acquire(f Folder) (*Lock, error) {
	path := filepath.Join(string(f), LockName)
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, fileMode)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if err := flock(f, file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	if err := errors.Join(file.Truncate(0), writePID(file)); err != nil {
		return nil, errors.Join(fmt.Errorf("lock data directory %s: %w", f, err), file.Close())
	}
	return &Lock{file: file}, nil
}

// LockUnchanged is like Acquire, but writes nothing. A directory without a lock file is not in use, and stays unlocked.
func LockUnchanged(f Folder) (unlock func() error, err error) {
	file, err := os.Open(filepath.Join(string(f), LockName))
	if errors.Is(err, os.ErrNotExist) {
		return func() error { return nil }, nil
	}
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if err := flock(f, file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file.Close, nil
}

func flock(f Folder, file *os.File) error {
	err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return fmt.Errorf("%s%s: stop it or choose another directory: %w", f, holder(file), ErrLocked)
	}
	if err != nil {
		return fmt.Errorf("lock data directory %s: %w", f, err)
	}
	return nil
}

// Release unlocks the directory. It keeps the lock file: deleting it would let two processes lock different files of
// the same name.
func (l *Lock) Release() error {
	if err := l.file.Close(); err != nil {
		return fmt.Errorf("unlock data directory: %w", err)
	}
	return nil
}

func writePID(file *os.File) error {
	_, err := file.WriteAt([]byte(strconv.Itoa(os.Getpid())+"\n"), 0)
	return err
}

// holder describes the lock's holder as " (process 123)", or returns "" if it is unknown.
func holder(file *os.File) string {
	text, err := io.ReadAll(io.LimitReader(file, 32))
	if err != nil {
		return ""
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return ""
	}
	return fmt.Sprintf(" (process %d)", pid)
}
