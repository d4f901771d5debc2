// Package split cuts a file into items: lines, documents, array elements or table rows. Each item is valid JSON of
// bounded size, and what cannot be read is reported. It does not choose a format.
package split

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/transform"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// CutOff is the report of a file that cannot be read to its end.
const CutOff = "%v; nothing from here on can be read"

// NotUTF8 is the report of text in an encoding that cannot be detected.
const NotUTF8 = "is not valid UTF-8; if the file has another encoding, name it with --encoding (such as windows-1252)"

// CheckEncoding reads a whole table, and names its first line that is not UTF-8. Such a row cannot be skipped: the
// answer in the next row would join the question in the previous one, and no later import moves an answer.
func CheckEncoding(table input.File) error {
	text, closer, err := table.Text(nil)
	if err != nil {
		return err
	}
	var lines lineCounter
	_, err = io.Copy(&lines, transform.NewReader(text, encoding.UTF8Validator))
	if errors.Is(err, encoding.ErrInvalidUTF8) {
		err = fmt.Errorf("line %d: %s", max(lines.lf, lines.cr)+1, NotUTF8)
	}
	return errors.Join(err, closer.Close())
}

// A lineCounter counts both kinds of line end.
type lineCounter struct{ lf, cr int }

func (c *lineCounter) Write(p []byte) (int, error) {
	c.lf += bytes.Count(p, []byte("\n"))
	c.cr += bytes.Count(p, []byte("\r"))
	return len(p), nil
}

// A Splitter yields the JSON values of one text, one after the other: those on its lines, its documents, the elements of
// a top-level array, or the rows of a table. It knows nothing of formats, and reports what it cannot read.
type Splitter struct {
	Ctx     context.Context
	Source  input.File
	Problem func(where, format string, args ...any)
	Limit   int // of one value, in bytes
	Layout  input.Layout
	// CSV is set for a table.
	CSV *Table

	// read returns the next valid value and its position, nil for one that it has reported, and io.EOF at the end.
	read func() (raw json.RawMessage, where string, err error)
	// values counts the calls of read.
	values int
	// Complete is how far lines have been read, without a half-written record at the end of a growing file.
	Complete input.LineOffset
	// start is that of the item that was read last.
	start input.LineOffset
	// NonFinite is the position of the first value in which NaN or Infinity was replaced.
	NonFinite string
	// NullText is the position of the first text cell that may represent a null.
	NullText string
	// Total is the position of the last row that was read, if it looks like the total of a table.
	Total string
	// FirstKeys are the members of the first object.
	FirstKeys []string
}

// New returns a splitter of text with the settings of s.
func New(text *bufio.Reader, s Splitter) *Splitter {
	switch {
	case s.CSV != nil:
		s.read = (&rowSplitter{Splitter: &s, table: s.CSV}).next
	case s.Layout.Lines:
		s.read = (&lineSplitter{Splitter: &s, text: text}).next
	default:
		s.read = (&documentSplitter{Splitter: &s, text: text}).next
	}
	return &s
}

// Next returns the next value, io.EOF after the last one.
func (s *Splitter) Next() (*input.Item, error) {
	for {
		if err := s.Ctx.Err(); err != nil {
			return nil, err
		}
		raw, where, err := s.read()
		s.values++
		if s.Source.Rows && s.CSV == nil {
			where = "row " + strconv.Itoa(s.values)
		}
		switch {
		case err != nil:
			return nil, err
		case raw == nil:
			continue
		case !utf8.Valid(raw):
			s.Problem(where, NotUTF8)
			continue
		}
		if err := jsonsyntax.CheckComplexity(raw); err != nil {
			s.Problem(where, "%v", err)
			continue
		}
		it, err := input.NewItem(raw, where, s.Source)
		if err != nil {
			s.Problem(where, "%v", err)
			continue
		}
		it.Start = s.start
		it.Total = s.Total != ""
		if s.FirstKeys == nil {
			s.FirstKeys = it.Fields.Keys()
		}
		return it, nil
	}
}

// valid is jsonsyntax.Valid, and remembers where it first replaced a number.
func (s *Splitter) valid(text []byte, where string) json.RawMessage {
	raw := jsonsyntax.Valid(text)
	if raw != nil && len(raw) != len(text) && s.NonFinite == "" {
		s.NonFinite = where
	}
	return raw
}
