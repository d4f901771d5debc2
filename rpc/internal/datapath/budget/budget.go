// Package budget counts the tokens that the server's own model calls use, for each tenant and UTC day.
//
// The counters are one replicated node, which changes only if it is as it was read. So concurrent reservations on different
// nodes cannot both take the last tokens. The package knows neither limits nor models.
package budget

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// A Purpose selects a counter.
type Purpose int

// The purposes.
const (
	Extraction Purpose = iota
	Evaluation
	purposes
)

// A Charge is a number of tokens on one day.
type Charge struct{ Day, Tokens int64 }

// A Counter is what a tenant has used today for one purpose.
type Counter struct {
	// Day is the number of days since 1970-01-01.
	Day     int64
	purpose Purpose
	tokens  [purposes]int64
	node    stored.Node
}

// Read returns a counter at the time of the snapshot.
func Read(st *txn.Snapshot, purpose Purpose) (c Counter, err error) {
	const secondsPerDay = 24 * 60 * 60
	c = Counter{Day: st.Now.Unix() / secondsPerDay, purpose: purpose}
	for c.node, err = range stored.Walk(st.Graph, graph.Walk{Type: stored.BudgetType}) {
		break
	}
	if record := c.node.GetRecording().GetExtractionBudget(); record.GetDay() >= c.Day { // later if this node's clock is behind
		c.Day = record.GetDay()
		c.tokens[Extraction] = record.GetTokens()
		c.tokens[Evaluation] = record.GetEvaluationTokens()
	}
	return c, err
}

// Used returns the tokens that are spent or reserved.
func (c Counter) Used() int64 { return c.tokens[c.purpose] }

// Add adds a charge, which may be negative, to a plan. One of an earlier day no longer counts.
func (c Counter) Add(st *txn.Snapshot, plan *txn.Plan, charge Charge) error {
	if charge.Day != c.Day || charge.Tokens == 0 {
		return nil
	}
	c.tokens[c.purpose] += charge.Tokens
	record := &pb.ExtractionBudget{Day: c.Day, Tokens: c.tokens[Extraction], EvaluationTokens: c.tokens[Evaluation]}
	key := stored.PlainKey("extraction budget")
	n := &pb.Node{Id: c.node.GetId(), Type: stored.BudgetType, Recording: &pb.Recording{
		Keys: [][]byte{key}, Kind: &pb.Recording_ExtractionBudget{ExtractionBudget: record},
	}}
	if c.node.Node != nil {
		plan.Nodes = append(plan.Nodes, &logpb.NodeCondition{Id: n.Id, Digest: graph.NodeDigest(c.node.Record)})
		plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Replace(n)})
		return nil
	}
	n.Id = txn.NewID()
	plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Create(n)})
	return plan.WatchKey(st, key)
}
