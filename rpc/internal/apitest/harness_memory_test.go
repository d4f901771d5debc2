package apitest

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func (r *rig) memories() graphgrpc.MemoryServiceClient {
	return graphgrpc.NewMemoryServiceClient(r.conn)
}

// putAt returns a put of a text, or of JSON if the value begins with a brace.
func putAt(path, value string, sources ...string) *pb.PutMemoryRequest {
	req := &pb.PutMemoryRequest{Namespace: memoryAt(path).Namespace, Key: memoryAt(path).Key, Text: value, SourceIds: sources}
	if strings.HasPrefix(value, "{") {
		req.Text, req.Json = "", value
	}
	return req
}

func (r *rig) putMemory(req *pb.PutMemoryRequest) *pb.Memory {
	r.t.Helper()
	return must[*pb.Memory](r.t)(r.memories().Put(r.ctx(), req))
}

func (r *rig) remember(path, value string, sources ...string) *pb.Memory {
	r.t.Helper()
	return r.putMemory(putAt(path, value, sources...))
}

// wantMemories checks the values of a list, which it reads in pages of two.
func (r *rig) wantMemories(req *pb.ListMemoriesRequest, want ...string) {
	r.t.Helper()
	var got []string
	for req.Limit, req.PageToken = 2, ""; ; {
		page := must[*pb.ListMemoriesResponse](r.t)(r.memories().List(r.ctx(), req))
		for _, m := range page.Memories {
			got = append(got, graph.MemoryValue(m))
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			break
		}
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("list %v: got %q, want %q", req, got, want)
	}
}

func (r *rig) checkpoints() graphgrpc.CheckpointServiceClient {
	return graphgrpc.NewCheckpointServiceClient(r.conn)
}

// checkpointOf returns a checkpoint and one task record, which reach a text through a blob of their own.
func checkpointOf(thread, id, text string) *pb.PutCheckpointsRequest {
	leaf := blobOf(text)
	inner := blobOf(id, leaf.Digest)
	return &pb.PutCheckpointsRequest{Thread: thread, Blobs: []*pb.CheckpointBlob{leaf, inner}, Records: []*pb.CheckpointRecord{
		{CheckpointId: id, Refs: [][]byte{inner.Digest}}, {CheckpointId: id, TaskId: "t", Refs: [][]byte{leaf.Digest}},
	}}
}

func (r *rig) putCheckpoints(req *pb.PutCheckpointsRequest) (sessionID string) {
	r.t.Helper()
	return must[*pb.PutCheckpointsResponse](r.t)(r.checkpoints().Put(r.ctx(), req)).SessionId
}
