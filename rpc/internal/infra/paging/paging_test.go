package paging

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestPages(t *testing.T) {
	next := map[string]string{"": "a", "a": "b", "b": "", "c": "unknown", "stuck": "stuck"}
	for _, tt := range []struct {
		from      string
		stopAfter int32
		sent      string // token/limit of each request
		errors    int
	}{
		{from: "", sent: "/0 a/1 b/2 "},
		{from: "b", sent: "b/0 "},
		{from: "", stopAfter: 2, sent: "/0 a/1 "},
		{from: "c", sent: "c/0 unknown/1 ", errors: 1},
		{from: "stuck", sent: "stuck/0 ", errors: 1},
	} {
		sent := ""
		list := func(_ context.Context, req *pb.QueryRequest, _ ...grpc.CallOption) (*pb.QueryResponse, error) {
			sent += fmt.Sprintf("%s/%d ", req.PageToken, req.Limit)
			token, ok := next[req.PageToken]
			if !ok {
				return nil, errors.New("invalid token")
			}
			return &pb.QueryResponse{NextPageToken: token}, nil
		}
		req := &pb.QueryRequest{PageToken: tt.from}
		failures := 0
		for page, err := range Pages(t.Context(), list, req) {
			if err != nil {
				failures++
				continue
			}
			page.Reset()
			req.Limit++
			if req.Limit == tt.stopAfter {
				break
			}
		}
		if sent != tt.sent || failures != tt.errors || req.PageToken != tt.from {
			t.Errorf("%+v: sent %q, got %d errors, and the request has token %q", tt, sent, failures, req.PageToken)
		}
	}
}
