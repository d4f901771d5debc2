// Package jsonstream reads JSON whose strings may be larger than memory.
//
// It iterates over objects and arrays, exposes a string as a stream and copies values verbatim. It validates all syntax
// that it reads, and limits name length, nesting depth and buffered data. encoding/json buffers each string in full,
// which rules it out for a gigabyte archive, so it is used only for small values. The package assumes no schema.
package jsonstream

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

const (
	bufferBytes = 64 << 10
	// maxDepth limits the nesting of values.
	maxDepth = 200
	// maxNameBytes bounds names of members, and numbers.
	maxNameBytes = 1 << 10
)

// Kinds of errors.
var (
	// ErrSyntax: the input is not valid JSON.
	ErrSyntax = errors.New("malformed JSON")
	// ErrTooLarge: a value exceeds the caller's limit.
	ErrTooLarge = errors.New("JSON value is too large")
)

// A Reader is positioned before a value. It is not safe for concurrent use.
type Reader struct {
	in *bufio.Reader
	// open has an element for each enclosing object or array, which is true once that has had a member.
	open []bool
}

// NewReader returns a Reader of in. It reads ahead.
func NewReader(in io.Reader) *Reader { return &Reader{in: bufio.NewReaderSize(in, bufferBytes)} }

func syntax(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrSyntax, fmt.Errorf(format, args...))
}

// cut turns the end of the input within a value into an error.
func cut(err error) error {
	if errors.Is(err, io.EOF) {
		return syntax("it ends within a value: %w", io.ErrUnexpectedEOF)
	}
	return err
}

// peek returns the next byte that is not white space.
func (r *Reader) peek() (byte, error) {
	for {
		b, err := r.in.Peek(1)
		if err != nil {
			return 0, err
		}
		switch b[0] {
		case ' ', '\t', '\r', '\n':
			r.skip(1)
		default:
			return b[0], nil
		}
	}
}

// skip consumes bytes that have been peeked at.
func (r *Reader) skip(n int) { _, _ = r.in.Discard(n) }

// take consumes one byte, which must come next.
func (r *Reader) take(want byte) error {
	c, err := r.peek()
	if err != nil {
		return cut(err)
	}
	if c != want {
		return syntax("%q where %q should be", c, want)
	}
	r.skip(1)
	return nil
}

// Object enters an object; Member then walks it.
func (r *Reader) Object() error { return r.enter('{') }

// Array enters an array; Element then walks it.
func (r *Reader) Array() error { return r.enter('[') }

func (r *Reader) enter(bracket byte) error {
	if len(r.open) == maxDepth {
		return syntax("values are nested deeper than %d levels", maxDepth)
	}
	if err := r.take(bracket); err != nil {
		return err
	}
	r.open = append(r.open, false)
	return nil
}

// Element advances to the next element of the array. At the end it leaves the array and returns false.
func (r *Reader) Element() (bool, error) { return r.next(']') }

// Member advances to the value of the object's next member and returns its name. At the end it leaves the object and
// returns false.
func (r *Reader) Member() (string, bool, error) {
	more, err := r.next('}')
	if err != nil || !more {
		return "", false, err
	}
	if c, err := r.peek(); err != nil || c != '"' {
		return "", false, errors.Join(syntax("a member without a name"), err)
	}
	raw, err := r.Value(maxNameBytes)
	if err != nil {
		return "", false, err
	}
	var name string
	if err := json.Unmarshal(raw, &name); err != nil {
		return "", false, syntax("name of a member: %w", err)
	}
	return name, true, r.take(':')
}

func (r *Reader) next(closing byte) (bool, error) {
	c, err := r.peek()
	if err != nil {
		return false, cut(err)
	}
	within := len(r.open) - 1
	if c == closing {
		r.skip(1)
		r.open = r.open[:within]
		return false, nil
	}
	if r.open[within] {
		if err := r.take(','); err != nil {
			return false, err
		}
	}
	r.open[within] = true
	return true, nil
}

// End checks that nothing follows.
func (r *Reader) End() error {
	c, err := r.peek()
	if errors.Is(err, io.EOF) {
		return nil
	}
	if err == nil {
		err = syntax("%q after the end", c)
	}
	return err
}

// Value returns the next value verbatim, except for white space, unless it is longer than limit.
func (r *Reader) Value(limit int) ([]byte, error) {
	var b bytes.Buffer
	err := r.Copy(&bounded{&b, limit})
	return b.Bytes(), err
}

// Decode reads the next value, of at most limit bytes, into v as encoding/json does.
func (r *Reader) Decode(v any, limit int) error {
	raw, err := r.Value(limit)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, v)
}

// bounded is a buffer that refuses writes beyond its limit.
type bounded struct {
	to   *bytes.Buffer
	left int
}

func (b *bounded) Write(p []byte) (int, error) {
	b.left -= len(p)
	if b.left < 0 {
		return 0, ErrTooLarge
	}
	return b.to.Write(p)
}

// Copy writes the next value verbatim, except for white space between tokens. Its writes are small, so pass a buffered
// writer.
func (r *Reader) Copy(w io.Writer) error {
	c, err := r.peek()
	if err != nil {
		return cut(err)
	}
	switch c {
	case '"':
		return r.copyText(w)
	case '{':
		return r.copyMembers(w, r.Object, "{}", func() (bool, error) {
			name, more, err := r.Member()
			if err != nil || !more {
				return false, err
			}
			text, err := json.Marshal(name)
			if err != nil {
				return false, err
			}
			_, err = w.Write(append(text, ':'))
			return true, err
		})
	case '[':
		return r.copyMembers(w, r.Array, "[]", r.Element)
	default:
		return r.copyWord(w)
	}
}

func (r *Reader) copyMembers(w io.Writer, enter func() error, brackets string, next func() (bool, error)) error {
	if err := enter(); err != nil {
		return err
	}
	// Every member but the first needs a comma. Only next knows whether a member follows, and it also writes the name.
	if _, err := io.WriteString(w, brackets[:1]); err != nil {
		return err
	}
	for first := true; ; first = false {
		c, err := r.peek()
		if err == nil && !first && c == ',' {
			_, err = io.WriteString(w, ",")
		}
		if err != nil {
			return cut(err)
		}
		more, err := next()
		if err != nil {
			return err
		}
		if !more {
			_, err = io.WriteString(w, brackets[1:])
			return err
		}
		if err := r.Copy(w); err != nil {
			return err
		}
	}
}

// copyWord copies a number, true, false or null.
func (r *Reader) copyWord(w io.Writer) error {
	var word []byte
	for len(word) <= maxNameBytes {
		b, err := r.in.Peek(1)
		if errors.Is(err, io.EOF) || err == nil && bytes.IndexByte([]byte(" \t\r\n,]}:\"[{"), b[0]) >= 0 {
			break
		}
		if err != nil {
			return err
		}
		word = append(word, b[0])
		r.skip(1)
	}
	if !json.Valid(word) {
		return syntax("%.40q is not a value", word)
	}
	_, err := w.Write(word)
	return err
}

// run returns the buffered bytes of a string up to a quote or a backslash, and that byte, or 0 if none is buffered. It
// returns at least one of the two, so repeated calls make progress.
func (r *Reader) run(most int) ([]byte, byte, error) {
	if _, err := r.in.Peek(1); err != nil {
		return nil, 0, cut(err)
	}
	b, err := r.in.Peek(min(most, r.in.Buffered()))
	for i, c := range b {
		switch {
		case c == '"' || c == '\\':
			return b[:i], c, nil
		case c < ' ' && i > 0:
			return b[:i], 0, nil
		case c < ' ':
			return nil, 0, syntax("a control character in a string")
		}
	}
	return b, 0, err
}

func (r *Reader) copyText(w io.Writer) error {
	if err := r.take('"'); err != nil {
		return err
	}
	if _, err := w.Write([]byte{'"'}); err != nil {
		return err
	}
	for {
		run, stop, err := r.run(bufferBytes)
		if err != nil {
			return err
		}
		if _, err := w.Write(run); err != nil {
			return err
		}
		r.skip(len(run))
		switch stop {
		case 0:
		case '"':
			r.skip(1)
			_, err = w.Write([]byte{'"'})
			return err
		default:
			raw, _, err := r.escape()
			if err != nil {
				return err
			}
			if _, err := w.Write(raw); err != nil {
				return err
			}
		}
	}
}

// escape consumes an escape sequence, and returns it both verbatim and decoded.
func (r *Reader) escape() ([]byte, rune, error) {
	b, err := r.in.Peek(2)
	if err != nil {
		return nil, 0, cut(err)
	}
	n := 2
	if b[1] == 'u' {
		n = rawjson.CodeUnitBytes
	}
	if b, err = r.in.Peek(n); err != nil {
		return nil, 0, cut(err)
	}
	raw := bytes.Clone(b)
	c, size := rawjson.Unescape(raw)
	if size == 0 {
		return nil, 0, syntax("%q in a string", raw)
	}
	r.skip(n)
	return raw, c, nil
}

// Text returns the next value, an ASCII string, as a stream. The Reader must not be used until the stream has ended.
func (r *Reader) Text() (io.Reader, error) {
	if err := r.take('"'); err != nil {
		return nil, err
	}
	return &text{from: r}, nil
}

type text struct {
	from *Reader
	err  error
}

func (t *text) Read(p []byte) (int, error) {
	if t.err != nil || len(p) == 0 {
		return 0, t.err
	}
	run, stop, err := t.from.run(len(p))
	if len(run) > 0 {
		n := copy(p, run)
		t.from.skip(n)
		return n, nil
	}
	switch {
	case err != nil:
		t.err = err
	case stop == '"':
		t.from.skip(1)
		t.err = io.EOF
	default:
		// Some encoders escape the / and = of base64.
		_, c, err := t.from.escape()
		if err == nil && c < 0x80 {
			p[0] = byte(c)
			return 1, nil
		}
		t.err = errors.Join(syntax("a string that is not ASCII"), err)
	}
	return 0, t.err
}
