package cli

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAListSaysThatItStoppedEarlyUnlessItFollowsEveryPage(t *testing.T) {
	type reply = pb.ListCallsResponse
	calls := []*pb.CallSummary{{CallId: "found"}}
	pages := map[string]*reply{
		"":  {NextPageToken: "2", StoppedEarly: new(true), Warnings: []string{"masked"}},
		"2": {NextPageToken: "3", StoppedEarly: new(true), Warnings: []string{"masked", "expired"}},
		"3": {Calls: calls},
	}
	list := func(_ context.Context, req *pb.ListCallsRequest, _ ...grpc.CallOption) (*reply, error) {
		return proto.CloneOf(pages[req.PageToken]), nil
	}
	for all, want := range map[bool]*reply{false: pages[""], true: {Calls: calls, Warnings: []string{"masked", "expired"}}} {
		var stderr strings.Builder
		c := &Call{Program: &Program{}}
		c.Stderr = &stderr
		got, err := ReadList(t.Context(), c, list, &pb.ListCallsRequest{}, all)
		if err != nil || !proto.Equal(got, want) || strings.Contains(stderr.String(), "--all") == all {
			t.Errorf("all %v: got %v, %v and %q; want %v", all, got, err, stderr.String(), want)
		}
	}
}
