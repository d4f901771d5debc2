package importer

import (
	"bufio"
	"context"
	"encoding/json"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// cutOff is the report of a file that cannot be read to its end.
const cutOff = "%v; nothing from here on can be read"

// notUTF8 is the report of text in an encoding that cannot be detected.
const notUTF8 = "is not valid UTF-8; if the file has another encoding, name it with --encoding (such as windows-1252)"

// A splitter yields the JSON values of one text, one after the other: those on its lines, its documents, the elements of
// a top-level array, or the rows of a table. It knows nothing of formats, and reports what it cannot read.
type splitter struct {
	ctx     context.Context
	source  inputFile
	problem func(where, format string, args ...any)
	limit   int // of one value, in bytes
	layout  layout
	// csv is set for a table.
	csv *csvTable

	// read returns the next valid value and its position, nil for one that it has reported, and io.EOF at the end.
	read func() (raw json.RawMessage, where string, err error)
	// complete is how far lines have been read, without a half-written record at the end of a growing file.
	complete lineOffset
	// start is that of the item that was read last.
	start lineOffset
	// nonFinite is the position of the first value in which NaN or Infinity was replaced.
	nonFinite string
	// nullText is the position of the first cell of text that may stand for no value.
	nullText string
}

func newSplitter(text *bufio.Reader, s splitter) *splitter {
	switch {
	case s.csv != nil:
		s.read = (&rowSplitter{splitter: &s, table: s.csv}).next
	case s.layout.lines:
		s.read = (&lineSplitter{splitter: &s, text: text}).next
	default:
		s.read = (&documentSplitter{splitter: &s, text: text}).next
	}
	return &s
}

// next returns the next value, io.EOF after the last one.
func (s *splitter) next() (*item, error) {
	for {
		if err := s.ctx.Err(); err != nil {
			return nil, err
		}
		raw, where, err := s.read()
		switch {
		case err != nil:
			return nil, err
		case raw == nil:
			continue
		case !utf8.Valid(raw):
			s.problem(where, notUTF8)
			continue
		}
		if err := jsonsyntax.CheckComplexity(raw); err != nil {
			s.problem(where, "%v", err)
			continue
		}
		it, err := newItem(raw, where, s.source)
		if err != nil {
			s.problem(where, "%v", err)
			continue
		}
		it.start = s.start
		return it, nil
	}
}

// valid is jsonsyntax.Valid, and remembers where it first replaced a number.
func (s *splitter) valid(text []byte, where string) json.RawMessage {
	raw := jsonsyntax.Valid(text)
	if raw != nil && len(raw) != len(text) && s.nonFinite == "" {
		s.nonFinite = where
	}
	return raw
}
