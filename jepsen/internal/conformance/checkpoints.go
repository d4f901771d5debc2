package conformance

import (
	"crypto/sha256"
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func checkpoints(t *testing.T, e *Env) {
	client := graphgrpc.NewCheckpointServiceClient(e.Conn)
	ctx := t.Context()
	thread := unique("thread")
	sum := sha256.Sum256([]byte("\x00\x00\x00\x00state"))
	refs := [][]byte{sum[:16]}
	put := &graphpb.PutCheckpointsRequest{Thread: thread, Records: []*graphpb.CheckpointRecord{{CheckpointId: "1", Refs: refs}}}
	refusal(client.Put(ctx, put))(t, codes.FailedPrecondition)
	put.Blobs = []*graphpb.CheckpointBlob{{Digest: refs[0], Data: []byte("state")}}
	must(client.Put(ctx, put))(t)
	wantEqual(t, "listed", 1, len(must(client.List(ctx, &graphpb.ListCheckpointsRequest{Thread: thread}))(t).GetRecords()))
	get := &graphpb.GetCheckpointBlobsRequest{Thread: thread, Digests: refs}
	wantEqual(t, "blobs", 1, len(must(client.GetBlobs(ctx, get))(t).GetBlobs()))
	must(client.Delete(ctx, &graphpb.DeleteCheckpointsRequest{Thread: thread}))(t)
	refusal(client.GetBlobs(ctx, get))(t, codes.FailedPrecondition)
}
