//go:build !wasip1

package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/internal/storefs"
)

// FaultFile marks a corrupt file.
const FaultFile Fault = "file"

// FileCheck holds the callbacks of a file check.
type FileCheck struct {
	// Report is called for each finding.
	Report func(Finding)
	// Progress, if not nil, is called with the number of bytes read so far. Its error aborts the check.
	Progress func(bytes int64) error
}

// CheckedFiles summarizes a file check.
type CheckedFiles struct {
	Files int
	Bytes int64
	// Leftovers are unused files, which the store removes when it is opened for writing.
	Leftovers []string
}

// CheckFiles verifies the header and the block checksums of every file in use. The bytes that it cannot verify do not
// affect the data: the nonce of a plaintext file, Pebble's last OPTIONS, and Pebble's unused write-ahead log. The store
// must come from OpenReadOnly. It returns an error only if Progress does.
func (s *Store) CheckFiles(o FileCheck) (CheckedFiles, error) {
	f := &fileCheck{o: o, home: s.home.(*pebbleHome), engine: s.current.engine.(readOnlyEngine)}
	if f.o.Progress == nil {
		f.o.Progress = func(int64) error { return nil }
	}
	err := f.all(s.current.name)
	return f.done, err
}

type fileCheck struct {
	o      FileCheck
	home   *pebbleHome
	engine readOnlyEngine
	done   CheckedFiles
}

func (f *fileCheck) fault(path, format string, args ...any) {
	f.o.Report(Finding{Fault: FaultFile, Space: "store file", Key: path, Problem: fmt.Sprintf(format, args...)})
}

func (f *fileCheck) all(current string) error {
	names, err := f.home.fs.List(f.home.dir)
	if err != nil {
		f.fault(f.home.dir, "%v", err)
		return nil
	}
	slices.Sort(names)
	for _, n := range names {
		switch n {
		case lockName, current:
		case currentName: // was read when the store opened
			f.done.Files++
		default:
			f.done.Leftovers = append(f.done.Leftovers, f.home.path(n))
		}
	}
	return f.generation(f.home.path(current))
}

// generation checks the files of a database: the tables in its MANIFEST, and all other files except leftovers.
func (f *fileCheck) generation(dir string) error {
	fs := f.home.fs
	names, err := fs.List(dir)
	if err != nil {
		f.fault(dir, "%v", err)
		return nil
	}
	tables, err := tableNames(f.engine.db)
	if err != nil {
		f.fault(dir, "%v", err)
	}
	slices.Sort(names)
	for _, n := range names {
		path := fs.PathJoin(dir, n)
		check := f.plain
		switch {
		case n == lockName:
			continue
		case strings.HasSuffix(n, ".sst"):
			if !tables[n] {
				f.done.Leftovers = append(f.done.Leftovers, path)
				continue
			}
			delete(tables, n)
			check = func(file vfs.File) error { return verifyTable(file, nil) }
		case strings.HasPrefix(n, "MANIFEST-"):
			check = verifyManifestChunks
		}
		if err := f.one(path, check); err != nil {
			return err
		}
	}
	for _, n := range slices.Sorted(maps.Keys(tables)) {
		f.fault(fs.PathJoin(dir, n), "is missing")
	}
	return nil
}

// one checks a file and counts it.
func (f *fileCheck) one(path string, check func(vfs.File) error) error {
	file, err := f.home.fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		f.fault(path, "%v", err)
		return nil
	}
	info, err := file.Stat()
	if err == nil {
		f.done.Bytes += info.Size() + storefs.HeaderBytes
		err = check(file)
	} else {
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		f.fault(path, "%v", err)
	}
	f.done.Files++
	return f.o.Progress(f.done.Bytes)
}

// plain checks that a file without checksums is readable.
func (f *fileCheck) plain(file vfs.File) error {
	_, err := io.Copy(io.Discard, struct{ io.Reader }{file})
	return errors.Join(err, file.Close())
}

// MANIFEST layout (Pebble's package record): 32 KiB blocks of chunks, padded with zeros. A chunk is crc32c u32 | bytes
// u16 | type u8 | payload, little-endian. The checksum is rotated and covers type and payload.
const (
	manifestBlock  = 32 << 10
	manifestHeader = 7
	manifestTypes  = 4
)

// verifyManifestChunks verifies the checksum of every chunk. Pebble treats the first bad chunk as the end of the file
// and would silently open an older state. A chunk truncated by the end of the file is accepted: a crash can leave one.
func verifyManifestChunks(file vfs.File) error {
	block := make([]byte, manifestBlock)
	for offset := int64(0); ; offset += manifestBlock {
		n, err := io.ReadFull(file, block)
		last := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !last {
			return errors.Join(err, file.Close())
		}
		if at, ok := chunks(block[:n], last); !ok {
			if storefs.ZeroFilledFrom(file, offset+int64(at)) {
				return file.Close()
			}
			err := fmt.Errorf("chunk at offset %d: wrong checksum: %w", offset+int64(at)+storefs.HeaderBytes, ErrDamaged)
			return errors.Join(err, file.Close())
		}
		if last {
			return file.Close()
		}
	}
}

// chunks verifies the chunks of one block. If one is corrupt, it returns its offset and false.
func chunks(b []byte, last bool) (at int, ok bool) {
	for at < len(b) {
		left := b[at:]
		if len(bytes.Trim(left[:min(len(left), manifestHeader)], "\x00")) == 0 {
			return at, len(bytes.Trim(left, "\x00")) == 0
		}
		if len(left) < manifestHeader {
			return at, last
		}
		end := manifestHeader + int(binary.LittleEndian.Uint16(left[4:]))
		if end > len(left) {
			return at, last && at+end <= manifestBlock && !endsBefore(left)
		}
		if left[6] == 0 || left[6] > manifestTypes || binary.LittleEndian.Uint32(left) != rotated(crc32.Checksum(left[6:end], castagnoli())) {
			return at, false
		}
		at += end
	}
	return at, true
}

// endsBefore reports whether a chunk's checksum matches at less than its stated length. If so, the length field is
// corrupt and the chunk was not truncated.
func endsBefore(left []byte) bool {
	sum, want := uint32(0), binary.LittleEndian.Uint32(left)
	for i := 6; i < len(left); i++ {
		sum = crc32.Update(sum, castagnoli(), left[i:i+1])
		if rotated(sum) == want {
			return true
		}
	}
	return false
}

func castagnoli() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) }

func rotated(sum uint32) uint32 { return (sum>>15 | sum<<17) + 0xa282ead8 }
