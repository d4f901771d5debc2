package backup

import (
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Version 2 is version 1 with encryption. The header names a key and a random salt, which give the file its subkey.
// Every block after the header has an AES-256-GCM tag of 16 bytes between its content and its CRC; the block's lengths
// do not count it. The nonce is the block's number. The associated data is the SHA-256 of all earlier bytes of the
// file and the block's head, so a tag also authenticates the header and the order of the blocks.
//
// Records and entries are encrypted after compression. The trailer is only authenticated: like the header it stays
// readable, so that files can be listed, chosen and checked for corruption without the key.

// blockCipher encrypts and authenticates the blocks of one file.
type blockCipher struct{ gcm cipher.AEAD }

func blockNonce(number uint64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 4, 12), number)
}

// seal appends the stored form of a block's content to out. prefix is the SHA-256 of the earlier bytes, then the head.
func (c blockCipher) seal(out []byte, typ byte, number uint64, prefix, content []byte) []byte {
	if typ == blockTrailer {
		return c.gcm.Seal(append(out, content...), blockNonce(number), nil, slices.Concat(prefix, content))
	}
	return c.gcm.Seal(out, blockNonce(number), content, prefix)
}

// open is the inverse of seal. It decrypts stored in place, leaving the tag at its end.
func (c blockCipher) open(typ byte, number uint64, prefix, stored []byte) (err error) {
	if end := len(stored) - keyring.TagBytes; typ == blockTrailer {
		_, err = c.gcm.Open(nil, blockNonce(number), stored[end:], slices.Concat(prefix, stored[:end]))
	} else {
		_, err = c.gcm.Open(stored[:0], blockNonce(number), stored, prefix)
	}
	return err
}

// encryptedHeader returns a copy of h that names the active key and a new salt, with their cipher. Without an active
// key the copy names none, and the cipher is nil.
func encryptedHeader(h *pb.BackupHeader, keys *keyring.Keyring) (*pb.BackupHeader, *blockCipher, error) {
	h = proto.CloneOf(h)
	h.EncryptionKeyId, h.EncryptionSalt = "", nil
	if !keys.Encrypts() {
		return h, nil, nil
	}
	h.EncryptionKeyId, h.EncryptionSalt = keys.Active().String(), keyring.NewSalt()
	gcm, err := keys.GCM(keys.Active(), keyring.Backup, h.EncryptionSalt)
	return h, &blockCipher{gcm}, err
}

// keyOf returns the key that a header names, or keyring.Plaintext if it names none or no valid one.
func keyOf(h *pb.BackupHeader) keyring.ID {
	id, err := strconv.ParseUint(h.GetEncryptionKeyId(), 16, 32)
	if err != nil || len(h.GetEncryptionSalt()) != keyring.SaltBytes {
		return keyring.Plaintext
	}
	return keyring.ID(id)
}

// RequireKey returns an error that wraps keyring.ErrMissingKey if the file is encrypted with a key that is not in keys.
func (f File) RequireKey(keys *keyring.Keyring) error {
	if err := keys.Require(keyOf(f.Header)); err != nil {
		return fmt.Errorf("the backup is encrypted: %w", err)
	}
	return nil
}

// Decrypt lets the reader decrypt and authenticate an encrypted file, and does nothing for one in plaintext. Call it
// right after NewReader. Without it, an encrypted file can only be skimmed.
func (b *Reader) Decrypt(keys *keyring.Keyring) error {
	if err := (File{Header: b.header}).RequireKey(keys); err != nil || !b.encrypted {
		return err
	}
	gcm, err := keys.GCM(keyOf(b.header), keyring.Backup, b.header.EncryptionSalt)
	if err == nil {
		b.cipher = &blockCipher{gcm}
	}
	return err
}

// requireCipher fails if the file is encrypted and Decrypt was not called.
func (b *Reader) requireCipher() error {
	if b.cipher != nil {
		return nil
	}
	return File{Header: b.header}.RequireKey(nil)
}

// Copy writes the file that b reads to w, under the active key of keys, or in plaintext if there is none. It checks the
// blocks as [Reader.Skim] does, and neither decompresses nor decodes them.
func Copy(w io.Writer, b *Reader, keys *keyring.Keyring) (File, error) {
	if b.next > 1 {
		return File{}, errors.New("the file has already been read")
	}
	if err := b.requireCipher(); err != nil {
		return File{}, err
	}
	out, err := NewEncryptingWriter(w, b.header, keys)
	if err != nil {
		return File{}, err
	}
	trailer, err := b.skim(func(h head) error { return out.storedBlock(h, b.stored) })
	if err != nil {
		return File{}, err
	}
	out.count.Reset()
	proto.Merge(&out.count, trailer)
	trailer, err = out.Close()
	return File{Header: out.header, Trailer: trailer}, err
}
