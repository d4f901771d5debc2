package admission

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// compressed returns size zero bytes, compressed.
func compressed(t *testing.T, size int) []byte {
	t.Helper()
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// blockingReader blocks its first Read until it is unblocked, and counts the readers that got that far.
type blockingReader struct {
	io.Reader
	reading *int
	unblock chan struct{}
}

func (r *blockingReader) Read(b []byte) (int, error) {
	if r.unblock != nil {
		*r.reading++
		<-r.unblock
		r.unblock = nil
	}
	return r.Reader.Read(b)
}

// All requests are decompressed eventually, and a truncated one frees its slot too.
func TestConcurrentDecompressionIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, slots = 7, 1
		u, reading, unblock, done := make(decompressor, slots), 0, make(chan struct{}), make(chan error, calls)
		for i := range calls {
			body := compressed(t, 1000)
			if i%2 == 1 {
				body = body[:len(body)/2]
			}
			go func() {
				_, err := u.Do(&blockingReader{bytes.NewReader(body), &reading, unblock})
				done <- err
			}()
		}
		truncated := 0
		for i := range calls {
			synctest.Wait()
			if reading != i+slots {
				t.Fatalf("%d are decompressed at once", reading-i)
			}
			unblock <- struct{}{}
			if err := <-done; errors.Is(err, io.ErrUnexpectedEOF) {
				truncated++
			} else if err != nil {
				t.Error(err)
			}
		}
		if truncated != calls/2 {
			t.Errorf("%d are reported as truncated", truncated)
		}
	})
}

// Compressed calls wait for a slot of the decompressor. Uncompressed calls do not.
func TestCompressedCallsWaitForTheirTurn(t *testing.T) {
	s := New(testConfig()).NewGRPCServer(exhausted)
	client, get := graphgrpc.NewMemoryGraphServiceClient(serve(t, s)), &pb.GetNodeRequest{NodeId: "n"}
	for range cap(s.decompressor) {
		s.decompressor <- struct{}{}
	}
	short, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := client.GetNode(short, get, grpc.UseCompressor(Compression)); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("a compressed call that has no turn: %v", err)
	}
	if _, err := client.GetNode(t.Context(), get); err != nil {
		t.Errorf("a call that is not compressed: %v", err)
	}
	for range cap(s.decompressor) {
		<-s.decompressor
	}
	if _, err := client.GetNode(t.Context(), get, grpc.UseCompressor(Compression)); err != nil {
		t.Errorf("a compressed call that has its turn: %v", err)
	}
}

// One byte past the limit is enough to see that a message is too large.
//
//test:norace
func TestDecompressionStopsAtTheSizeLimit(t *testing.T) {
	got, err := make(decompressor, 1).Do(bytes.NewReader(compressed(t, maxExportBytes+graph.MaxRequestBytes)))
	if err != nil || len(got) != maxExportBytes+1 {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}
