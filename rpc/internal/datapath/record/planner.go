package record

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A planner adds the items of a batch to one draft. Later items see the writes of earlier ones.
type planner struct {
	draft *txn.Draft
	// isContended is as in [contention].
	isContended bool
	// settings has the latest tool definitions and parameters, by their role.
	settings map[message.Role]setting
}

func newPlanner(t *txn.Txn, snap *txn.Snapshot) *planner {
	return &planner{draft: txn.NewDraft(t, snap), settings: map[message.Role]setting{}}
}

// batchItem plans the item at an index of [Batch.order].
func (p *planner) batchItem(b Batch, i int, result *Result) {
	*result = Result{}
	switch spans := len(b.Calls) + len(b.Executions); {
	case i < len(b.Calls):
		result.Err = p.call(b.Calls[i], result)
	case i < spans:
		result.Err = planExecution(p.draft, b.Executions[i-len(b.Calls)], result)
	default:
		result.Err = planSpan(p.draft, b.Spans[i-spans], result)
	}
}

func planExecution(d *txn.Draft, e *request.Execution, result *Result) error {
	tool, err := toolcalls.NewWriter(d, &result.Notes).Execution(e)
	result.SessionID = tool.GetSessionId()
	result.NodeID = tool.GetId()
	return err
}
