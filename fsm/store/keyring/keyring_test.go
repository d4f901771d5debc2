package keyring_test

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

func parse(t *testing.T, lines ...string) *keyring.Keyring {
	t.Helper()
	keys, err := keyring.Parse(strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestEverySpellingOfAKeyHasOneID(t *testing.T) {
	key := bytes.Repeat([]byte{0xfb}, keyring.KeyBytes)
	want := parse(t, hex.EncodeToString(key)).IDs()
	for _, text := range []string{
		strings.ToUpper(hex.EncodeToString(key)),
		base64.StdEncoding.EncodeToString(key),
		base64.RawURLEncoding.EncodeToString(key),
		"# comment\r\n\r\n  " + hex.EncodeToString(key) + " \r\n" + base64.StdEncoding.EncodeToString(key),
	} {
		if got := parse(t, text); !slices.Equal(got.IDs(), want) || got.Active() != want[0] {
			t.Errorf("%q: keys %v, want %v", text, got.IDs(), want)
		}
	}
}

func TestBadKeyFilesAreRefusedWithoutShowingAKey(t *testing.T) {
	key := keyring.Generate()
	var many []string
	for range keyring.MaxKeys + 1 {
		many = append(many, keyring.Generate())
	}
	for text, want := range map[string]string{
		"":                       "no key",
		"# only a comment\n":     "no key",
		key[:40]:                 "line 1",
		key + "\n" + key + key:   "line 2",
		key + "\nplaintext":      "line 2",
		strings.Repeat("ab", 16): "line 1",
		strings.Join(many, "\n"): "256 keys",
	} {
		if _, err := keyring.Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), key[:20]) {
			t.Errorf("%.50q: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestTheFirstLineIsActiveAndAllKeysDecrypt(t *testing.T) {
	a, b := keyring.Generate(), keyring.Generate()
	idA, idB := parse(t, a).Active(), parse(t, b).Active()
	for active, keys := range map[keyring.ID]*keyring.Keyring{idB: parse(t, b, a), keyring.Plaintext: parse(t, "plaintext", b, a)} {
		for _, keys := range []*keyring.Keyring{keys, parse(t, keys.Reveal())} {
			if err := errors.Join(keys.Require(idA), keys.Require(idB)); err != nil || keys.Active() != active {
				t.Errorf("active key is %v, want %v: %v", keys.Active(), active, err)
			}
		}
	}
	for _, keys := range []*keyring.Keyring{nil, parse(t, b), parse(t, a).Temporary()} {
		if err := keys.Require(idA); !errors.Is(err, keyring.ErrMissingKey) || !strings.Contains(err.Error(), idA.String()) {
			t.Errorf("keys %v: got %v, want a missing key %v", keys.IDs(), err, idA)
		}
	}
}

func TestAKeyringPrintsNoKey(t *testing.T) {
	keys := parse(t, keyring.Generate())
	if got := fmt.Sprintf("%v %+v %#v %x", keys, *keys, keys, keys); got != strings.TrimSpace(strings.Repeat("[redacted] ", 4)) {
		t.Errorf("got %q", got)
	}
}

// The expected values were computed with Python's hashlib and OpenSSL from the description in docs/reference/rules/security.md.
func TestIDsAndSubkeysNeverChange(t *testing.T) {
	keys := parse(t, strings.Repeat("01", keyring.KeyBytes))
	if got := keys.Active().String(); got != "8444102c" {
		t.Errorf("key id is %s", got)
	}
	for purpose, want := range map[keyring.Purpose]string{
		keyring.StoreFile: "0ef715b5b655599a994f24a83fc10343",
		keyring.LogValue:  "0fb9dc401ae71425d7f8ef703b68ccb4",
		keyring.Backup:    "35e231f98f0685e6d8eea06400d7af88",
	} {
		block, err := keys.Block(keys.Active(), purpose, bytes.Repeat([]byte{2}, keyring.SaltBytes))
		if err != nil {
			t.Fatal(err)
		}
		got := make([]byte, block.BlockSize())
		if block.Encrypt(got, got); hex.EncodeToString(got) != want {
			t.Errorf("%s: a zero block encrypts to %x, want %s", purpose, got, want)
		}
	}
}
