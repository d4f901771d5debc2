package usage_test

import (
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

func TestUsageByUserCostsTheSameWithMoreSessions(t *testing.T) {
	const users = 5
	var costs []float64
	for _, sessions := range []int64{50, 500} {
		g, plan := txntest.New(t, usage.Consumer(nil)), &txn.Plan{}
		for i := range sessions {
			id, metadata := txn.NewID(), map[string]string{"user_id": fmt.Sprint(i % users)}
			response := &pb.ResponseNode{Id: txn.NewID(), Content: "a", TokenUsage: &pb.TokenUsage{}}
			session := &pb.Node{Id: id, SessionId: id, Type: pb.NodeType_NODE_TYPE_SESSION}
			session.NodeData = &pb.Node_Session{Session: &pb.Session{Id: id, Metadata: metadata}}
			call := &pb.Node{Id: response.Id, SessionId: id, Type: pb.NodeType_NODE_TYPE_RESPONSE}
			call.NodeData, call.Recording = &pb.Node_Response{Response: response}, &pb.Recording{Call: &pb.ModelCall{}}
			txntest.Must(call, graph.CheckRecorded(call))(t) // it fills in the defaults
			plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Create(session)}, &txn.Step{RecordWrite: txn.Create(call)})
		}
		write := txntest.Must(g.Begin(t.Context(), nil))(t)
		txntest.Must(write.Run(func(*txn.Snapshot) (*txn.Plan, error) { return plan, nil }))(t)
		var reply *pb.UsageResponse
		req := &pb.UsageRequest{GroupBy: []string{"user"}}
		query := func() { reply = txntest.Must((&usage.Service{Graph: g}).Usage(t.Context(), req))(t) }
		costs = append(costs, testing.AllocsPerRun(3, query))
		if len(reply.Rows) != users || reply.Rows[0].Calls != sessions/users || reply.Scanned {
			t.Errorf("%d sessions: got %v", sessions, reply)
		}
		req.GroupBy = []string{"metadata.user_id"}
		req.Metadata = map[string]string{"user_id": "1"}
		query()
		if len(reply.Rows) != 1 || reply.Total.Calls != sessions/users {
			t.Errorf("%d sessions, one user: got %v", sessions, reply)
		}
	}
	t.Logf("allocations: %.0f at 50 sessions, %.0f at 500", costs[0], costs[1])
	if costs[1] > 2*costs[0] {
		t.Error("ten times the sessions cost more than twice as much")
	}
}
