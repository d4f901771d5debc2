package inbound

import (
	"crypto/sha256"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

// minKeyBytes is the minimum length of a key; shorter ones can be guessed.
const minKeyBytes = 16

// Keys are the keys that a site accepts. Only their hashes are kept. The zero value accepts every caller.
type Keys struct{ sums [][sha256.Size]byte }

// ParseKeys reads one key per line and skips empty lines. Errors never contain a key.
func ParseKeys(text string) (Keys, error) {
	var k Keys
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		switch {
		case line == "":
			continue
		case len(line) < minKeyBytes:
			return Keys{}, fmt.Errorf("key in line %d has %d characters, at least %d: use the output of `openssl rand -hex 32`", i+1, len(line), minKeyBytes)
		case strings.ContainsAny(line, " \t"):
			return Keys{}, fmt.Errorf("key in line %d has a space in it", i+1)
		}
		k.sums = append(k.sums, sha256.Sum256([]byte(line)))
	}
	if len(k.sums) == 0 {
		return Keys{}, errors.New("there is no key")
	}
	return k, nil
}

// IsZero reports whether every caller is accepted.
func (k Keys) IsZero() bool { return len(k.sums) == 0 }

// accept compares with all keys, so that its duration reveals nothing.
func (k Keys) accept(r *http.Request) bool {
	scheme, given, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	sum, found := sha256.Sum256([]byte(strings.TrimSpace(given))), 0
	for _, known := range k.sums {
		found |= subtle.ConstantTimeCompare(sum[:], known[:])
	}
	return k.IsZero() || strings.EqualFold(scheme, "Bearer") && found == 1
}
