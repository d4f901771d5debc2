package minilm

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// A file is one of the model's repository.
type file struct {
	name   string
	size   int64
	sha256 string
}

// An Error says why the model is unavailable.
type Error struct {
	// Summary names no path or address, so that a client may see it.
	Summary string
	Cause   error
}

func (e *Error) Error() string { return e.Summary + ": " + e.Cause.Error() }
func (e *Error) Unwrap() error { return e.Cause }

var errChecksum = errors.New("wrong checksum")

// Check verifies the files in a directory. Its error is an [Error], and wraps [fs.ErrNotExist] if a file is missing.
func (s *Spec) Check(dir string) error {
	for _, f := range s.files() {
		opened, err := f.open(s.locate(dir))
		if err != nil {
			return err
		}
		_ = opened.Close() // it was only read
	}
	return nil
}

// open returns the file in a directory, after verifying it.
func (f file) open(dir string) (*os.File, error) {
	path := filepath.Join(dir, f.name)
	opened, err := os.Open(path)
	if err == nil {
		err = f.verify(io.NewSectionReader(opened, 0, f.size+1))
		if err == nil {
			return opened, nil
		}
		_ = opened.Close() // it was only read
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, &Error{Summary: f.name + " is missing", Cause: err}
	case errors.Is(err, errChecksum):
		summary := f.name + " has the wrong checksum; replace it, or delete it to have it downloaded"
		return nil, &Error{Summary: summary, Cause: fmt.Errorf("%s: %w", path, err)}
	}
	return nil, &Error{Summary: f.name + " cannot be read", Cause: err}
}

// verify reads content to its end, or to one byte past the file's size, and compares the checksum.
func (f file) verify(content io.Reader) error {
	hash := sha256.New()
	size, err := io.Copy(hash, io.LimitReader(content, f.size+1))
	if err != nil {
		return err
	}
	if sum := hex.EncodeToString(hash.Sum(nil)); sum != f.sha256 {
		return fmt.Errorf("%w: %d bytes with SHA-256 %s, want %d bytes with %s", errChecksum, size, sum, f.size, f.sha256)
	}
	return nil
}
