package events

import (
	"errors"
	"io"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

func TestInvalidSubscriptionsAreRefused(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	service := &Service{Engine: r.Engine}
	s := r.Session()
	foreign := "00000000-0000-4000-8000-000000000000"
	for _, c := range []struct {
		name   string
		req    *pb.StreamEventsRequest
		kind   graph.Kind
		field  string
		reason string
	}{
		{"no id", &pb.StreamEventsRequest{AfterEventId: "17"}, graph.Invalid, afterField, ""},
		{"both", &pb.StreamEventsRequest{AfterEventId: "17", FromBeginning: true}, graph.Invalid, "from_beginning", ""},
		{"lineage", &pb.StreamEventsRequest{AfterEventId: "00000002-0000000000000002-00000000"}, graph.Precondition, "", "LINEAGE_CHANGED"},
		{"future", &pb.StreamEventsRequest{AfterEventId: "00000001-00000000000000ff-00000000"}, graph.OutOfRange, "", "EVENT_NOT_YET"},
		{"no type", &pb.StreamEventsRequest{EventTypes: []pb.EventType{0}}, graph.Invalid, "event_types[0]", ""},
		{"unknown type", &pb.StreamEventsRequest{EventTypes: []pb.EventType{1, 77}}, graph.Invalid, "event_types[1]", ""},
		{"many types", &pb.StreamEventsRequest{EventTypes: make([]pb.EventType, 65)}, graph.Invalid, "event_types", ""},
		{"session", &pb.StreamEventsRequest{SessionId: proto.String("7")}, graph.Invalid, "session_id", ""},
		{"unknown session", &pb.StreamEventsRequest{SessionId: &foreign}, graph.NotFound, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := graphtest.Collect(t.Context(), service.StreamEvents, c.req)
			graphtest.WantRefusal(t, err, c.kind, "", c.field)
			if got := graphtest.Refusal(err).Reason; got != c.reason {
				t.Errorf("reason is %q, want %q", got, c.reason)
			}
		})
	}
	if _, err := graphtest.Collect(t.Context(), service.StreamEvents, &pb.StreamEventsRequest{AfterEventId: "00000002-0000000000000002-00000000"}); graphtest.Metadata(err)["lineage"] != "00000001" {
		t.Errorf("the current lineage is not named: %v", graphtest.Metadata(err))
	}
	for _, req := range []*pb.SubscribeRequest{{}, {SessionId: foreign}, {SessionId: s.Id, AfterEventId: "x"}} {
		if _, err := graphtest.Collect(t.Context(), service.SubscribeToSession, req); err == nil {
			t.Errorf("%v is served", req)
		}
	}
}

func TestALongFeedIsReadInChunks(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	service := &Service{Engine: r.Engine}
	s := r.Session()
	nodes := make([]*pb.Node, 700)
	for i := range nodes {
		nodes[i] = &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{SessionId: s.Id, Content: "x"}}}
	}
	txntest.Must(r.BatchCreateNodes(t.Context(), &pb.BatchCreateNodesRequest{Nodes: nodes}))(t)
	stream := &graphtest.Stream[pb.StreamEventsRequest, pb.Event]{Ctx: t.Context()}
	stream.OnSend = func() error {
		if len(stream.Replies) == 1+700+700+699 {
			return io.EOF
		}
		return nil
	}
	if err := service.StreamEvents(&pb.StreamEventsRequest{FromBeginning: true}, stream); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	got := stream.Replies
	seen := map[string]bool{}
	for _, e := range got {
		seen[e.Id] = true
	}
	if len(seen) != len(got) {
		t.Errorf("%d of %d events are duplicates", len(got)-len(seen), len(got))
	}
}

func FuzzEventID(f *testing.F) {
	const lineage = 0xabcdef01
	for _, text := range samples.Texts(f, 63) {
		f.Add(eventID(lineage, store.EventKey{Revision: graph.Revision(len(text)), Ordinal: uint32(text[0])}))
	}
	f.Fuzz(func(t *testing.T, text string) {
		if k, err := parseEventID(text, lineage); err == nil && eventID(lineage, k) != text {
			t.Errorf("event id %q is read as %v", text, k)
		}
	})
}
