package vault

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
)

// inMemoryBytes is how much of an archive is kept in memory. Most archives are smaller, and creating a file would cost
// more than processing them.
const inMemoryBytes = 256 << 10

// A spool buffers an archive in transit: in memory if it is small, and otherwise in a file. The file is unnamed where
// the system allows it, so a crash leaves nothing behind. A spool starts empty, and its last owner closes it.
type spool struct {
	folder string // "" for the system's temporary directory
	text   []byte
	file   *os.File
	remove func() error
	size   int64
}

func (s *spool) Write(p []byte) (n int, err error) {
	if s.file == nil && len(s.text)+len(p) <= inMemoryBytes {
		s.text = append(s.text, p...)
		s.size += int64(len(p))
		return len(p), nil
	}
	if s.file == nil {
		if err := s.spill(); err != nil {
			return 0, fmt.Errorf("spool an archive: %w", err)
		}
	}
	n, err = s.file.Write(p)
	s.size += int64(n)
	return n, err
}

// spill switches from memory to a file.
func (s *spool) spill() error {
	f, err := os.CreateTemp(s.folder, "memory-graph-archive-*")
	if err != nil {
		return err
	}
	s.file, s.remove = f, f.Close
	if os.Remove(f.Name()) != nil {
		s.remove = func() error { return errors.Join(f.Close(), os.Remove(f.Name())) }
	}
	_, err = f.Write(s.text)
	s.text = nil
	return err
}

// ReadAt and Size make it a Payload.
func (s *spool) ReadAt(p []byte, at int64) (int, error) {
	if s.file != nil {
		return s.file.ReadAt(p, at)
	}
	return bytes.NewReader(s.text).ReadAt(p, at)
}

// Size is how many bytes it has.
func (s *spool) Size() int64 { return s.size }

// Close discards the content. The spool is then empty and can be reused.
func (s *spool) Close() error {
	remove := s.remove
	*s = spool{folder: s.folder}
	if remove == nil {
		return nil
	}
	return remove()
}

// reader reads all of it, and closes it.
func (s *spool) reader() io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(s, 0, s.size), s}
}
