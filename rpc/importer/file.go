package importer

import (
	"io"
	"slices"
	"strings"

	"golang.org/x/text/encoding"
)

// maxItemBytes bounds the part of a file that is held in memory at a time.
const maxItemBytes = 64 << 20

// readBufferBytes is the buffer size of an opened text, and so the most that a caller can peek at.
const readBufferBytes = 64 << 10

// An inputFile is one file to read.
type inputFile struct {
	// Name identifies the file in reports.
	Name string
	// Open opens the file from the beginning. It is called several times.
	Open func() (io.ReadCloser, error)
	// Beside opens a file by its path from the directory of this one. It is nil if there is no directory.
	Beside func(path string) (inputFile, error)
	// encoding is that of a file without a byte order mark; nil is UTF-8.
	encoding encoding.Encoding
	// interrupted, if set, ends reading once it returns an error.
	interrupted func() error
	// growing says that the file may be in the middle of a write, so an incomplete end is not a problem.
	growing bool
	// resumable says that a later import may read only what was appended.
	resumable bool
}

// hasSuffix ignores compression, and the number or date that log rotation appends (chat.jsonl.1, chat.jsonl-20260301.gz).
func hasSuffix(name string, list []string) bool {
	name = withoutCompression(strings.ToLower(name))
	if stem := strings.TrimRight(name, "0123456789.-_"); stem != name && strings.ContainsAny(name[len(stem):][:1], ".-") {
		name = stem
	}
	return slices.ContainsFunc(list, func(s string) bool { return strings.HasSuffix(name, s) })
}

// lineSuffixes are the file names that say that a file holds one value a line.
func lineSuffixes() []string { return []string{".jsonl", ".ndjson"} }

func withoutCompression(name string) string {
	return strings.TrimSuffix(strings.TrimSuffix(name, ".gz"), ".zst")
}
