//go:build !wasip1

package storefs

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// Every file begins with a header: magic, version u32, key id u32, nonce. Key id 0 is plaintext; for others see encryptedFS.
const (
	Magic       = "MGSTORE\x00"
	Version     = 1
	NonceBytes  = keyring.SaltBytes
	HeaderBytes = int64(len(Magic) + 4 + 4 + NonceBytes)
)

// The permissions of a store's directories and files.
const (
	DirMode  = os.FileMode(0o700)
	FileMode = os.FileMode(0o600)
)

// headerFS prepends the header to every file that Pebble creates, and hides it on reads. Directories and lock files
// have none. Files are readable only by their owner.
type headerFS struct{ vfs.FS }

func (f headerFS) Unwrap() vfs.FS { return f.FS }

func (f headerFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.create(name, c, nil)
}

// create creates a file under the active key.
func (f headerFS) create(name string, c vfs.DiskWriteCategory, keys *keyring.Keyring) (vfs.File, error) {
	base, err := f.FS.Create(name, c)
	if err != nil {
		return nil, err
	}
	return f.begin(name, &headerFile{File: base}, keys)
}

// begin writes the header of a new file.
func (f headerFS) begin(name string, empty *headerFile, keys *keyring.Keyring) (vfs.File, error) {
	base, h := empty.File, newHeader(keys.Active())
	file, err := withCipher(empty, h, keys)
	if err == nil {
		err = restrict(base)
	}
	if err == nil && empty.positional {
		_, err = base.WriteAt(h, 0)
	} else if err == nil {
		_, err = base.Write(h)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("header of %s: %w", name, err), base.Close())
	}
	return file, nil
}

func newHeader(key keyring.ID) []byte {
	h := append(make([]byte, 0, HeaderBytes), Magic...)
	h = binary.BigEndian.AppendUint32(h, Version)
	h = binary.BigEndian.AppendUint32(h, uint32(key))
	return append(h, keyring.NewSalt()...)
}

// KeyOf returns the key that a header names. A file that ends within its header has none.
func KeyOf(h []byte) keyring.ID {
	if int64(len(h)) < HeaderBytes {
		return keyring.Plaintext
	}
	return keyring.ID(binary.BigEndian.Uint32(h[len(Magic)+4:]))
}

func allZero(b []byte) bool { return len(bytes.Trim(b, "\x00")) == 0 }

// CheckHeader returns an error unless h is a complete header of the current version.
func CheckHeader(h []byte) error {
	n := len(Magic)
	if int64(len(h)) < HeaderBytes || !bytes.Equal(h[:n], []byte(Magic)) {
		return fmt.Errorf("not a store file: %w", ErrDamaged)
	}
	if v := binary.BigEndian.Uint32(h[n:]); v > Version {
		return fmt.Errorf("version %d, this release supports up to %d: %w", v, Version, ErrVersion)
	} else if v != Version {
		return fmt.Errorf("version %d: %w", v, ErrDamaged)
	}
	return nil
}

func (f headerFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return f.open(name, nil, o...)
}

// open opens a file that is in plaintext or under one of the keys.
func (f headerFS) open(name string, keys *keyring.Keyring, o ...vfs.OpenOption) (vfs.File, error) {
	base, err := f.FS.Open(name, o...)
	if err != nil {
		return nil, err
	}
	h := make([]byte, HeaderBytes)
	n, err := io.ReadFull(base, h)
	if err == nil || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = f.check(base, h[:n])
	}
	var file vfs.File
	if err == nil {
		file, err = withCipher(&headerFile{File: base}, h[:n], keys)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("file %s: %w", name, err), base.Close())
	}
	return file, nil
}

// check refuses a file with an invalid header. If a crash kept the header from reaching the disk, the file is treated
// as empty: nothing in it was ever synced, and Pebble tolerates such files.
func (f headerFS) check(base vfs.File, h []byte) error {
	info, err := base.Stat()
	if err != nil {
		return err
	}
	short := int64(len(h)) < HeaderBytes && strings.HasPrefix(Magic, string(h[:min(len(h), len(Magic))]))
	if info.Size() <= HeaderBytes && (short || allZero(h)) {
		return nil
	}
	return CheckHeader(h)
}

func (f headerFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, o ...vfs.OpenOption) (vfs.File, error) {
	base, err := f.FS.OpenReadWrite(name, c, o...)
	if err != nil {
		return nil, err
	}
	h := make([]byte, HeaderBytes)
	n, err := base.ReadAt(h, 0)
	if n == 0 && errors.Is(err, io.EOF) {
		return f.begin(name, &headerFile{File: base, positional: true}, nil)
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = f.check(base, h[:n])
	}
	if err == nil && KeyOf(h[:n]) != keyring.Plaintext {
		err = errOverwrite
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("file %s: %w", name, err), base.Close())
	}
	return &headerFile{File: base, positional: true}, nil
}

// ReuseForWrite creates a new file instead of reusing the old one, whose nonce must not be used again.
func (f headerFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.FS.Remove(old); err != nil {
		return nil, err
	}
	return f.Create(name, c)
}

func (f headerFS) MkdirAll(dir string, _ os.FileMode) error {
	return f.FS.MkdirAll(dir, DirMode)
}

func (f headerFS) Stat(name string) (vfs.FileInfo, error) {
	info, err := f.FS.Stat(name)
	if err != nil || info.IsDir() {
		return info, err
	}
	return contentInfo{info}, nil
}

// contentInfo is the size without the header.
type contentInfo struct{ vfs.FileInfo }

func (i contentInfo) Size() int64 { return max(0, i.FileInfo.Size()-HeaderBytes) }

// headerFile shifts offsets by the header size. A file opened for both reading and writing tracks its own offsets for
// sequential I/O.
type headerFile struct {
	vfs.File
	positional      bool
	readAt, writeAt int64
}

func (f *headerFile) Read(p []byte) (int, error) {
	if !f.positional {
		return f.File.Read(p)
	}
	n, err := f.ReadAt(p, f.readAt)
	f.readAt += int64(n)
	if n > 0 && errors.Is(err, io.EOF) {
		err = nil
	}
	return n, err
}

func (f *headerFile) Write(p []byte) (int, error) {
	if !f.positional {
		return f.File.Write(p)
	}
	n, err := f.WriteAt(p, f.writeAt)
	f.writeAt += int64(n)
	return n, err
}

func (f *headerFile) ReadAt(p []byte, off int64) (int, error) {
	return f.File.ReadAt(p, off+HeaderBytes)
}

func (f *headerFile) WriteAt(p []byte, off int64) (int, error) {
	return f.File.WriteAt(p, off+HeaderBytes)
}

func (f *headerFile) Preallocate(off, n int64) error {
	return f.File.Preallocate(off+HeaderBytes, n)
}

func (f *headerFile) Prefetch(off, n int64) error {
	return f.File.Prefetch(off+HeaderBytes, n)
}

func (f *headerFile) SyncTo(n int64) (bool, error) { return f.File.SyncTo(n + HeaderBytes) }

func (f *headerFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	if err != nil {
		return nil, err
	}
	return contentInfo{info}, nil
}
