// Package csv reads CSV records. Unlike encoding/csv, it keeps the line breaks in a field byte for byte and bounds the
// size of a record. It does not interpret headers or cells.
package csv

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"
)

// maxRecordBytes bounds a record of a CSV file. What is longer is reported, and the next record is read.
const maxRecordBytes = 8 << 20

// A Reader reads records of RFC 4180. It keeps every byte of a field, line breaks of either kind too, which the reader
// of the standard library changes, and it holds no more than one record of bounded size. A quote inside a field that does
// not begin with one is text.
type Reader struct {
	In *bufio.Reader
	// Comma is the field delimiter: a comma, a tab, or the delimiter that Excel uses in locales with a decimal comma.
	Comma byte
	CR    bool // a CR alone ends a line, too
	// Spaced makes a space after Comma a part of the delimiter. Skipped counts such spaces in the last record.
	Spaced  bool
	Skipped int
	lines   int // that were begun

	record []string
	field  []byte
	size   int
	fault  string
}

// Next returns the next non-empty record and the line on which it begins. A Fault affects only this record. After the
// last record, it returns io.EOF.
func (c *Reader) Next() (record []string, line int, err error) {
	for {
		c.record = nil
		c.field = nil
		c.size = 0
		c.fault = ""
		c.Skipped = 0
		line = c.lines + 1
		err := c.read()
		switch {
		case c.fault != "":
			return nil, line, Fault(c.fault)
		case err != nil && !errors.Is(err, io.EOF):
			return nil, line, err
		case len(c.record) == 1 && strings.TrimSpace(c.record[0]) == "":
			if err == nil {
				continue // an empty line
			}
			fallthrough
		case len(c.record) == 0:
			return nil, line, io.EOF
		}
		return c.record, line, nil
	}
}

// A Fault describes an error in one record.
type Fault string

func (f Fault) Error() string { return string(f) }

// Where in a field the reader is.
type csvState int

const (
	csvBegin  csvState = iota // before its first character
	csvPlain                  // in a field without quotes
	csvQuoted                 // between quotes
	csvClosed                 // after a quote that closes it, or the first of two
)

// read reads up to the end of the record.
func (c *Reader) read() error {
	state := csvBegin
	for {
		b, err := c.In.ReadByte()
		if err != nil {
			if state == csvQuoted && errors.Is(err, io.EOF) {
				c.fault = "a quoted field does not end"
			}
			if state != csvBegin || len(c.record) > 0 {
				c.endField()
			}
			return err
		}
		if b == '\r' && c.CR {
			if next, _ := c.In.Peek(1); string(next) != "\n" && state == csvQuoted {
				c.lines++
			} else if string(next) != "\n" {
				b = '\n'
			}
		}
		switch {
		case b == '\n' && state != csvQuoted:
			c.lines++
			if n := len(c.field); state == csvPlain && n > 0 && c.field[n-1] == '\r' {
				c.field = c.field[:n-1]
			}
			c.endField()
			return nil
		case b == c.Comma && state != csvQuoted:
			c.endField()
			c.skipSpace()
			state = csvBegin
		default:
			state = c.character(state, b)
		}
	}
}

func (c *Reader) skipSpace() {
	if !c.Spaced {
		return
	}
	if next, _ := c.In.Peek(1); string(next) == " " {
		_, _ = c.In.Discard(1) // cannot fail within the buffer
		c.Skipped++
	}
}

// character takes a character of a field.
func (c *Reader) character(state csvState, b byte) csvState {
	if b == '\n' {
		c.lines++
	}
	switch {
	case state == csvQuoted && b == '"':
		return csvClosed
	case state == csvQuoted:
	case state == csvBegin && b == '"', state == csvClosed && b == '"':
		if state == csvClosed {
			c.keep(b)
		}
		return csvQuoted
	case state == csvClosed && b == '\r':
		if next, err := c.In.Peek(1); err == nil && next[0] == '\n' {
			return csvClosed
		}
		fallthrough
	case state == csvClosed:
		c.fault = "text follows a quoted field"
		return csvPlain
	default:
		state = csvPlain
	}
	c.keep(b)
	return state
}

func (c *Reader) keep(b byte) {
	c.size++
	if c.size > maxRecordBytes {
		c.field, c.record = nil, nil
		c.fault = fmt.Sprintf("the record is longer than %d bytes", maxRecordBytes)
		return
	}
	c.field = append(c.field, b)
}

// fieldBytes is the memory overhead of a field, in addition to its text.
const fieldBytes = 16

// endField puts the field down.
func (c *Reader) endField() {
	c.size += fieldBytes
	if c.size <= maxRecordBytes {
		c.record = append(c.record, string(c.field))
	} else if c.fault == "" {
		c.fault = fmt.Sprintf("the record is longer than %d bytes", maxRecordBytes)
	}
	c.field = nil
}
