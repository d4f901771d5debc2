package admission

import (
	"fmt"
	"io"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"
)

// Compression is the compression that the server's own decompressor reads. Package compression registers the others.
const Compression = gzip.Name

// A decompressor is a semaphore that bounds how many requests are decompressed at once. A request can grow a
// thousandfold, and its size is known and counted only afterwards. A waiting request is still compressed, and has
// arrived in full, so no holder of the semaphore waits for a peer.
type decompressor chan struct{}

// Type returns the name of the compression.
func (decompressor) Type() string { return Compression }

// Do decompresses a message. It stops one byte past the size limit, which is enough for gRPC to refuse it.
func (d decompressor) Do(compressed io.Reader) (message []byte, err error) {
	d <- struct{}{}
	defer func() { <-d }()
	r, err := encoding.GetCompressor(Compression).Decompress(compressed)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", Compression, err)
	}
	if c, ok := r.(io.Closer); ok {
		defer c.Close() // returns the reader to gRPC's pool
	}
	return io.ReadAll(io.LimitReader(r, maxExportBytes+1))
}
