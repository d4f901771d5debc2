package split

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// A documentSplitter reads JSON documents, and a top-level array element by element. After a syntax error it cannot know
// where the next value begins, so it stops there.
type documentSplitter struct {
	*Splitter
	text    *bufio.Reader
	at      jsonsyntax.TextPosition
	number  int // of the document or the element
	inArray bool
	ended   bool
}

func (s *documentSplitter) next() (json.RawMessage, string, error) {
	if s.ended {
		return nil, "", io.EOF
	}
	raw, where, err := s.step()
	switch {
	case err == nil:
		return raw, where, nil
	case s.Ctx.Err() != nil:
		return nil, "", s.Ctx.Err()
	case errors.Is(err, io.EOF) && !s.inArray:
	case errors.Is(err, io.EOF) || errors.Is(err, errIncomplete):
		if !s.Source.Growing {
			s.Problem(s.at.String(), "%v; the file was cut off", errIncomplete)
		}
	default:
		s.Problem(s.at.String(), "%v; nothing after it can be read", err)
	}
	s.ended = true
	return nil, "", io.EOF
}

var errIncomplete = errors.New("unexpected end of JSON input")

// step reads a value, or a bracket of the top-level array.
func (s *documentSplitter) step() (json.RawMessage, string, error) {
	first, err := s.peek()
	switch {
	case err != nil:
		return nil, "", err
	case !s.inArray && first == '[', s.inArray && first == ']':
		s.inArray = !s.inArray
		s.number = 0
		s.skip(1)
		return nil, "", nil
	case !s.inArray && first == ',' && s.number > 0:
		s.skip(1)
		return nil, "", nil
	case !s.inArray:
		return s.value("document")
	case s.number == 0:
		return s.value("element")
	case first != ',':
		return nil, "", fmt.Errorf("invalid character %q after array element", first)
	}
	s.skip(1)
	if _, err := s.peek(); err != nil {
		return nil, "", err
	}
	return s.value("element")
}

// peek skips separators and returns the next character.
func (s *documentSplitter) peek() (rune, error) {
	for {
		next, err := s.text.Peek(utf8.UTFMax)
		if len(next) == 0 {
			return 0, err
		}
		r, size := utf8.DecodeRune(next)
		if !strings.ContainsRune(jsonsyntax.Separators, r) {
			return r, nil
		}
		s.skip(size)
	}
}

// skip consumes n bytes that are buffered.
func (s *documentSplitter) skip(n int) {
	skipped, _ := s.text.Peek(n)
	s.at = s.at.After(skipped, s.Layout.LineEnd())
	_, _ = s.text.Discard(n) // cannot fail within the buffer
}

// value reads the value that begins here. One that is too large is reported and skipped.
func (s *documentSplitter) value(kind string) (json.RawMessage, string, error) {
	s.number++
	where := fmt.Sprintf("%s %d", kind, s.number)
	start := s.at
	text, tooLarge, err := s.frame()
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, "", err
	}
	if !tooLarge {
		if raw := s.valid(text, where); raw != nil {
			return raw, where, nil
		}
	}
	// A missing bracket makes a value look endless, so a syntax error in what was kept takes precedence over the size.
	offset, reason := jsonsyntax.Error(text)
	switch {
	case offset < len(text):
		s.at = start.After(text[:offset], s.Layout.LineEnd())
		return nil, "", errors.New(reason)
	case tooLarge:
		s.Problem(where, "is too large: the limit is %d bytes; %s", s.Limit, jsonsyntax.SplitAdvice)
		return nil, "", nil
	case err != nil:
		return nil, "", errIncomplete
	}
	s.at = start
	return nil, "", fmt.Errorf("%q is not a JSON value", truncate.Bytes(string(text), 40))
}

// frame consumes the next value and returns as much of it as fits the limit.
func (s *documentSplitter) frame() (text []byte, tooLarge bool, err error) {
	var f jsonsyntax.Framer
	var parts [][]byte
	for size, done := 0, false; !done; {
		_, err = s.text.Peek(1)
		if err != nil {
			break
		}
		buffered, _ := s.text.Peek(s.text.Buffered())
		var n int
		n, done = f.Scan(buffered)
		tooLarge = tooLarge || size+n > s.Limit
		if !tooLarge {
			parts = append(parts, bytes.Clone(buffered[:n]))
			size += n
		}
		s.skip(n)
	}
	if len(parts) == 1 {
		return parts[0], tooLarge, err
	}
	return bytes.Join(parts, nil), tooLarge, err
}
