// Package input defines what a format reads: a file, its layout, and the items in it. It decompresses and decodes a
// file as a stream. It knows neither conversations nor records.
package input

import (
	"io"
	"slices"
	"strings"

	"golang.org/x/text/encoding"
)

// MaxItemBytes bounds the part of a file that is held in memory at a time.
const MaxItemBytes = 64 << 20

// ReadBufferBytes is the buffer size of an opened text, and so the most that a caller can peek at.
const ReadBufferBytes = 64 << 10

// An File is one file to read.
type File struct {
	// Name identifies the file in reports.
	Name string
	// Open opens the file from the beginning. It is called several times.
	Open func() (io.ReadCloser, error)
	// Beside opens a file by its path from the directory of this one. It is nil if there is no directory.
	Beside func(path string) (File, error)
	// Encoding is that of a file without a byte order mark; nil is UTF-8.
	Encoding encoding.Encoding
	// Columns may be nil.
	Columns *Columns
	// Interrupted, if set, ends reading once it returns an error.
	Interrupted func() error
	// Growing is true if the file may be in the middle of a write, so an incomplete end is not a problem.
	Growing bool
	// Resumable is true if a later import may read only what was appended.
	Resumable bool
	// Rows is true if each JSON value of the text is a row of a table.
	Rows bool
}

// HasSuffix ignores compression, and the number or date that log rotation appends (chat.jsonl.1, chat.jsonl-20260301.gz).
func HasSuffix(name string, list []string) bool {
	name = WithoutCompression(strings.ToLower(name))
	if stem := strings.TrimRight(name, "0123456789.-_"); stem != name && strings.ContainsAny(name[len(stem):][:1], ".-") {
		name = stem
	}
	return slices.ContainsFunc(list, func(s string) bool { return strings.HasSuffix(name, s) })
}

// LineSuffixes returns the suffixes of files that hold one value per line.
func LineSuffixes() []string { return []string{".jsonl", ".ndjson"} }

// WithoutCompression removes .gz and .zst from the end of a file name.
func WithoutCompression(name string) string {
	return strings.TrimSuffix(strings.TrimSuffix(name, ".gz"), ".zst")
}
