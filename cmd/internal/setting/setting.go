// Package setting reads the keys and files that both clients and servers are configured with. Its reads are bounded.
// It does not depend on the server.
package setting

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// newSecretBytes is the number of random bytes in a new secret.
const newSecretBytes = 48

// MaxSecretsBytes bounds the size of a file of secrets or keys.
const MaxSecretsBytes = 1 << 20

// NewSecret returns a random cluster secret as one line of text.
func NewSecret() (string, error) {
	var b [newSecretBytes]byte
	if _, err := rand.Read(b[:]); err != nil {
		return "", fmt.Errorf("generate a secret: %w", err)
	}
	return base64.RawURLEncoding.EncodeToString(b[:]), nil
}

// ReadAPIKeys reads a file of keys that are separated by line breaks or commas. Lines that start with # are comments.
func ReadAPIKeys(path string) ([]string, error) {
	text, err := ReadText(path, MaxSecretsBytes)
	lines := strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' })
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(strings.TrimSpace(line), "#") })
	return SplitKeys(strings.Join(lines, "\n")), err
}

// SplitKeys returns the keys between line breaks and commas.
func SplitKeys(text string) (keys []string) {
	for key := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == ',' }) {
		key = strings.TrimSpace(key)
		if key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// ReadText is ReadBounded for text, which it converts to UTF-8 without a byte order mark.
func ReadText(path string, limit int64) (string, error) {
	raw, err := ReadBounded(path, limit)
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode([]byte(raw))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}

// ReadBounded reads a file, and fails if it is larger than limit bytes.
func ReadBounded(path string, limit int64) (string, error) {
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }() // it is only read
	text, err := io.ReadAll(io.LimitReader(file, limit+1))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if int64(len(text)) > limit {
		return "", fmt.Errorf("%s: has more than %d bytes", path, limit)
	}
	return string(text), nil
}
