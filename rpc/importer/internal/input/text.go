package input

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// maxZstdWindow bounds the memory of a zstd decoder. It is the default limit of the zstd command.
const maxZstdWindow = 128 << 20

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
	r := bufio.NewReaderSize(readerFunc(func(p []byte) (int, error) {
		if s.Interrupted != nil && s.Interrupted() != nil {
			return 0, s.Interrupted()
		}
		return plain.Read(p)
	}), ReadBufferBytes)
	begin, _ := r.Peek(8) // an error comes again with the first read
	if e := detectEncoding(begin, s.Encoding); e != nil {
		r = bufio.NewReaderSize(e.NewDecoder().Reader(r), ReadBufferBytes)
	}
	if mark, _ := r.Peek(len(jsonsyntax.ByteOrderMark)); string(mark) == jsonsyntax.ByteOrderMark {
		_, _ = r.Discard(len(mark)) // cannot fail within the buffer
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

// detectEncoding returns the encoding of a text, nil for UTF-8. A byte order mark takes precedence over the encoding that
// the user named. Without one, UTF-16 and UTF-32 show in the NUL bytes of the first characters, which are ASCII.
func detectEncoding(begin []byte, named encoding.Encoding) encoding.Encoding {
	zeros := make([]byte, len(begin))
	for i, b := range begin {
		zeros[i] = 'x'
		if b == 0 {
			zeros[i] = '0'
		}
	}
	is := func(mark, pattern string) bool {
		return bytes.HasPrefix(begin, []byte(mark)) || bytes.HasPrefix(zeros, []byte(pattern))
	}
	switch {
	case bytes.HasPrefix(begin, []byte(jsonsyntax.ByteOrderMark)):
		return nil
	case is("\xff\xfe\x00\x00", "x000x000"):
		return utf32.UTF32(utf32.LittleEndian, utf32.IgnoreBOM)
	case is("\x00\x00\xfe\xff", "000x000x"):
		return utf32.UTF32(utf32.BigEndian, utf32.IgnoreBOM)
	case is("\xff\xfe", "x0x0"):
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case is("\xfe\xff", "0x0x"):
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return named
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
