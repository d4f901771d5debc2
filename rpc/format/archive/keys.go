package archive

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
)

// ErrKey is wrapped by all errors about keys: a key is missing, or fails to decrypt.
var ErrKey = errors.New("archive key")

// Keys wrap the data key of an archive. A Keyring implements it, and so can a client of a key management service.
type Keys interface {
	// Wrap encrypts a key and returns the id of the wrapping key: printable ASCII of 1 to 128 bytes.
	Wrap(ctx context.Context, key []byte) (id string, wrapped []byte, err error)
	// Unwrap reverses Wrap. The error is an ErrKey if the key with that id is missing or fails to decrypt.
	Unwrap(ctx context.Context, id string, wrapped []byte) ([]byte, error)
	// CheckCurrent fails if the source of the keys is known to have changed since they were read.
	CheckCurrent() error
}

// keyBytes is the length of every key.
const keyBytes = 32

// A Keyring holds wrapping keys. The first one wraps, and all can unwrap. To rotate, put a new key first, and remove
// the old ones once no archive uses them.
type Keyring struct {
	keys []ringKey
}

type ringKey struct {
	id   string
	aead cipher.AEAD
}

// NewKey generates a key in the form that ParseKeyring reads.
func NewKey() string {
	var b [keyBytes]byte
	_, _ = rand.Read(b[:]) // never returns an error: it ends the process instead
	return base64.StdEncoding.EncodeToString(b[:])
}

// ParseKeyring reads one key per line: 32 random bytes in base64 or hex. It skips empty lines and those that begin with
// #. Errors never contain a key.
func ParseKeyring(text []byte) (*Keyring, error) {
	ring := &Keyring{}
	for i, line := range bytes.Split(text, []byte("\n")) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' {
			continue
		}
		key, ok := parseKey(string(line))
		if !ok {
			return nil, fmt.Errorf("%w: line %d is not %d bytes in base64: make one with `openssl rand -base64 %d`", ErrKey, i+1, keyBytes, keyBytes)
		}
		aead, err := newAEAD(key)
		if err != nil {
			return nil, err
		}
		// The id is derived from the key, so a key cannot be given the wrong one.
		id := sha256.Sum256(append([]byte("mg-archive/1 key id "), key...))
		ring.keys = append(ring.keys, ringKey{hex.EncodeToString(id[:8]), aead})
	}
	if len(ring.keys) == 0 {
		return nil, fmt.Errorf("%w: there is none: make one with `openssl rand -base64 %d`", ErrKey, keyBytes)
	}
	return ring, nil
}

func parseKey(text string) ([]byte, bool) {
	if key, err := hex.DecodeString(text); err == nil && len(key) == keyBytes {
		return key, true
	}
	text = strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(text, "="))
	key, err := base64.RawStdEncoding.DecodeString(text)
	return key, err == nil && len(key) == keyBytes
}

func newAEAD(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// wrapping is the associated data of a wrapped key, so that no other ciphertext under the same key can pass for one.
var wrapping = []byte(Format + " data key")

// Wrap encrypts with the first key.
func (r *Keyring) Wrap(_ context.Context, key []byte) (string, []byte, error) {
	first := r.keys[0]
	// #nosec G407 -- this AEAD generates a random nonce
	return first.id, first.aead.Seal(nil, nil, key, wrapping), nil
}

// Unwrap decrypts with the key that has the given id.
func (r *Keyring) Unwrap(_ context.Context, id string, wrapped []byte) ([]byte, error) {
	for _, k := range r.keys {
		if k.id != id {
			continue
		}
		key, err := k.aead.Open(nil, nil, wrapped, wrapping)
		if err != nil {
			return nil, fmt.Errorf("%w %s cannot decrypt wrapped_key: it was modified", ErrKey, id)
		}
		return key, nil
	}
	return nil, fmt.Errorf("%w %s is not available: add it to the keys", ErrKey, id)
}

// CheckCurrent succeeds, because a Keyring does not know its source.
func (*Keyring) CheckCurrent() error { return nil }
