package usage_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func TestASessionWithoutPromptsStartsWithItsFirstResponse(t *testing.T) {
	g := txntest.New(t, usage.Consumer(nil))
	create := func(n *pb.Node) {
		plan := &txn.Plan{Steps: []*txn.Step{{RecordWrite: txn.Create(n)}}}
		write := txntest.Must(g.Begin(t.Context(), nil))(t)
		txntest.Must(write.Run(func(*txn.Snapshot) (*txn.Plan, error) { return plan, nil }))(t)
	}
	id := txn.NewID()
	session := &pb.Node{Id: id, SessionId: id, Type: pb.NodeType_NODE_TYPE_SESSION}
	session.NodeData = &pb.Node_Session{Session: &pb.Session{Id: id}}
	create(session)
	for _, day := range []int{20, 10} { // the earlier call arrives last
		at := time.Date(2020, time.March, day, 0, 0, 0, 0, time.UTC)
		response := &pb.ResponseNode{Id: txn.NewID(), Timestamp: timestamppb.New(at), TokenUsage: &pb.TokenUsage{}}
		call := &pb.Node{
			Id: response.Id, SessionId: id, Type: pb.NodeType_NODE_TYPE_RESPONSE,
			NodeData: &pb.Node_Response{Response: response}, Recording: &pb.Recording{Call: &pb.ModelCall{}},
		}
		create(txntest.Must(call, graph.CheckRecorded(call))(t))
		req := &pb.ListSessionSummariesRequest{After: timestamppb.New(at), Before: timestamppb.New(at.Add(time.Hour))}
		got := txntest.Must((&usage.Service{Graph: g}).ListSessionSummaries(t.Context(), req))(t).Sessions
		if len(got) != 1 || !got[0].StartedAt.AsTime().Equal(at) {
			t.Errorf("sessions that start at %v: got %v, want one", at, got)
		}
	}
}
