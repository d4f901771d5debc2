package apitest

import (
	"strconv"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
)

// This also holds on a node that has not yet applied a write acknowledged by another. The log's barrier simulates
// catching up.
func TestARetryReturnsTheCurrentRecord(t *testing.T) {
	t.Parallel()
	r := start(t)
	s := r.session()
	req := &pb.AddPromptRequest{SessionId: s.Id, Content: "first words"}
	p := must[*pb.PromptNode](t)(r.AddPrompt(r.ctx(keyIdempotency, "k"), req))
	changed := proto.CloneOf(p)
	changed.Content = "other words"
	elsewhere := must[[]byte](t)(encodeUpdate(&pb.Node{Id: p.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, NodeData: &pb.Node_Prompt{Prompt: changed}}))
	r.log.Set(func() {
		r.log.Fault = func() error {
			r.log.Fault = nil
			return r.log.ApplyLocked(elsewhere).Err
		}
	})
	again := must[*pb.PromptNode](t)(r.AddPrompt(r.ctx(keyIdempotency, "k"), req))
	if again.Id != p.Id || again.Content != changed.Content {
		t.Errorf("retry is told %v, want %v", again, changed)
	}
	_, err := r.AddPrompt(r.ctx(keyIdempotency, "k"), &pb.AddPromptRequest{SessionId: s.Id, Content: "another request"})
	fixture.RefusedWith(t, err, codes.InvalidArgument, "", keyIdempotency)
}

// A recorded history does not show which calls were retries, so its checker accepts a later revision from all of them.
func TestOnlyARetryReportsALaterRevisionThanItsEvents(t *testing.T) {
	t.Parallel()
	r := start(t)
	stream, _ := r.events(&pb.StreamEventsRequest{})
	create := func(key string) uint64 {
		var header metadata.MD
		must[*pb.Session](t)(r.CreateSession(r.ctx(keyIdempotency, key), &pb.CreateSessionRequest{}, grpc.Header(&header)))
		return must[uint64](t)(strconv.ParseUint(header.Get(headerRevision)[0], 10, 64))
	}
	first, second, again, third := create("first"), create("second"), create("first"), create("third")
	if again < second {
		t.Errorf("the retry is told revision %d, after %d", again, second)
	}
	events := take(t, stream, 3)
	for i, want := range []uint64{first, second, third} {
		if events[i].Revision != want {
			t.Errorf("write %d is told revision %d, its event is of %d", i, want, events[i].Revision)
		}
	}
}

// The node has applied later writes by the time the reply is sent.
func TestAWriteAmongOthersReportsItsOwnRevision(t *testing.T) {
	t.Parallel()
	r := start(t)
	session := must[*pb.Session](t)(r.CreateSession(r.ctx(), &pb.CreateSessionRequest{}))
	request := &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: session.Id, Content: "q"}}}}
	var writers sync.WaitGroup
	for range 32 {
		writers.Go(func() {
			for range 50 {
				var header metadata.MD
				node, err := r.CreateNode(r.ctx(), request, grpc.Header(&header))
				if told := header.Get(headerRevision); err != nil || told[0] != strconv.FormatUint(node.Revision, 10) {
					t.Errorf("a node of revision %d is answered at %v: %v", node.GetRevision(), told, err)
					return
				}
			}
		})
	}
	writers.Wait()
}
