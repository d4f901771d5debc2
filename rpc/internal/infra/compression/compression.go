// Package compression decompresses requests: gzip, deflate and zstd over HTTP, and the last two over gRPC.
//
// It bounds the memory of a decoder. The caller bounds what it reads from one.
package compression

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// Names lists the encodings, as in an Accept-Encoding header.
const Names = "gzip, deflate, zstd"

// Bounds of the window of a zstd decoder. The first frame sets it, and later frames must fit.
const (
	minWindowBytes = 1 << 20
	maxWindowBytes = 32 << 20
)

// ErrUnsupported is the error for any other encoding.
var ErrUnsupported = errors.New("unsupported encoding")

// NewReader returns a reader of the decompressed data, which needs no closing. windowBytes is the memory that its first
// read may allocate, or 0 if that is small. The error is [io.EOF] for empty data.
func NewReader(encoding string, compressed io.Reader) (r io.Reader, windowBytes int, err error) {
	switch encoding {
	case "gzip", "x-gzip":
		r, err = gzip.NewReader(compressed)
	case "deflate", "zlib": // the Collector offers both names
		r, err = newDeflateReader(bufio.NewReader(compressed))
	case "zstd":
		return newZstdReader(bufio.NewReader(compressed))
	default:
		err = ErrUnsupported
	}
	return r, 0, err
}

// newDeflateReader reads the zlib format (RFC 1950), or the bare stream that some clients send under the same name.
func newDeflateReader(in *bufio.Reader) (io.Reader, error) {
	header, err := in.Peek(2)
	if len(header) == 0 {
		return nil, err
	}
	const methodMask, deflateMethod, checkDivisor = 0x0f, 8, 31
	if len(header) == 2 && header[0]&methodMask == deflateMethod && binary.BigEndian.Uint16(header)%checkDivisor == 0 {
		return zlib.NewReader(in)
	}
	return flate.NewReader(in), nil
}

func newZstdReader(in *bufio.Reader) (io.Reader, int, error) {
	start, err := in.Peek(zstd.HeaderMaxSize)
	if len(start) == 0 || err != nil && err != io.EOF {
		return nil, 0, err
	}
	var header zstd.Header
	if err := header.Decode(start); err != nil {
		return nil, 0, fmt.Errorf("zstd: %w", err)
	}
	window := max(header.WindowSize, minWindowBytes)
	if header.SingleSegment {
		window = max(header.FrameContentSize, minWindowBytes)
	} else if header.Skippable {
		window = maxWindowBytes
	}
	if window > maxWindowBytes {
		return nil, 0, fmt.Errorf("zstd: the window has %d bytes, at most %d: use a lower compression level", window, maxWindowBytes)
	}
	// With a concurrency of 1, the decoder starts no goroutine.
	r, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(window), zstd.WithDecoderMaxMemory(window))
	return r, int(window), err
}
