// Package textfile converts text files, as Windows editors and PowerShell save them, to plain UTF-8.
//
// Every reader of a key, certificate or configuration file passes its bytes through [Decode]. Only a byte order mark
// selects an encoding; none is guessed. The package opens no file.
package textfile

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is the byte order mark in UTF-8.
const BOM = "\ufeff"

// ErrNUL is the error for a text with NUL bytes.
var ErrNUL = errors.New("has NUL bytes, so it is binary, UTF-32, or UTF-16 without a byte order mark: save it as UTF-8")

// NewReader decodes UTF-8 or UTF-16 that starts with a byte order mark, and removes the mark. Other input has the
// encoding fallback, or is left unchanged if that is nil.
func NewReader(r io.Reader, fallback encoding.Encoding) io.Reader {
	if fallback == nil {
		fallback = encoding.Nop
	}
	return transform.NewReader(r, unicode.BOMOverride(fallback.NewDecoder()))
}

// Decode is [NewReader] for a small file, which must have no NUL. It also removes a mark at the start of a later line,
// where concatenating files leaves one. Line endings stay as they are.
func Decode(raw []byte) ([]byte, error) {
	text, err := io.ReadAll(NewReader(bytes.NewReader(raw), nil))
	switch {
	case err != nil:
		return nil, err
	case bytes.IndexByte(text, 0) >= 0:
		return nil, ErrNUL
	case !utf8.Valid(raw) && bytes.HasSuffix(text, []byte("\ufffd")):
		return nil, errors.New("ends within a character of UTF-16: save it as UTF-8")
	}
	return bytes.ReplaceAll(bytes.TrimLeft(text, BOM), []byte("\n"+BOM), []byte("\n")), nil
}

// TrimBOM removes the mark that KEY=$(cat file) leaves at the start of a variable.
func TrimBOM(value string) string { return strings.TrimPrefix(value, BOM) }
