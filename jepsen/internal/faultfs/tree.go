//go:build linux

package faultfs

import (
	"context"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// node is a file or directory. It passes operations to the backing directory, and intercepts those on file contents.
type node struct {
	*fs.LoopbackNode
	disk *Disk
}

// tree returns the root of the file system.
func (d *Disk) tree() (fs.InodeEmbedder, error) {
	var stat syscall.Stat_t
	if err := syscall.Stat(d.folder, &stat); err != nil {
		return nil, fmt.Errorf("folder %s: %w", d.folder, err)
	}
	root := &fs.LoopbackRoot{Path: d.folder, Dev: uint64(stat.Dev)}
	top := &node{LoopbackNode: &fs.LoopbackNode{RootData: root}, disk: d}
	root.RootNode = top
	return top, nil
}

// WrapChild implements fs.NodeWrapChilder.
func (n *node) WrapChild(_ context.Context, child fs.InodeEmbedder) fs.InodeEmbedder {
	return &node{LoopbackNode: child.(*fs.LoopbackNode), disk: n.disk}
}

// Open implements fs.NodeOpener.
func (n *node) Open(ctx context.Context, flags uint32) (fs.FileHandle, uint32, syscall.Errno) {
	handle, with, errno := n.LoopbackNode.Open(ctx, flags)
	return n.disk.opened(handle), with, errno
}

// Create implements fs.NodeCreater.
func (n *node) Create(
	ctx context.Context, name string, flags, mode uint32, out *fuse.EntryOut,
) (*fs.Inode, fs.FileHandle, uint32, syscall.Errno) {
	inode, handle, with, errno := n.LoopbackNode.Create(ctx, name, flags, mode, out)
	return inode, n.disk.opened(handle), with, errno
}

// Unlink implements fs.NodeUnlinker.
func (n *node) Unlink(ctx context.Context, name string) syscall.Errno {
	var stat syscall.Stat_t
	if err := syscall.Lstat(filepath.Join(n.disk.folder, n.Path(n.Root()), name), &stat); err != nil {
		return fs.ToErrno(err)
	}
	if errno := n.LoopbackNode.Unlink(ctx, name); errno != fs.OK || stat.Nlink > 1 {
		return errno
	}
	return n.disk.gone(stat.Ino)
}

// Setattr implements fs.NodeSetattrer, which may truncate or extend a file.
func (n *node) Setattr(ctx context.Context, handle fs.FileHandle, in *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	set := func() syscall.Errno { return n.LoopbackNode.Setattr(ctx, handle, in, out) }
	size, sized := in.GetSize()
	if !sized {
		return set()
	}
	name := filepath.Join(n.disk.folder, n.Path(n.Root()))
	if f, ok := handle.(*file); ok {
		name = f.name()
	}
	return n.disk.changing(name, int64(size), toTheEnd, set)
}

// file is an open file.
type file struct {
	*fs.LoopbackFile
	disk *Disk
	fd   int
}

// opened wraps a file handle. It returns nil if the file could not be opened.
func (d *Disk) opened(handle fs.FileHandle) fs.FileHandle {
	below, ok := handle.(*fs.LoopbackFile)
	if !ok {
		return handle
	}
	fd, _ := below.PassthroughFd()
	return &file{LoopbackFile: below, disk: d, fd: fd}
}

// name returns a path to the backing file that works even after it has been unlinked.
func (f *file) name() string { return fmt.Sprintf("/proc/self/fd/%d", f.fd) }

// PassthroughFd implements fs.FilePassthroughFder: the kernel must not bypass this file system.
func (*file) PassthroughFd() (int, bool) { return 0, false }

// Write implements fs.FileWriter.
func (f *file) Write(ctx context.Context, data []byte, at int64) (written uint32, errno syscall.Errno) {
	errno = f.disk.changing(f.name(), at, int64(len(data)), func() (errno syscall.Errno) {
		written, errno = f.LoopbackFile.Write(ctx, data, at)
		return errno
	})
	return written, errno
}

// Fsync implements fs.FileFsyncer. The backing file need not be synced, because the power loss is only simulated.
func (f *file) Fsync(ctx context.Context, _ uint32) syscall.Errno {
	var stat syscall.Stat_t
	if err := syscall.Fstat(f.fd, &stat); err != nil {
		return fs.ToErrno(err)
	}
	return f.disk.synced(ctx, stat.Ino)
}
