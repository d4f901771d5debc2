package mcp

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// olderServer has no Resolve, and one session whose id is "found". Its other replies are empty.
type olderServer struct{ grpc.ClientConnInterface }

func (olderServer) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	switch reply := reply.(type) {
	case *pb.ResolveResponse:
		return status.Error(codes.Unimplemented, "unknown method")
	case *pb.UsageResponse:
		return status.Error(codes.InvalidArgument, "unknown dimension")
	case *pb.ListSessionSummariesResponse:
		reply.Sessions = []*pb.SessionSummary{{Id: "found"}}
	}
	return nil
}

func TestAnOlderServerResolvesKeysAndGetsNoUser(t *testing.T) {
	c := &Client{Conn: olderServer{}}
	if page, err := c.getSession(t.Context(), sessionInput{Session: "chat"}); err != nil || page.SessionID != "found" {
		t.Errorf("got %+v, %v", page, err)
	}
	_, session := c.getSession(t.Context(), sessionInput{Session: "chat", User: "ada"})
	_, list := c.listMemories(t.Context(), listInput{User: "ada"})
	_, recall := c.recall(t.Context(), recallInput{Query: "tea", User: "ada"})
	_, profile := c.recall(t.Context(), recallInput{Query: "tea", Profile: true})
	_, remember := c.remember(t.Context(), rememberInput{Text: "Likes tea", User: "ada"})
	for _, err := range []error{session, list, recall, profile, remember} {
		if !strings.Contains(fmt.Sprint(err), "too old") {
			t.Errorf("with a user: got %v, want a refusal", err)
		}
	}
}
