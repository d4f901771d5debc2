package compression

import (
	"compress/zlib"
	"io"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/grpc/encoding"
)

// A gRPC server has an option for only one decompressor, which is gzip. It finds others in a registry of the process, which
// may be written only during initialization.
var _ = registerGRPC()

// registerGRPC registers deflate, which Python's exporter offers, and zstd, which the Collector and Rust's do. It keeps a
// compressor that the program has registered itself.
func registerGRPC() struct{} {
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	for name, newEncoder := range map[string]func() any{
		"deflate": func() any { return zlib.NewWriter(nil) },
		"zstd": func() any {
			w, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(minWindowBytes)) // the options are valid
			return w
		},
	} {
		if encoding.GetCompressor(name) == nil {
			encoding.RegisterCompressor(&compressor{name: name, slots: slots, encoders: sync.Pool{New: newEncoder}})
		}
	}
	return struct{}{}
}

// A compressor implements [encoding.Compressor]. gRPC stops reading at its limit for a message, and closes the reader.
type compressor struct {
	name string
	// slots bounds the messages that are decompressed at once. Each has arrived in full, so no holder waits for a peer.
	slots    chan struct{}
	encoders sync.Pool
}

type encoder interface {
	io.WriteCloser
	Reset(io.Writer)
}

type closeFunc func() error

func (f closeFunc) Close() error { return f() }

func (c *compressor) Name() string { return c.name }

func (c *compressor) Compress(to io.Writer) (io.WriteCloser, error) {
	w := c.encoders.Get().(encoder)
	w.Reset(to)
	finish := func() error {
		defer c.encoders.Put(w)
		return w.Close()
	}
	return struct {
		io.Writer
		closeFunc
	}{w, finish}, nil
}

func (c *compressor) Decompress(compressed io.Reader) (io.Reader, error) {
	r, _, err := NewReader(c.name, compressed)
	if err != nil {
		return nil, err
	}
	c.slots <- struct{}{}
	release := func() error {
		<-c.slots
		return nil
	}
	return struct {
		io.Reader
		closeFunc
	}{r, release}, nil
}
