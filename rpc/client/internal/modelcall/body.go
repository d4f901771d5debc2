package modelcall

import (
	"bytes"
	"compress/gzip"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"strings"
)

// MaxBodyBytes bounds the body of a request or a response, before and after decompression.
const MaxBodyBytes = 64 << 20

// ErrTooLarge means that a body exceeds MaxBodyBytes.
var ErrTooLarge = fmt.Errorf("a body is larger than %d MiB", MaxBodyBytes>>20)

// A Body is the bytes of a request or a response, with their Content-Encoding.
type Body struct {
	Data     []byte
	Encoding string
}

// decompress returns the content. Of a truncated body it returns the readable part.
func (b Body) decompress() (data []byte, err error) {
	var reader io.Reader
	switch encoding := strings.ToLower(b.Encoding); {
	case encoding == "", encoding == "identity", len(b.Data) == 0:
		return b.Data, nil
	case encoding == "gzip":
		reader, err = gzip.NewReader(bytes.NewReader(b.Data))
	case encoding == "deflate":
		reader, err = zlib.NewReader(bytes.NewReader(b.Data))
	default:
		return nil, fmt.Errorf("the content encoding %.20q is not supported: use gzip", b.Encoding)
	}
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(reader, MaxBodyBytes+1))
	}
	if len(data) > MaxBodyBytes {
		return nil, ErrTooLarge
	}
	if errors.Is(err, io.ErrUnexpectedEOF) {
		return data, nil
	}
	return data, err
}

type object = map[string]any

// member returns the value at a path in decoded JSON, or zero if it is absent or has another type.
func member[T any](v any, path ...string) T {
	for _, name := range path {
		o, _ := v.(object)
		v = o[name]
	}
	typed, _ := v.(T)
	return typed
}
