package txn_test

import (
	"testing"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// After the first erasure, the proposer finds the missing session instead of the state machine.
func TestAKeyedWriteIsPlannedAgainIfItsSessionIsDeleted(t *testing.T) {
	for name, hasErased := range map[string]bool{"before any erasure": false, "after an erasure": true} {
		t.Run(name, func(t *testing.T) {
			g := txntest.New(t)
			if hasErased {
				set := &logpb.SetErasure{Erasure: &logpb.Erasure{
					Name: txn.NewID(), OfTenant: 1, Step: logpb.ErasureStep_ERASURE_STEP_DELETING,
					Sessions: []*logpb.ErasedSession{{Id: txn.NewID(), Position: 1}}, Started: g.Now.UnixNano(),
				}}
				txntest.Must(g.ProposeInternal(t.Context(), 0, &logpb.Command{Operation: &logpb.Command_SetErasure{SetErasure: set}}))(t)
			}
			begin := func() *txn.Txn {
				return txntest.Must(g.Begin(g.Keyed("key"), &pb.RecordCallRequest{}))(t)
			}
			id := txn.NewID()
			session := &pb.Node{Id: id, Type: stored.SessionType, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id}}}
			plans := 0
			_, err := begin().Run(func(*txn.Snapshot) (*txn.Plan, error) {
				plans++
				plan := &txn.Plan{Final: true, ResultID: id, Steps: []*txn.Step{{RecordWrite: txn.Create(session)}}}
				if plans == 1 {
					deleted := &txn.Guard{ID: txn.NewID(), Guarded: true}
					plan.Sessions = []*txn.Guard{deleted}
				}
				return plan, nil
			})
			if err != nil || plans != 2 {
				t.Fatalf("got error %v after %d plans, want success after 2", err, plans)
			}
			if replayed := begin().Replayed; replayed == nil || txn.FirstNode(*replayed).GetId() != id {
				t.Errorf("a retry got %v, want the session of the second plan", replayed)
			}
		})
	}
}
