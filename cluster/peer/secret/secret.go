package secret

import (
	"bytes"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
)

// Bounds of a secret and of a list of them.
const (
	// MinBytes and MaxBytes bound the length of a secret.
	MinBytes = 32
	MaxBytes = 4096
	// MaxSecrets limits the secrets accepted at once: the signing secret and those being rotated in or out.
	MaxSecrets = 8
	// KeyBytes is how long a derived key is.
	KeyBytes = 32
)

// Purpose is a key derivation label. Each use has its own. Labels are never reused, so a new version of a use needs a
// new label.
type Purpose string

// The purposes.
const (
	// PeerAuthority is the seed of the Ed25519 key that signs the certificates of nodes.
	PeerAuthority Purpose = "peer certificate authority v1"
	// Gossip is the AES-256 key of gossip.
	Gossip Purpose = "gossip encryption v1"
)

const salt = "memory-graph cluster secret"

// ErrSecret is wrapped by errors for invalid secrets.
var ErrSecret = errors.New("invalid cluster secret")

// Secret is a cluster secret. The zero value is not valid.
type Secret struct{ bytes []byte }

// New returns a Secret with an exact copy of text, which must be MinBytes to MaxBytes long.
func New(text []byte) (Secret, error) {
	switch n := len(text); {
	case n < MinBytes:
		return Secret{}, fmt.Errorf("%w: it has %d bytes, at least %d: use the output of `openssl rand -hex 32`", ErrSecret, n, MinBytes)
	case n > MaxBytes:
		return Secret{}, fmt.Errorf("%w: it has %d bytes, at most %d", ErrSecret, n, MaxBytes)
	}
	return Secret{bytes.Clone(text)}, nil
}

// Parse reads the operator's list of secrets, one per line, ignoring surrounding spaces and empty lines. The first
// secret signs, and all are accepted. Errors give the position of an invalid secret, never its content.
func Parse(text []byte) ([]Secret, error) {
	var all []Secret
	for i, line := range bytes.Split(text, []byte("\n")) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 {
			continue
		}
		s, err := New(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		all = append(all, s)
	}
	return all, Check(all)
}

// Check returns an error unless the list has 1 to MaxSecrets secrets, none of them empty or duplicated.
func Check(all []Secret) error {
	if len(all) == 0 {
		return fmt.Errorf("%w: none given", ErrSecret)
	}
	if len(all) > MaxSecrets {
		return fmt.Errorf("%w: there are %d, at most %d", ErrSecret, len(all), MaxSecrets)
	}
	for i, s := range all {
		if len(s.bytes) < MinBytes {
			return fmt.Errorf("%w: number %d is empty", ErrSecret, i+1)
		}
		for j := range i {
			if s.Equal(all[j]) {
				return fmt.Errorf("%w: number %d is a duplicate of number %d", ErrSecret, i+1, j+1)
			}
		}
	}
	return nil
}

// Key derives the key of a purpose, KeyBytes long (HKDF with SHA-256, RFC 5869).
func (s Secret) Key(p Purpose) []byte {
	key, err := hkdf.Key(sha256.New, s.bytes, []byte(salt), string(p), KeyBytes)
	if err != nil {
		panic(fmt.Sprintf("derive %s: %v", p, err)) // KeyBytes is within what HKDF can give
	}
	return key
}

// Equal compares two secrets in constant time.
func (s Secret) Equal(other Secret) bool {
	return subtle.ConstantTimeCompare(s.bytes, other.bytes) == 1
}

// Format prints [redacted] for every verb.
func (s Secret) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, redacted) }

// MarshalText keeps the secret out of JSON and configuration dumps.
func (s Secret) MarshalText() ([]byte, error) { return []byte(redacted), nil }

const redacted = "[redacted]"
