package apitest

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

// The reader resumes with the token in the error, and misses nothing.
func TestAReaderThatWasCutOffGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, func(c *rpc.Config) { c.StallTimeout = 30 * time.Millisecond })
		s := r.session()
		want := map[string]bool{s.Id: true}
		for range 12 {
			want[r.prompt(s.Id, strings.Repeat("x", 100_000)).Id] = true
		}
		conn := r.dial(grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16))
		cutOff := func() float64 {
			return r.metric("memory_graph_grpc_requests_total", "method", "StreamQuery", "status", "ResourceExhausted")
		}
		stream := must[grpc.ServerStreamingClient[pb.Node]](t)(graphClient(conn).StreamQuery(r.ctx(), &pb.QueryRequest{SessionId: &s.Id}))
		must[metadata.MD](t)(stream.Header())
		r.await(func() bool { return cutOff() == 1 })
		token, cut := readOn(t, stream, want)
		if !cut || len(want) == 0 {
			t.Fatalf("cut off: %t, %d nodes are left", cut, len(want))
		}
		rest := must[grpc.ServerStreamingClient[pb.Node]](t)(r.StreamQuery(r.ctx(), &pb.QueryRequest{SessionId: &s.Id, PageToken: token}))
		if _, cut := readOn(t, rest, want); cut {
			t.Error("a reader that keeps up was cut off")
		}
		if len(want) != 0 {
			t.Errorf("missed %v", want)
		}
		r.await(func() bool { return r.server.Admission.Usage().Snapshots == 0 })
	})
}

// readOn reads a stream and deletes its nodes from want. It returns whether the stream was cut off, and the resume
// token, which is empty if that happened before the first node.
func readOn(t *testing.T, stream grpc.ServerStreamingClient[pb.Node], want map[string]bool) (token string, cut bool) {
	t.Helper()
	for {
		n, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return "", false
		case err == nil:
			delete(want, n.Id)
			continue
		case status.Code(err) != codes.ResourceExhausted:
			t.Fatal(err)
		}
		for _, d := range status.Convert(err).Details() {
			if info, ok := d.(*errdetails.ErrorInfo); ok && info.Reason == "READ_TOO_SLOWLY" {
				return info.Metadata["page_token"], true
			}
		}
		t.Fatalf("%v does not say where to go on", err)
	}
}

// A reader over the limit is refused with a retry hint.
func TestSnapshotsAreLimited(t *testing.T) {
	t.Parallel()
	r := start(t, func(c *rpc.Config) { c.MaxSnapshots = 1 })
	s := r.session()
	for range 6 {
		r.prompt(s.Id, strings.Repeat("x", 500_000))
	}
	conn := r.dial(grpc.WithInitialWindowSize(1<<16), grpc.WithInitialConnWindowSize(1<<16))
	first := must[grpc.ServerStreamingClient[pb.Node]](t)(graphClient(conn).StreamQuery(r.ctx(), &pb.QueryRequest{SessionId: &s.Id}))
	must[metadata.MD](t)(first.Header())
	second := must[grpc.ServerStreamingClient[pb.ExportResponse]](t)(r.transfer.Export(r.ctx(), &pb.ExportRequest{}))
	_, err := second.Recv()
	fixture.RefusedWith(t, err, codes.ResourceExhausted, admission.ErrTooManySnapshots.Error(), "")
	for err = nil; err == nil; _, err = first.Recv() {
	}
	if !errors.Is(err, io.EOF) {
		t.Error(err)
	}
	r.await(func() bool { return r.server.Admission.Usage().Snapshots == 0 })
	r.export()
}
