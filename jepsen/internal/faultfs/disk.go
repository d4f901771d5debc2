//go:build linux

package faultfs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// Disk is a directory whose unsynced writes can be discarded.
type Disk struct {
	folder string
	server *fuse.Server
	// root is the detached mount. It is reachable only through this file descriptor, and disappears when that is
	// closed.
	root *os.File

	mu sync.Mutex
	// unsynced has the files with unsynced writes, by inode.
	unsynced   map[uint64]*unsynced
	slow       time.Duration
	fail, hang bool
	// slowChanged is closed and replaced when slow changes.
	slowChanged chan struct{}
	// syncs counts the syncs that were delayed or failed.
	syncs int
}

// unsynced is the undo log of a file since its last sync.
type unsynced struct {
	file *os.File
	// before has the data that the writes since then have replaced, oldest first.
	before []piece
}

// piece is the previous data at an offset, and the previous length of the file.
type piece struct {
	at, size int64
	bytes    []byte
}

// Open mounts a Disk over a backing directory.
func Open(folder string) (*Disk, error) {
	d := &Disk{folder: folder, unsynced: make(map[uint64]*unsynced), slowChanged: make(chan struct{})}
	at, err := os.MkdirTemp("", "memory-graph-faultfs")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNoFUSE, err)
	}
	if err := errors.Join(d.mount(at), os.Remove(at)); err != nil {
		return nil, errors.Join(fmt.Errorf("%w: %w", ErrNoFUSE, err), d.Close())
	}
	return d, nil
}

// mount mounts the disk, opens its root, and detaches the mount point. The library opens /dev/fuse without
// close-on-exec, so no process may start until that flag is set: a child that waits for a disk that it holds open
// itself can never be killed.
func (d *Disk) mount(at string) error {
	root, err := d.tree()
	if err != nil {
		return err
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	none := time.Duration(0)
	d.server, err = fs.Mount(at, root, &fs.Options{
		AttrTimeout: &none, EntryTimeout: &none, NegativeTimeout: &none,
		MountOptions: fuse.MountOptions{Name: "faultfs", FsName: "faultfs", DirectMountStrict: true},
	})
	if err != nil {
		return err
	}
	if d.root, err = os.Open(at); err != nil {
		return errors.Join(err, d.server.Unmount())
	}
	return errors.Join(syscall.Unmount(at, syscall.MNT_DETACH), keepFromChildren("/dev/fuse"))
}

// keepFromChildren sets close-on-exec on every open descriptor of a file.
func keepFromChildren(name string) error {
	const own = "/proc/self/fd"
	entries, err := os.ReadDir(own)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if to, err := os.Readlink(filepath.Join(own, entry.Name())); err != nil || to != name {
			continue
		}
		fd, err := strconv.Atoi(entry.Name())
		if err != nil {
			return err
		}
		syscall.CloseOnExec(fd)
	}
	return nil
}

// Path returns the disk's path, which is valid for any process of this user until Close.
func (d *Disk) Path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), d.root.Fd()) }

// Close unmounts the disk, which must no longer be in use. The written data stays in the backing directory.
func (d *Disk) Close() error {
	err := d.sync(func(*unsynced) error { return nil })
	if d.root == nil {
		return err
	}
	err = errors.Join(err, d.root.Close())
	d.server.Wait()
	return err
}

// Unsynced counts the writes that a power loss would undo.
func (d *Disk) Unsynced() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for _, u := range d.unsynced {
		n += len(u.before)
	}
	return n
}

// Forget undoes all unsynced writes, and counts them. The processes that wrote them must have exited.
func (d *Disk) Forget() (writes int, err error) {
	err = d.sync(func(u *unsynced) error {
		writes += len(u.before)
		for _, p := range slices.Backward(u.before) {
			if _, err := u.file.WriteAt(p.bytes, p.at); err != nil {
				return fmt.Errorf("forget: %w", err)
			}
			if err := u.file.Truncate(p.size); err != nil {
				return fmt.Errorf("forget: %w", err)
			}
		}
		return nil
	})
	return writes, err
}

// sync calls do for every file with unsynced writes, and then marks the file as synced.
func (d *Disk) sync(do func(*unsynced) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	var errs []error
	for inode, u := range d.unsynced {
		errs = append(errs, do(u), u.file.Close())
		delete(d.unsynced, inode)
	}
	return errors.Join(errs...)
}

// SyncSlowly delays each sync by the given time, those in progress too; 0 removes the delay.
func (d *Disk) SyncSlowly(each time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slow = each
	close(d.slowChanged)
	d.slowChanged = make(chan struct{})
}

// HangSyncs makes each sync block until its process is killed, or gets another signal.
func (d *Disk) HangSyncs(hang bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hang = hang
}

// FailSyncs sets whether each sync fails with EIO. The writes of a failed sync can still be lost.
func (d *Disk) FailSyncs(fail bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.fail = fail
}

// Hurt counts the syncs that were delayed or failed.
func (d *Disk) Hurt() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.syncs
}

// synced handles the sync of a file: it blocks, fails, or makes all writes durable. As on a real disk, signals do not
// interrupt a slow sync.
func (d *Disk) synced(ctx context.Context, inode uint64) syscall.Errno {
	d.mu.Lock()
	slow, fail, hang := d.slow, d.fail, d.hang
	if slow > 0 || fail {
		d.syncs++
	}
	d.mu.Unlock()
	if fail {
		return syscall.EIO
	}
	if hang {
		<-ctx.Done()
		return syscall.EINTR
	}
	d.delay()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dropUndoLocked(inode)
}

// delay waits for as long as a sync takes.
func (d *Disk) delay() {
	for began := time.Now(); ; {
		d.mu.Lock()
		slow, changed := d.slow, d.slowChanged
		d.mu.Unlock()
		select {
		case <-time.After(slow - time.Since(began)):
			return
		case <-changed:
		}
	}
}

// dropUndoLocked discards the undo log of a file.
func (d *Disk) dropUndoLocked(inode uint64) syscall.Errno {
	u := d.unsynced[inode]
	if u == nil {
		return fs.OK
	}
	delete(d.unsynced, inode)
	return fs.ToErrno(u.file.Close())
}

// gone handles a file whose last link was removed: it has nothing left to lose, and its space is freed.
func (d *Disk) gone(inode uint64) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.dropUndoLocked(inode)
}

// toTheEnd is a length that means the rest of the file.
const toTheEnd = -1

// changing saves the byte range that a change will replace, and then makes the change. No sync or Forget runs
// meanwhile.
func (d *Disk) changing(file string, at, length int64, change func() syscall.Errno) syscall.Errno {
	d.mu.Lock()
	defer d.mu.Unlock()
	var stat syscall.Stat_t
	if err := syscall.Stat(file, &stat); err != nil {
		return fs.ToErrno(err)
	}
	u := d.unsynced[stat.Ino]
	if u == nil {
		f, err := os.OpenFile(file, os.O_RDWR, 0)
		if err != nil {
			return fs.ToErrno(err)
		}
		u = &unsynced{file: f}
		d.unsynced[stat.Ino] = u
	}
	if behind := max(0, stat.Size-at); length == toTheEnd || length > behind {
		length = behind
	}
	old := make([]byte, length)
	n, err := u.file.ReadAt(old, at)
	if err != nil && !errors.Is(err, io.EOF) {
		return fs.ToErrno(err)
	}
	u.before = append(u.before, piece{at: at, size: stat.Size, bytes: old[:n]})
	return change()
}
