package extract

import (
	"fmt"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A charge is a number of tokens on one day.
type charge struct{ day, tokens int64 }

// estimateTokens returns what is reserved for a call, and stays charged if its usage is never known.
func estimateTokens(input string) int64 {
	return int64(len(instructions)+len(input))/3 + maxOutputTokens
}

// A budget is the one node that counts a tenant's tokens.
type budget struct {
	node stored.Node
	// spent is the count of today. It begins again at 0 on a later day.
	spent charge
}

func readBudget(st *txn.Snapshot) (b budget, err error) {
	const secondsPerDay = 24 * 60 * 60
	b.spent.day = st.Now.Unix() / secondsPerDay
	for b.node, err = range stored.Walk(st.Graph, graph.Walk{Type: stored.BudgetType}) {
		break
	}
	if count := b.node.GetRecording().GetExtractionBudget(); count.GetDay() >= b.spent.day { // later if this node's clock is behind
		b.spent = charge{count.GetDay(), count.GetTokens()}
	}
	return b, err
}

// check refuses a model call once the budget is used up.
func (b budget) check(limit int64) error {
	if b.spent.tokens < limit {
		return nil
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: reasonBudget, Message: fmt.Sprintf(
		"extraction has used %d of the tenant's %d tokens for today: wait until 00:00 UTC, or raise EXTRACTION_DAILY_TOKENS", b.spent.tokens, limit)}
}

// add adds a charge, which may be negative, to a plan. One of an earlier day no longer counts.
func (b budget) add(st *txn.Snapshot, plan *txn.Plan, c charge) error {
	if c.day != b.spent.day || c.tokens == 0 {
		return nil
	}
	key := stored.PlainKey("extraction budget")
	n := &pb.Node{Id: b.node.GetId(), Type: stored.BudgetType, Recording: &pb.Recording{
		Keys: [][]byte{key},
		Kind: &pb.Recording_ExtractionBudget{ExtractionBudget: &pb.ExtractionBudget{Day: c.day, Tokens: b.spent.tokens + c.tokens}},
	}}
	if b.node.Node != nil {
		plan.Nodes = append(plan.Nodes, &logpb.NodeCondition{Id: n.Id, Digest: graph.NodeDigest(b.node.Record)})
		plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Replace(n)})
		return nil
	}
	n.Id = txn.NewID()
	plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Create(n)})
	return watchKey(st, plan, key)
}

// watchKey makes a plan stale if a node gets a lookup key in the meantime.
func watchKey(st *txn.Snapshot, plan *txn.Plan, key []byte) error {
	condition := &logpb.KeyCondition{Key: key}
	plan.Keys = append(plan.Keys, condition)
	for at, err := range st.Graph.Lookup(0, key) {
		condition.Newest = uint64(at)
		return err
	}
	return nil
}
