//go:build !wasip1

package storefs

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

const (
	// writeBufferBytes is the most that one Write encrypts at a time.
	writeBufferBytes = 1 << 20
	// scanBytes is the size of the reads of ZeroFilledFrom.
	scanBytes = 32 << 10
)

// New returns the file system that Pebble sees: base with file headers, and with encryption if there are keys.
func New(base vfs.FS, keys *keyring.Keyring) vfs.FS {
	if keys == nil {
		return headerFS{base}
	}
	return encryptedFS{headerFS{base}, keys}
}

// encryptedFS encrypts new files under the active key, and reads files under any key of the keyring, or in plaintext.
//
// The cipher is AES-256-CTR under a subkey of the nonce in the file's header, so offsets and sizes do not change. That
// is safe because no offset is written twice: files are only appended to, and never reopened for writing. It does not
// authenticate; Pebble's checksums are inside the ciphertext.
type encryptedFS struct {
	headerFS
	keys *keyring.Keyring
}

// errOverwrite refuses a write that could reuse a part of a file's keystream. Pebble makes none.
var errOverwrite = errors.New("the files of an encrypted store are append-only")

func (f encryptedFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return f.create(name, c, f.keys)
}

func (f encryptedFS) Open(name string, o ...vfs.OpenOption) (vfs.File, error) {
	return f.open(name, f.keys, o...)
}

func (encryptedFS) OpenReadWrite(name string, _ vfs.DiskWriteCategory, _ ...vfs.OpenOption) (vfs.File, error) {
	return nil, fmt.Errorf("file %s: %w", name, errOverwrite)
}

func (f encryptedFS) ReuseForWrite(old, name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if err := f.Remove(old); err != nil {
		return nil, err
	}
	return f.Create(name, c)
}

// withCipher returns file as it is if its header names no key, and otherwise encrypts and decrypts it.
func withCipher(file vfs.File, header []byte, keys *keyring.Keyring) (vfs.File, error) {
	id := KeyOf(header)
	if id == keyring.Plaintext {
		return file, nil
	}
	block, err := keys.Block(id, keyring.StoreFile, header[HeaderBytes-NonceBytes:])
	if err != nil {
		return nil, fmt.Errorf("encrypted with unknown key %x: %w: %w", uint32(id), err, ErrVersion)
	}
	return &encryptedFile{File: file, block: block}, nil
}

// encryptedFile is a file that is either read or appended to.
type encryptedFile struct {
	vfs.File
	block cipher.Block
	// offset is that of the next Read or Write.
	offset int64
	buffer []byte
}

// xor applies the keystream from an offset of the file's content.
func (f *encryptedFile) xor(dst, src []byte, offset int64) {
	var counter [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[8:], uint64(offset/aes.BlockSize))
	// #nosec G407 -- each file has its own subkey, and the counter is the offset
	stream := cipher.NewCTR(f.block, counter[:])
	skipped := counter[:offset%aes.BlockSize]
	stream.XORKeyStream(skipped, skipped)
	stream.XORKeyStream(dst, src)
}

func (f *encryptedFile) Read(p []byte) (int, error) {
	n, err := f.File.Read(p)
	f.xor(p[:n], p[:n], f.offset)
	f.offset += int64(n)
	return n, err
}

func (f *encryptedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(p, offset)
	f.xor(p[:n], p[:n], offset)
	return n, err
}

// Write leaves p unchanged.
func (f *encryptedFile) Write(p []byte) (written int, err error) {
	for written < len(p) && err == nil {
		part := p[written:min(len(p), written+writeBufferBytes)]
		if len(f.buffer) < len(part) {
			f.buffer = make([]byte, len(part))
		}
		f.xor(f.buffer, part, f.offset)
		var n int
		n, err = f.File.Write(f.buffer[:len(part)])
		written, f.offset = written+n, f.offset+int64(n)
	}
	return written, err
}

func (*encryptedFile) WriteAt([]byte, int64) (int, error) { return 0, errOverwrite }

// ZeroFilledFrom reports whether file is encrypted and holds only zero bytes on disk from an offset on. A power loss
// can leave such a tail, which decrypts to noise.
func ZeroFilledFrom(file vfs.File, offset int64) bool {
	f, ok := file.(*encryptedFile)
	if !ok {
		return false
	}
	for part := make([]byte, scanBytes); ; offset += int64(len(part)) {
		n, err := f.File.ReadAt(part, offset)
		if !allZero(part[:n]) || err != nil {
			return allZero(part[:n]) && errors.Is(err, io.EOF)
		}
	}
}
