package load

import (
	"context"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// fakePrompts answers RecordCall with a prompt's id, and stores nothing.
type fakePrompts struct {
	graphgrpc.UnimplementedCallServiceServer
}

func (fakePrompts) RecordCall(_ context.Context, r *pb.RecordCallRequest) (*pb.RecordCallResponse, error) {
	return &pb.RecordCallResponse{PromptId: r.CallId}, nil
}

// fakeMemories recalls the user's memories that the query contains, if the request is of the expected kind.
type fakeMemories struct {
	graphgrpc.UnimplementedMemoryServiceServer
	profile bool
	lose    bool
	mu      sync.Mutex
	byUser  map[string][]string
}

func (f *fakeMemories) Batch(_ context.Context, r *pb.BatchMemoriesRequest) (*pb.BatchMemoriesResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, put := range r.Puts[btoi(f.lose):] {
		f.byUser[put.User] = append(f.byUser[put.User], put.Text)
	}
	return &pb.BatchMemoriesResponse{}, nil
}

func (f *fakeMemories) List(_ context.Context, r *pb.ListMemoriesRequest) (*pb.ListMemoriesResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	reply := &pb.ListMemoriesResponse{}
	for _, text := range f.byUser[r.User] {
		reply.Memories = append(reply.Memories, &pb.Memory{Text: text})
	}
	return reply, nil
}

func (f *fakeMemories) Recall(_ context.Context, r *pb.RecallRequest) (*pb.RecallResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	reply := &pb.RecallResponse{Items: []*pb.RecalledItem{{Kind: "user"}}}
	for _, text := range f.byUser[r.User] {
		if r.Profile == f.profile && strings.Contains(r.Q, text) {
			reply.Items = append(reply.Items, &pb.RecalledItem{Kind: "memory", Text: text})
		}
	}
	return reply, nil
}

func serveMemories(t *testing.T, f *fakeMemories) string {
	t.Helper()
	f.byUser = map[string][]string{}
	return serveWith(t, func(s *grpc.Server) {
		graphgrpc.RegisterCallServiceServer(s, fakePrompts{})
		graphgrpc.RegisterMemoryServiceServer(s, f)
	})
}

func TestMemoriesAreReadBack(t *testing.T) {
	_, err := Run(t.Context(), options(serveMemories(t, &fakeMemories{lose: true}), "recall"))
	if err == nil || !strings.Contains(err.Error(), "read back") {
		t.Error(err)
	}
}

func TestNoResultUnlessEveryRecallHasAMemory(t *testing.T) {
	for workload, profile := range map[string]bool{"recall": false, "profile": true} {
		stores := options(serveMemories(t, &fakeMemories{profile: profile}), workload)
		onlyAsks := stores
		onlyAsks.Preload = 0
		if err := untilItFails(t, onlyAsks); err == nil || !strings.Contains(err.Error(), "returned no memory") {
			t.Errorf("%s on an empty server: %v", workload, err)
		}
		untilAnswered(t, stores)
		untilAnswered(t, onlyAsks)
	}
}
