package setting

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/durable"
)

// EnsureSecretFile writes 256 random bits, as hexadecimal digits, to a file that only its owner can read. It never
// changes an existing file.
func EnsureSecretFile(path string) (created bool, err error) {
	if _, err = os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		err = writeNewSecret(path)
		created = err == nil
	}
	if err != nil && !errors.Is(err, fs.ErrExist) { // ErrExist: a concurrent run has created it
		return false, err
	}
	switch info, err := os.Stat(path); {
	case err != nil:
		return false, err
	case !info.Mode().IsRegular():
		return false, errors.New("exists, but is not a regular file")
	case info.Size() == 0:
		return false, errors.New("exists, but is empty: restore its content, or delete it to get a new secret")
	}
	return created, nil
}

// writeNewSecret makes the file appear complete and durable, or fails with fs.ErrExist. Durability matters because
// data may be encrypted with the secret a moment later.
func writeNewSecret(path string) (err error) {
	dir := filepath.Dir(path)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	temp, err := os.CreateTemp(dir, ".new-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(temp.Name())) }()
	var secret [32]byte
	_, _ = rand.Read(secret[:]) // never fails
	_, err = fmt.Fprintf(temp, "%x\n", secret)
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	// Unlike a rename, a link never replaces a file.
	if err := os.Link(temp.Name(), path); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}
