package rpc

import (
	"fmt"
	"io"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// compression names what requests may be compressed with besides nothing.
const compression = gzip.Name

// An unpacker unpacks requests, as many at a time as it has room: each may be a thousand times as large as what came, which is known, and
// counted, only when it is unpacked. What waits is still packed, and what is unpacked has come in full, so that nobody waits for a peer.
type unpacker chan struct{}

// Type is the compression.
func (unpacker) Type() string { return compression }

// Do unpacks a message, and no more of it than shows that it is too large.
func (u unpacker) Do(packed io.Reader) (message []byte, err error) {
	u <- struct{}{}
	defer func() { <-u }()
	r, err := encoding.GetCompressor(compression).Decompress(packed)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", compression, err)
	}
	if c, ok := r.(io.Closer); ok {
		defer c.Close() // it goes back to where it is taken from
	}
	return io.ReadAll(io.LimitReader(r, graph.MaxRequestBytes+1))
}
