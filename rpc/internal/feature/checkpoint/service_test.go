package checkpoint_test

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/checkpoint"
)

type rig struct {
	*txntest.Graph
	t       *testing.T
	service *checkpoint.Service
}

func start(t *testing.T) *rig {
	g := txntest.New(t, checkpoint.Consumer())
	return &rig{Graph: g, t: t, service: &checkpoint.Service{Graph: g}}
}

func blobOf(data string, refs ...[]byte) *pb.CheckpointBlob {
	sum := sha256.Sum256(slices.Concat([]byte{0, 0, 0, byte(len(refs))}, slices.Concat(refs...), []byte(data)))
	return &pb.CheckpointBlob{Digest: sum[:16], Data: []byte(data), Refs: refs}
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
	return txntest.Must(r.service.Put(r.t.Context(), req))(r.t).SessionId
}

// wantCheckpoints compares "id text" of each checkpoint that checkpointOf made, read page by page.
func (r *rig) wantCheckpoints(thread string, want ...string) {
	r.t.Helper()
	for _, namespace := range []*string{nil, proto.String("")} {
		var got []string
		for req := (&pb.ListCheckpointsRequest{Thread: thread, Namespace: namespace, Limit: 2}); ; {
			page := txntest.Must(r.service.List(r.t.Context(), req))(r.t)
			for pair := range slices.Chunk(page.Records, 2) {
				get := &pb.GetCheckpointBlobsRequest{Thread: thread, Digests: pair[0].Refs}
				blobs := txntest.Must(r.service.GetBlobs(r.t.Context(), get))(r.t).Blobs
				got = append(got, fmt.Sprintf("%s %s", pair[1].CheckpointId, blobs[1].Data))
			}
			if req.PageToken = page.NextPageToken; req.PageToken == "" {
				break
			}
		}
		if !slices.Equal(got, want) {
			r.t.Errorf("thread %s has %q, want %q", thread, got, want)
		}
	}
}

func TestCheckpointsAreOrderedByIDAndPruningFreesWhatOnlyTheyUsed(t *testing.T) {
	r := start(t)
	for _, c := range [][2]string{{"x2", "old"}, {"x3", "replaced"}, {"1", "shared"}, {"x1", "old"}, {"x3", "shared"}, {"x3", "shared"}} {
		req := checkpointOf("t", c[0], c[1])
		req.Records[1].Refs = nil
		r.putCheckpoints(req)
	}
	r.wantCheckpoints("t", "x3 shared", "x2 old", "x1 old", "1 shared")
	txntest.Must(r.service.Delete(t.Context(), &pb.DeleteCheckpointsRequest{Thread: "t", KeepLatest: true}))(t)
	r.wantCheckpoints("t", "x3 shared")
	if n := r.Count(pb.NodeType_NODE_TYPE_CHECKPOINT_BLOB); n != 2 {
		t.Errorf("%d blobs are left, want 2", n)
	}
}

func TestBadCheckpointsAreRefusedWhole(t *testing.T) {
	r := start(t)
	for field, spoil := range map[string]func(*pb.PutCheckpointsRequest){
		"thread":                   func(p *pb.PutCheckpointsRequest) { p.Thread = strings.Repeat("x", 4097) },
		"blobs[1].digest":          func(p *pb.PutCheckpointsRequest) { p.Blobs[1].Data = nil },
		"records[1].checkpoint_id": func(p *pb.PutCheckpointsRequest) { p.Records[1].CheckpointId = "" },
		"records[0].data":          func(p *pb.PutCheckpointsRequest) { p.Records[0].Data = make([]byte, 1<<20) },
		"session_metadata":         func(p *pb.PutCheckpointsRequest) { p.SessionMetadata = map[string]string{"session_key": "x"} },
	} {
		req := checkpointOf("t", "1", "text")
		spoil(req)
		_, err := r.service.Put(r.t.Context(), req)
		r.WantRefusal(err, graph.Invalid, field)
	}
	r.putCheckpoints(checkpointOf("other", "1", "text"))
	req := checkpointOf("t", "1", "text")
	req.Blobs = req.Blobs[1:]
	_, err := r.service.Put(r.t.Context(), req)
	r.WantRefusal(err, graph.Precondition, "BLOB_MISSING")
	if n := r.Count(pb.NodeType_NODE_TYPE_SESSION); n != 1 {
		t.Errorf("%d sessions, want only that of the other thread", n)
	}
}

func TestARetriedPutDoesNotUndoADeletion(t *testing.T) {
	r := start(t)
	first := txntest.Must(r.service.Put(r.Keyed("k"), checkpointOf("t", "1", "old")))(t)
	r.putCheckpoints(checkpointOf("t", "2", "new"))
	txntest.Must(r.service.Delete(t.Context(), &pb.DeleteCheckpointsRequest{Thread: "t", KeepLatest: true}))(t)
	again := txntest.Must(r.service.Put(r.Keyed("k"), checkpointOf("t", "1", "old")))(t)
	if again.SessionId != first.SessionId {
		t.Errorf("the retry got session %q, want %s", again.SessionId, first.SessionId)
	}
	r.wantCheckpoints("t", "2 new")
}
