package split

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"strconv"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// maxResyncs bounds the places in a damaged line at which a whole record is looked for.
const maxResyncs = 16

// A lineSplitter reads JSON Lines. Lines are independent, and one may hold several records.
type lineSplitter struct {
	*Splitter
	text  *bufio.Reader
	ended bool

	where      string
	line, rest []byte // rest is the part of line that is still to be read
	trimmed    int    // separators after line
	resyncs    int
}

func (s *lineSplitter) next() (json.RawMessage, string, error) {
	if len(s.rest) > 0 {
		return s.record(), s.where, nil
	}
	if s.ended {
		return nil, "", io.EOF
	}
	line, size, err := readLineTo(s.text, s.Layout.LineEnd(), s.Limit)
	s.start = s.Complete
	s.where = "line " + strconv.Itoa(s.Complete.Lines+1)
	s.ended = err != nil
	switch {
	case err == nil:
		s.Complete = input.LineOffset{Bytes: s.Complete.Bytes + size, Lines: s.Complete.Lines + 1}
	case s.Ctx.Err() != nil:
		return nil, "", s.Ctx.Err()
	case !errors.Is(err, io.EOF):
		s.Problem(s.where, CutOff, err)
		return nil, "", io.EOF
	default:
		s.Complete.Bytes += size
	}
	if size > int64(s.Limit) {
		s.Problem(s.where, "is longer than %d bytes", s.Limit)
		return nil, "", nil
	}
	if raw := s.valid(bytes.TrimSpace(line), s.where); raw != nil {
		return raw, s.where, nil
	}
	s.line = bytes.TrimRight(line, jsonsyntax.Separators)
	s.resyncs = 0
	s.start = input.LineOffset{}
	s.rest = s.line
	s.trimmed = len(line) - len(s.line)
	return nil, "", nil
}

// record takes the next record from a line that is not one JSON value.
func (s *lineSplitter) record() json.RawMessage {
	s.rest = bytes.TrimLeft(s.rest, jsonsyntax.Separators+",")
	if len(s.rest) == 0 {
		return nil
	}
	if raw, size := s.leading(s.rest); raw != nil {
		s.rest = s.rest[size:]
		return raw
	}
	offset, reason := jsonsyntax.Error(s.rest)
	if s.rest[0] != '{' && s.rest[0] != '[' {
		r, _ := utf8.DecodeRune(s.rest)
		offset = 0
		reason = "invalid character " + strconv.QuoteRune(r) + " looking for beginning of a record"
	}
	column := utf8.RuneCount(s.line[:len(s.line)-len(s.rest)+offset]) + 1
	switch {
	case !s.ended || offset < len(s.rest):
		s.Problem(s.where, "is not JSON: column %d: %s", column, reason)
	case !s.Source.Growing:
		s.Problem(s.where, "is not JSON: column %d: %s; if the file is still being written, import it again later",
			column, reason)
	default: // the next import reads it again
		s.Complete.Bytes -= int64(len(s.rest) + s.trimmed)
		s.rest = nil
		return nil
	}
	s.rest = s.resync()
	return nil
}

// leading returns the object or array that text begins with and its length there, or nil.
func (s *lineSplitter) leading(text []byte) (json.RawMessage, int) {
	if text[0] != '{' && text[0] != '[' {
		return nil, 0
	}
	size, _ := new(jsonsyntax.Framer).Scan(text)
	return s.valid(text[:size:size], s.where), size
}

// resync returns the rest of the line from the next whole record on: a writer that crashed in the middle of a record
// appends the next one to it. An object that may be nested in the damaged record is not taken for one.
func (s *lineSplitter) resync() []byte {
	for at := 1; s.resyncs < maxResyncs; at++ {
		found := bytes.Index(s.rest[at:], []byte(`{"`))
		if found < 0 {
			break
		}
		at += found
		before := bytes.TrimRight(s.rest[:at], " \t")
		if last := before[len(before)-1]; last == ':' || last == ',' || last == '[' {
			continue
		}
		s.resyncs++
		raw, size := s.leading(s.rest[at:])
		if after := bytes.TrimLeft(s.rest[at+size:], jsonsyntax.Separators); raw != nil && (len(after) == 0 || after[0] == '{') {
			return s.rest[at:]
		}
	}
	return nil
}

// ReadLine returns the next line; of one longer than limit bytes it reads on to the end and keeps nothing.
func ReadLine(text *bufio.Reader, limit int) (line []byte, tooLong bool, err error) {
	line, size, err := readLineTo(text, '\n', limit)
	return line, size > int64(limit), err
}

// readLineTo is ReadLine for lines that end with end. size is the length of the line in the text.
func readLineTo(text *bufio.Reader, end byte, limit int) (line []byte, size int64, err error) {
	var parts [][]byte // joined once, because growing a long line by append allocates five times its size
	for {
		part, err := text.ReadSlice(end)
		size += int64(len(part))
		if size > int64(limit) {
			parts, part = nil, nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return bytes.Join(append(parts, part), nil), size, err
		}
		parts = append(parts, bytes.Clone(part))
	}
}
