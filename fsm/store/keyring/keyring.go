// Package keyring holds the keys for encryption at rest.
//
// A configured key never encrypts anything itself. Each store file, log value and backup gets a random salt, and is
// encrypted under a subkey that HKDF-SHA256 derives from the key, a [Purpose] and that salt. The package keeps no
// counter and no other state, so a crash, a copied directory or a restore cannot make it reuse a nonce. It knows no
// file format, and no error or formatted value contains a key.
package keyring

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

const (
	// KeyBytes is the length of a key, SaltBytes that of a salt, and TagBytes that of an AES-GCM tag.
	KeyBytes  = 32
	SaltBytes = 16
	TagBytes  = 16
	// MaxKeys bounds the keys of a keyring.
	MaxKeys = 256
)

// plaintextLine, as the first line of a key file, turns encryption off. The keys below it still decrypt.
const plaintextLine = "plaintext"

// ErrMissingKey is wrapped by errors about data whose key is not in the keyring.
var ErrMissingKey = errors.New("missing encryption key")

// An ID names a key in stored data. It is a hash of the key, so a key cannot be given the wrong one.
type ID uint32

// Plaintext is the ID of data that is not encrypted.
const Plaintext ID = 0

// String returns 8 hexadecimal digits, or "plaintext".
func (id ID) String() string {
	if id == Plaintext {
		return plaintextLine
	}
	return fmt.Sprintf("%08x", uint32(id))
}

// A Purpose separates the subkeys of different formats. It is an input of the derivation: never change one.
type Purpose string

// The purposes.
const (
	StoreFile Purpose = "memory-graph/1 store file"
	LogValue  Purpose = "memory-graph/1 log value"
	Backup    Purpose = "memory-graph/1 backup"
)

// A Keyring has an active key, which encrypts, and older keys, which only decrypt. It is immutable. A nil *Keyring has
// no keys: its active ID is [Plaintext].
type Keyring struct {
	active ID
	ids    []ID // in the order of the text
	keys   map[ID][]byte
}

// Generate returns a random key as one line of a key file, without the newline.
func Generate() string { return base64.StdEncoding.EncodeToString(random(KeyBytes)) }

// Temporary returns the keyring for temporary copies of data that r decrypts: one random key that dies with the
// process, or nil if r is nil.
func (r *Keyring) Temporary() *Keyring {
	if r == nil {
		return nil
	}
	key := random(KeyBytes)
	id := idOf(key)
	return &Keyring{active: id, ids: []ID{id}, keys: map[ID][]byte{id: key}}
}

// NewSalt returns a random salt.
func NewSalt() []byte { return random(SaltBytes) }

func random(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never returns an error: it ends the process instead
	return b
}

// Parse reads a key file: one key of 32 bytes per line, in base64 or hexadecimal, the active one first. Empty lines
// and lines that start with # are ignored. If the first line is "plaintext", no key is active.
func Parse(text string) (*Keyring, error) {
	r := &Keyring{keys: map[ID][]byte{}}
	first := true
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		if !first || line != plaintextLine {
			id, err := r.add(line)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
			if first {
				r.active = id
			}
		}
		first = false
	}
	if first {
		return nil, errors.New("contains no key")
	}
	return r, nil
}

func (r *Keyring) add(line string) (ID, error) {
	key, err := hex.DecodeString(line)
	if err != nil || len(key) != KeyBytes {
		standard := strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(line, "="))
		key, err = base64.RawStdEncoding.DecodeString(standard)
	}
	if err != nil || len(key) != KeyBytes {
		return 0, fmt.Errorf("is not a key of %d bytes in base64 or hexadecimal", KeyBytes)
	}
	id := idOf(key)
	switch known, ok := r.keys[id]; {
	case ok && !bytes.Equal(known, key):
		return 0, fmt.Errorf("has the same id, %v, as a different key above it: replace the newer of the two", id)
	case ok:
		return id, nil
	case len(r.ids) == MaxKeys:
		return 0, fmt.Errorf("is more than the %d keys that are allowed", MaxKeys)
	}
	r.ids, r.keys[id] = append(r.ids, id), key
	return id, nil
}

func idOf(key []byte) ID {
	sum := sha256.Sum256(append([]byte("memory-graph/1 key id "), key...))
	return max(1, ID(binary.BigEndian.Uint32(sum[:])))
}

// Active returns the ID under which new data is written.
func (r *Keyring) Active() ID {
	if r == nil {
		return Plaintext
	}
	return r.active
}

// Encrypts reports whether new data is encrypted.
func (r *Keyring) Encrypts() bool { return r.Active() != Plaintext }

// IDs returns the ids of all keys, in the order of the key file.
func (r *Keyring) IDs() []ID {
	if r == nil {
		return nil
	}
	return slices.Clone(r.ids)
}

// WithActive returns the same keys with another active ID, which must have passed [Keyring.Require].
func (r *Keyring) WithActive(id ID) *Keyring {
	if r == nil {
		return nil
	}
	return &Keyring{active: id, ids: r.ids, keys: r.keys}
}

// Require returns an error that wraps [ErrMissingKey] unless data under id can be read.
func (r *Keyring) Require(id ID) error {
	switch {
	case id == Plaintext:
		return nil
	case r == nil || len(r.ids) == 0:
		return fmt.Errorf("%w %v: no key was given; use --encryption-key-file", ErrMissingKey, id)
	case r.keys[id] == nil:
		return fmt.Errorf("%w %v: the given keys are %v; add it to the key file", ErrMissingKey, id, r.ids)
	}
	return nil
}

// Block returns AES-256 under the subkey for a purpose and a salt.
func (r *Keyring) Block(id ID, purpose Purpose, salt []byte) (cipher.Block, error) {
	if id == Plaintext {
		return nil, errors.New("plaintext has no key")
	}
	if err := r.Require(id); err != nil {
		return nil, err
	}
	subkey, err := hkdf.Key(sha256.New, r.keys[id], salt, string(purpose), KeyBytes)
	if err != nil {
		return nil, fmt.Errorf("derive a subkey: %w", err)
	}
	return aes.NewCipher(subkey)
}

// GCM returns AES-256-GCM under the subkey for a purpose and a salt. The caller numbers its nonces.
func (r *Keyring) GCM(id ID, purpose Purpose, salt []byte) (cipher.AEAD, error) {
	block, err := r.Block(id, purpose, salt)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}

// Reveal returns the keys in the format of a key file, to hand them to a child process.
func (r *Keyring) Reveal() string {
	if r == nil {
		return ""
	}
	lines := []string{plaintextLine}
	if r.Encrypts() {
		lines[0] = hex.EncodeToString(r.keys[r.active])
	}
	for _, id := range r.ids {
		if id != r.active {
			lines = append(lines, hex.EncodeToString(r.keys[id]))
		}
	}
	return strings.Join(lines, "\n")
}

// Format prints a placeholder for every verb, so that no log line can contain a key.
func (Keyring) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, "[redacted]") }
