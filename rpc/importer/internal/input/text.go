package input

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"regexp"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
)

// maxZstdWindow bounds the memory of a zstd decoder. It is the default limit of the zstd command.
const maxZstdWindow = 128 << 20

// wideText matches a text whose first characters are each padded with NUL. Other runs of NUL are no error, because a
// crash leaves them in a log.
var wideText = regexp.MustCompile(`^\x00{0,3}([^\x00]\x00{1,3}){2}`)

// A readerFunc is a function that reads.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// A closerFunc is a function that closes.
type closerFunc func() error

func (f closerFunc) Close() error { return f() }

// ParseEncoding returns the character encoding with a WHATWG label; nil for none.
func ParseEncoding(label string) (encoding.Encoding, error) {
	if label == "" {
		return nil, nil
	}
	e, err := htmlindex.Get(label)
	if err != nil || e == encoding.Replacement {
		return nil, fmt.Errorf("encoding %q is unknown; use a label such as windows-1252, macintosh, shift_jis, gbk or utf-16le", label)
	}
	if e == unicode.UTF8 { // its decoder would replace invalid bytes without a report
		return nil, nil
	}
	return e, nil
}

// Text opens the source as UTF-8 without a byte order mark: decompressed if it is gzip or zstd, and decoded if it has
// another encoding. progress, if set, is called with the bytes read from the file.
func (s File) Text(progress func(int)) (*bufio.Reader, io.Closer, error) {
	f, err := s.Open()
	if err != nil {
		return nil, nil, err
	}
	plain, err := decompress(bufio.NewReader(readerFunc(func(p []byte) (int, error) {
		n, err := f.Read(p)
		if progress != nil {
			progress(n)
		}
		return n, err
	})))
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	r := bufio.NewReaderSize(textfile.NewReader(readerFunc(func(p []byte) (int, error) {
		if s.Interrupted != nil && s.Interrupted() != nil {
			return 0, s.Interrupted()
		}
		return plain.Read(p)
	}), s.Encoding), ReadBufferBytes)
	begin, _ := r.Peek(12) // an error comes again with the first read
	if wideText.Match(begin) {
		return nil, nil, errors.Join(fmt.Errorf("%w, or use --encoding utf-16le or utf-16be", textfile.ErrNUL), plain.Close(), f.Close())
	}
	return r, closerFunc(func() error { return errors.Join(plain.Close(), f.Close()) }), nil
}

func decompress(r *bufio.Reader) (io.ReadCloser, error) {
	switch magic, _ := r.Peek(4); {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(r)
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err != nil {
			return nil, fmt.Errorf("gzip: %w", err)
		}
		return io.NopCloser(z), nil
	case string(magic) == "\x28\xb5\x2f\xfd":
		return NewZstdReader(r), nil
	}
	return io.NopCloser(r), nil
}

// NewZstdReader decompresses r in bounded memory. Errors come from Read.
func NewZstdReader(r io.Reader) io.ReadCloser {
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxZstdWindow))
	if err != nil {
		return io.NopCloser(readerFunc(func([]byte) (int, error) { return 0, fmt.Errorf("zstd: %w", err) }))
	}
	return z.IOReadCloser()
}

// CopyTo writes the text of the source.
func (s File) CopyTo(w io.Writer) error {
	r, closer, err := s.Text(nil)
	if err != nil {
		return err
	}
	n, err := io.Copy(w, r)
	if err != nil {
		err = fmt.Errorf("after %d bytes: %w", n, err)
	}
	if closed := closer.Close(); err == nil {
		err = closed
	}
	return err
}
