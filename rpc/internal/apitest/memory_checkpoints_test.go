package apitest

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

func blobOf(data string, refs ...[]byte) *pb.CheckpointBlob {
	sum := sha256.Sum256(slices.Concat([]byte{0, 0, 0, byte(len(refs))}, slices.Concat(refs...), []byte(data)))
	return &pb.CheckpointBlob{Digest: sum[:16], Data: []byte(data), Refs: refs}
}

// wantCheckpoints compares "id text" of each checkpoint that checkpointOf made, read page by page.
func (r *rig) wantCheckpoints(thread string, want ...string) {
	r.t.Helper()
	for _, namespace := range []*string{nil, proto.String("")} {
		var got []string
		for req := (&pb.ListCheckpointsRequest{Thread: thread, Namespace: namespace, Limit: 2}); ; {
			page := must[*pb.ListCheckpointsResponse](r.t)(r.checkpoints().List(r.ctx(), req))
			for pair := range slices.Chunk(page.Records, 2) {
				get := &pb.GetCheckpointBlobsRequest{Thread: thread, Digests: pair[0].Refs}
				blobs := must[*pb.GetCheckpointBlobsResponse](r.t)(r.checkpoints().GetBlobs(r.ctx(), get)).Blobs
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

func (r *rig) pruneError(thread string) error {
	_, err := r.checkpoints().Delete(r.ctx(), &pb.DeleteCheckpointsRequest{Thread: thread, KeepLatest: true})
	return err
}

func TestABlobCannotBeDeletedAsANode(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.putCheckpoints(checkpointOf("t", "1", "text"))
	_, err := r.DeleteNode(r.ctx(), &pb.DeleteNodeRequest{NodeId: r.nodesOf(pb.NodeType_NODE_TYPE_CHECKPOINT_BLOB)[0].Id})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", "node_id")
}

//test:norace
func TestCheckpointsFollowTheirSession(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	id := f.turn("t", "q", "a:a").SessionId
	if got := f.putCheckpoints(checkpointOf("t", "1", "zebra")); got != id {
		t.Fatalf("the thread has session %s, want that of its key, %s", got, id)
	}
	must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: id}))
	f.turn("t", "next", "a:session")
	f.putCheckpoints(checkpointOf("t", "2", "zebra"))

	other := startOtherCluster(t, fsm.FeatureLevel)
	other.take(f.lines())
	other.wantCheckpoints("t", "2 zebra", "1 zebra")
	restored, _ := restoreWith(t, f.backUp(), nil)
	restored.wantCheckpoints("t", "2 zebra", "1 zebra")

	f.archiveNow(id)
	f.sweep()
	if found := f.remains("zebra"); len(found) > 0 {
		t.Errorf("archived content is in %v", found)
	}
	f.wantCheckpoints("t", "2 zebra", "1 zebra")

	must[proto.Message](t)(f.DeleteSession(f.ctx(), &pb.DeleteSessionRequest{SessionId: id}))
	f.wantCheckpoints("t")
	f.sweep()
	if found := f.remains("zebra"); len(found) > 0 {
		t.Errorf("deleted content is in %v", found)
	}
	f.checkState()
}

func TestAPutFromBeforeTheDeletionOfItsThreadIsRefused(t *testing.T) {
	t.Parallel()
	r := start(t)
	put := func(id, generation string) (*pb.PutCheckpointsResponse, error) {
		req := checkpointOf("t", id, "state")
		req.Generation = generation
		return r.checkpoints().Put(r.ctx(), req)
	}
	for _, deleted := range []string{"thread", "thread", "session"} {
		first := must[*pb.PutCheckpointsResponse](t)(put("1", ""))
		must[*pb.PutCheckpointsResponse](t)(put("2", first.Generation))
		if err := r.pruneError("t"); err != nil {
			t.Fatal(err)
		}
		listed := must[*pb.ListCheckpointsResponse](t)(r.checkpoints().List(r.ctx(), &pb.ListCheckpointsRequest{Thread: "t"}))
		if listed.Generation != first.Generation {
			t.Errorf("after a prune the generation is %q, want %q", listed.Generation, first.Generation)
		}
		if deleted == "session" {
			r.deleted(first.SessionId)
		} else {
			must[*pb.DeleteCheckpointsResponse](t)(r.checkpoints().Delete(r.ctx(), &pb.DeleteCheckpointsRequest{Thread: "t"}))
		}
		if _, err := put("3", first.Generation); fixture.InfoOf(err).GetReason() != "THREAD_DELETED" {
			t.Errorf("put after the deletion of the %s: %v, want THREAD_DELETED", deleted, err)
		}
		r.wantCheckpoints("t")
	}
}

//test:norace
func TestALegalHoldKeepsCheckpoints(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	hold := func(id string) {
		must[proto.Message](t)(graphgrpc.NewArchiveServiceClient(f.conn).Hold(f.ctx(), &pb.HoldSessionRequest{SessionId: id, Reason: "case 7"}))
	}
	hold(f.turn("t", "q", "a:a").SessionId)
	hold(f.putCheckpoints(checkpointOf("t", "1", "one")))
	f.putCheckpoints(checkpointOf("t", "2", "two"))
	_, replaced := f.checkpoints().Put(f.ctx(), checkpointOf("t", "2", "changed"))
	for _, err := range []error{replaced, f.pruneError("t")} {
		wantRefusal(t, err, codes.FailedPrecondition, "LEGAL_HOLD", "legal hold")
	}
	f.wantCheckpoints("t", "2 two", "1 one")
}

func TestErasureCoversCheckpointsAndTheirCopies(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.usePlugins(maskingHost(t))
	first, copied := checkpointOf("t", "1", "zebra"), checkpointOf("copy", "1", "zebra")
	first.SessionMetadata, copied.SourceThread = map[string]string{"user": dave}, "t"
	f.putCheckpoints(first)
	f.putCheckpoints(copied)
	f.putCheckpoints(checkpointOf("kept", "1", "kept"))
	backup := f.backUp()
	restored, _ := restoreWith(t, backup, []receipt.Receipt{f.eraseNow(eraseUser(dave))})
	for _, g := range []*forgetful{f, restored} {
		g.wantCheckpoints("copy")
		g.wantCheckpoints("kept", "1 kept")
		if found := g.remains("zebra"); len(found) > 0 {
			t.Errorf("left: %v", found)
		}
	}
	late := checkpointOf("t", "2", "too late")
	late.ContinuesFrom = timestamppb.New(time.Unix(1, 0))
	_, err := f.checkpoints().Put(f.ctx(), late)
	if wantRefusal(t, err, codes.FailedPrecondition, "SESSION_ERASED", "was erased"); f.logged("too late") > 0 {
		t.Error("the log has a checkpoint that continues an erased one")
	}
	f.putCheckpoints(checkpointOf("t", "3", "new"))
	f.wantCheckpoints("t", "3 new")
}

func TestErasureFindsASessionByEachValueThatWasSent(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	put := func(thread, id, source, user string) {
		req := checkpointOf(thread, id, "zebra")
		if req.SourceThread = source; user != "" {
			req.SessionMetadata = map[string]string{"user": user}
		}
		f.putCheckpoints(req)
	}
	put("source", "1", "", "cy")
	put("shared", "1", "", "dan")
	put("shared", "2", "", "fay")
	put("shared", "3", "", "cy")
	put("existing target", "1", "", "eve")
	put("existing target", "2", "source", "")
	put("new target", "1", "source", "eve")
	for i := range 2 * subject.MaxValues { // a key that changes with every call must not crowd out the user
		f.record(obj{"session_key": "calls", "input": "zebra", "session_metadata": obj{"user": "dan", "turn": strconv.Itoa(i)}})
	}
	f.record(obj{"session_key": "calls", "input": "zebra", "session_metadata": obj{"user": "cy"}})
	kept := checkpointOf("kept", "1", "kept")
	kept.SessionMetadata = map[string]string{"user": "dan"}
	f.putCheckpoints(kept)
	backup := f.backUp()
	restored, _ := restoreWith(t, backup, []receipt.Receipt{f.eraseNow(eraseUser("cy"))})
	for _, g := range []*forgetful{f, restored} {
		g.wantCheckpoints("kept", "1 kept")
		if found := g.remains("zebra"); len(found) > 0 {
			t.Errorf("left: %v", found)
		}
	}
}
