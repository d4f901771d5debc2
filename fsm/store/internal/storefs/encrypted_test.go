package storefs

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
)

// testKeys returns a keyring of keys that repeat one byte each.
func testKeys(t testing.TB, fills ...byte) *keyring.Keyring {
	t.Helper()
	text := ""
	for _, fill := range fills {
		text += hex.EncodeToString(bytes.Repeat([]byte{fill}, keyring.KeyBytes)) + "\n"
	}
	keys, err := keyring.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bytesOf(t testing.TB, fs vfs.FS, path string) []byte {
	t.Helper()
	f, err := fs.Open(path)
	noError(t, err)
	content, err := io.ReadAll(f)
	noError(t, errors.Join(err, f.Close()))
	return content
}

func writeFile(fs vfs.FS, path string, r io.Reader) error {
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}

func TestAnEncryptedFileIsReadAtAnyOffset(t *testing.T) {
	source := rand.NewChaCha8([32]byte{1})
	rng, want := rand.New(source), make([]byte, 2*writeBufferBytes+5)
	_, _ = source.Read(want)
	base := vfs.NewMem()
	fs := New(base, testKeys(t, 1))
	f, err := fs.Create("f", vfs.WriteCategoryUnspecified)
	noError(t, err)
	for _, part := range [][]byte{want[:1], want[1:18], want[18:18], want[18:]} {
		_, err := f.Write(part)
		noError(t, err)
	}
	if _, err := f.WriteAt([]byte("x"), 0); !errors.Is(err, errOverwrite) {
		t.Errorf("overwriting: got %v", err)
	}
	noError(t, f.Close())
	if _, err := fs.OpenReadWrite("f", vfs.WriteCategoryUnspecified); !errors.Is(err, errOverwrite) {
		t.Errorf("reopening for writing: got %v", err)
	}
	if !bytes.Equal(bytesOf(t, fs, "f"), want) || bytes.Contains(bytesOf(t, base, "f"), want[18:34]) {
		t.Fatal("the file is not read back, or is in plaintext on disk")
	}
	f, err = fs.Open("f")
	noError(t, err)
	for range 200 {
		got := make([]byte, rng.IntN(100))
		at := rng.IntN(len(want) - len(got))
		if _, err := f.ReadAt(got, int64(at)); err != nil || !bytes.Equal(got, want[at:at+len(got)]) {
			t.Fatalf("%d bytes at %d differ: %v", len(got), at, err)
		}
	}
	noError(t, f.Close())
}

// The file was encrypted by OpenSSL, following docs/reference/rules/security.md.
func TestAnEncryptedFileIsReadForEver(t *testing.T) {
	stored, err := hex.DecodeString("4d4753544f524500000000018444102c02020202020202020202020202020202" +
		"639867d0962131fbf76f4bc65ae1612f659a3929f9490809632acd")
	noError(t, err)
	base := vfs.NewMem()
	noError(t, writeFile(base, "f", bytes.NewReader(stored)))
	if got := bytesOf(t, New(base, testKeys(t, 2, 1)), "f"); string(got) != "more than one block of text" {
		t.Errorf("got %q", got)
	}
}
