//go:build !wasip1

package storefs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Hooks receive the write faults of a file system. They are the fields of store.Options with the same names, and may be nil.
type Hooks struct {
	OnError func(error)
	OnFull  func(path string) bool
	Pause   func()
}

// faultFS reports failed writes and syncs (docs/internals/decisions.md, D11). A write that finds the disk full is retried if
// Hooks.OnFull has freed space. A read that keeps failing returns ErrDamaged, which its caller may report.
type faultFS struct {
	vfs.FS
	hooks  Hooks
	failed *atomic.Bool
}

// WithFaultHooks returns base, with retries and reports of its faults.
func WithFaultHooks(base vfs.FS, hooks Hooks) vfs.FS { return faultFS{base, hooks, new(atomic.Bool)} }

func (f faultFS) Unwrap() vfs.FS { return f.FS }

// isFull reports whether err means a full disk or an exceeded quota.
func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// try runs an operation, and retries it on a full disk as long as Hooks.OnFull frees space. It reports the final
// error, except ErrExist and ErrNotExist.
func (f faultFS) try(path string, what func() error) error {
	err := what()
	for isFull(err) && f.hooks.OnFull != nil && f.hooks.OnFull(path) {
		err = what()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) {
		f.report(path, err)
	}
	return err
}

// report reports a failed write. From the second failure on it calls Hooks.Pause first, because Pebble retries a failed
// flush immediately and forever.
func (f faultFS) report(path string, err error) {
	if f.failed.Swap(true) && f.hooks.Pause != nil {
		f.hooks.Pause()
	}
	if f.hooks.OnError != nil {
		f.hooks.OnError(fmt.Errorf("write of file %s: %w", path, err))
	}
}

// ReadAttempts is how often a read must fail in a row before the file counts as corrupt.
const ReadAttempts = 4

// isUnreadable reports whether the device or the file system could not deliver a file's data. ext4 and XFS return
// EBADMSG for a wrong checksum of their own.
func isUnreadable(err error) bool {
	return errors.Is(err, syscall.EIO) || errors.Is(err, syscall.EBADMSG)
}

// retryRead runs a read, and repeats it while the file is unreadable.
func retryRead(path string, read func() error) (err error) {
	for range ReadAttempts {
		err = read()
		if !isUnreadable(err) {
			return err
		}
	}
	return fmt.Errorf("read of file %s: %w: %w", path, err, ErrDamaged)
}

func (f faultFS) Create(name string, c vfs.DiskWriteCategory) (file vfs.File, err error) {
	err = f.try(name, func() (err error) {
		file, err = f.FS.Create(name, c)
		return err
	})
	return f.file(name, file, err)
}

func (f faultFS) Open(name string, o ...vfs.OpenOption) (file vfs.File, err error) {
	err = retryRead(name, func() (err error) {
		file, err = f.FS.Open(name, o...)
		return err
	})
	return f.file(name, file, err)
}

func (f faultFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (file vfs.File, err error) {
	err = f.try(name, func() (err error) {
		file, err = f.FS.OpenReadWrite(name, c, o...)
		return err
	})
	return f.file(name, file, err)
}

func (f faultFS) OpenDir(name string) (vfs.File, error) {
	file, err := f.FS.OpenDir(name)
	return f.file(name, file, err)
}

func (f faultFS) file(name string, file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultFile{File: file, fs: f, name: name}, nil
}

func (f faultFS) Rename(from, to string) error {
	return f.try(to, func() error { return f.FS.Rename(from, to) })
}

func (f faultFS) Link(from, to string) error {
	return f.try(to, func() error { return f.FS.Link(from, to) })
}

func (f faultFS) MkdirAll(dir string, perm os.FileMode) error {
	return f.try(dir, func() error { return f.FS.MkdirAll(dir, perm) })
}

// faultFile is a file of a faultFS.
type faultFile struct {
	vfs.File
	fs   faultFS
	name string
}

func (f *faultFile) Read(p []byte) (n int, err error) {
	err = retryRead(f.name, func() error {
		m, err := f.File.Read(p[n:])
		n += m
		return err
	})
	return n, err
}

func (f *faultFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = retryRead(f.name, func() (err error) {
		n, err = f.File.ReadAt(p, off)
		return err
	})
	// Pebble reads only blocks that it wrote, and would return a bare io.EOF.
	isShort := n < len(p) && errors.Is(err, io.EOF)
	if isShort && off >= HeaderBytes && strings.HasSuffix(f.name, ".sst") {
		return n, fmt.Errorf("file %s is truncated: %w", f.name, ErrDamaged)
	}
	return n, err
}

func (f *faultFile) Write(p []byte) (n int, err error) {
	err = f.fs.try(f.name, func() error {
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	return n, err
}

func (f *faultFile) WriteAt(p []byte, off int64) (n int, err error) {
	err = f.fs.try(f.name, func() error {
		m, err := f.File.WriteAt(p[n:], off+int64(n))
		n += m
		return err
	})
	return n, err
}

// A failed sync is never retried: the kernel may have discarded the dirty pages.

func (f *faultFile) Sync() error { return f.synced(f.File.Sync()) }

func (f *faultFile) SyncData() error { return f.synced(f.File.SyncData()) }

func (f *faultFile) SyncTo(n int64) (bool, error) {
	full, err := f.File.SyncTo(n)
	return full, f.synced(err)
}

func (f *faultFile) synced(err error) error {
	if err != nil {
		f.fs.report(f.name, fmt.Errorf("sync: %w", err))
	}
	return err
}
