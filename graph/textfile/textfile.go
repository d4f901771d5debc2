// Package textfile converts small text files, as Windows editors and PowerShell save them, to plain UTF-8.
//
// Every reader of a key, certificate or configuration file passes its bytes through [Decode]. The package does no I/O.
package textfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"unicode/utf16"
)

// BOM is the byte order mark in UTF-8.
const BOM = "\ufeff"

// Decode returns text as UTF-8 without byte order marks. It also removes a mark at the start of a later line, where
// concatenating files leaves one. Any other input is returned unchanged, line endings included.
func Decode(text []byte) ([]byte, error) {
	if order := utf16Order(text); order != nil {
		if len(text)%2 != 0 {
			return nil, errors.New("starts as UTF-16 but has an odd number of bytes: save it as UTF-8")
		}
		units := make([]uint16, len(text)/2)
		for i := range units {
			units[i] = order.Uint16(text[2*i:])
		}
		text = []byte(string(utf16.Decode(units)))
		if bytes.IndexByte(text, 0) >= 0 {
			return nil, errors.New("is UTF-32 or binary: save it as UTF-8")
		}
	}
	return bytes.ReplaceAll(bytes.TrimLeft(text, BOM), []byte("\n"+BOM), []byte("\n")), nil
}

// IsUTF16 reports whether [Decode] reads text as UTF-16.
func IsUTF16(text []byte) bool { return utf16Order(text) != nil }

// utf16Order returns the byte order of UTF-16 text, or nil for other text. Without a byte order mark, the zero bytes of
// the first two characters identify it: all the formats read here start with ASCII.
func utf16Order(b []byte) binary.ByteOrder {
	switch {
	case bytes.HasPrefix(b, []byte{0xff, 0xfe}), len(b) >= 4 && b[0] != 0 && b[1] == 0 && b[3] == 0:
		return binary.LittleEndian
	case bytes.HasPrefix(b, []byte{0xfe, 0xff}), len(b) >= 4 && b[0] == 0 && b[2] == 0 && b[3] != 0:
		return binary.BigEndian
	}
	return nil
}
