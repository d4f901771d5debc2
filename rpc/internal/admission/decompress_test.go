package rpc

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
)

// packed is so many bytes, compressed.
func packed(t *testing.T, size int) []byte {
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

// heldReader is not read before it is let go, and counts those that are.
type heldReader struct {
	io.Reader
	reading *int
	letGo   chan struct{}
}

func (r *heldReader) Read(b []byte) (int, error) {
	if r.letGo != nil {
		*r.reading++
		<-r.letGo
		r.letGo = nil
	}
	return r.Reader.Read(b)
}

// TestFewRequestsAreUnpackedAtOnce, and all in the end, those among them that do not unpack.
func TestFewRequestsAreUnpackedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const calls, room = 7, 1
		u, reading, letGo, done := make(unpacker, room), 0, make(chan struct{}), make(chan error, calls)
		for i := range calls {
			body := packed(t, 1000)
			if i%2 == 1 {
				body = body[:len(body)/2]
			}
			go func() {
				_, err := u.Do(&heldReader{bytes.NewReader(body), &reading, letGo})
				done <- err
			}()
		}
		damaged := 0
		for i := range calls {
			synctest.Wait()
			if reading != i+room {
				t.Fatalf("%d are unpacked at once", reading-i)
			}
			letGo <- struct{}{}
			if err := <-done; errors.Is(err, io.ErrUnexpectedEOF) {
				damaged++
			} else if err != nil {
				t.Error(err)
			}
		}
		if damaged != calls/2 {
			t.Errorf("%d are damaged", damaged)
		}
	})
}

// TestCompressedCallsWaitForTheirTurn, and others do not.
func TestCompressedCallsWaitForTheirTurn(t *testing.T) {
	r := start(t)
	get := &pb.GetNodeRequest{NodeId: r.session().Id}
	for range cap(r.server.unpacking) {
		r.server.unpacking <- struct{}{}
	}
	short, cancel := context.WithTimeout(r.ctx(), 300*time.Millisecond)
	defer cancel()
	if _, err := r.GetNode(short, get, grpc.UseCompressor(compression)); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("a compressed call that has no turn: %v", err)
	}
	if _, err := r.GetNode(r.ctx(), get); err != nil {
		t.Errorf("a call that is not compressed: %v", err)
	}
	for range cap(r.server.unpacking) {
		<-r.server.unpacking
	}
	if _, err := r.GetNode(r.ctx(), get, grpc.UseCompressor(compression)); err != nil {
		t.Errorf("a compressed call that has its turn: %v", err)
	}
}

// TestNoMoreIsUnpackedThanNeeded to see that a message is larger than any may be.
func TestNoMoreIsUnpackedThanNeeded(t *testing.T) {
	got, err := make(unpacker, 1).Do(bytes.NewReader(packed(t, 3*graph.MaxRequestBytes)))
	if err != nil || len(got) != graph.MaxRequestBytes+1 {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}
