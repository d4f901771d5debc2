package outbound

import (
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
)

// redacted is what a key prints as.
const redacted = "[redacted]"

// Key is the credential for a host. It prints as [redacted], also inside other values. The zero Key means no key.
type Key struct{ text *string } // a pointer, because fmt prints unexported fields without calling their methods

// NewKey parses a key and trims surrounding white space. Errors never contain the key.
func NewKey(text string) (Key, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return Key{}, nil
	}
	for _, c := range []byte(text) {
		if c <= ' ' || c > '~' {
			return Key{}, errors.New("the key contains a space or a character that is not allowed in an HTTP header")
		}
	}
	return Key{&text}, nil
}

// IsZero reports whether there is no key.
func (k Key) IsZero() bool { return k.text == nil }

// String redacts the key.
func (k Key) String() string {
	if k.IsZero() {
		return ""
	}
	return redacted
}

// Format redacts the key for every verb.
func (k Key) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, k.String()) }

// MarshalText redacts the key.
func (k Key) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// Sign returns the HMAC-SHA256 of text, which authenticates the sender without sending the key.
func (k Key) Sign(text []byte) []byte {
	mac := hmac.New(sha256.New, []byte(*k.text))
	mac.Write(text)
	return mac.Sum(nil)
}

// redact replaces the key in text that a host has returned.
func (k Key) redact(text string) string {
	if k.IsZero() {
		return text
	}
	return strings.ReplaceAll(text, *k.text, redacted)
}
