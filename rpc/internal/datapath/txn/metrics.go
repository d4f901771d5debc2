package txn

import (
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// recordCommit updates the metrics for a command that was applied. m holds what was measured before. A replayed result
// is not counted again.
func (e *Engine) recordCommit(c *logpb.Command, r fsm.Result, m telemetry.Change) {
	if r.Replayed {
		return
	}
	m.Edges = r.EdgesCreated
	switch op := c.Operation.(type) {
	case *logpb.Command_Import:
		m.Nodes = int(r.Imported.NodesCreated)
	case *logpb.Command_Instantiate:
		m.Instantiations = 1
		m.Nodes = 1
		m.Prompts = 1
	case *logpb.Command_CreateSession:
		m.Nodes = 1
	case *logpb.Command_CreateNodes:
		for _, n := range r.Nodes {
			recordCreatedNode(&m, n)
		}
	case *logpb.Command_WriteRecords:
		created, replaced := listedNodes(op.WriteRecords)
		for _, n := range created {
			recordCreatedNode(&m, n)
		}
		for _, n := range replaced {
			addTokens(&m.Tokens, n, 1)
			if n.GetRecording().GetResultDigest() == nil { // a result only repeats the duration of an earlier execution
				recordToolDuration(&m, n)
			}
		}
		for _, w := range op.WriteRecords.Writes {
			if w.GetLink().GetType() == pb.EdgeType_EDGE_TYPE_TRANSFERS_TO {
				m.Handoffs++
			}
		}
	case *logpb.Command_UpdateNode:
		recordToolDuration(&m, FirstNode(r))
	case *logpb.Command_CreateEdge:
		if op.CreateEdge.GetEdge().GetType() == pb.EdgeType_EDGE_TYPE_TRANSFERS_TO {
			m.Handoffs = 1
		}
	}
	e.Metrics.Committed(m)
}

func recordCreatedNode(m *telemetry.Change, n *pb.Node) {
	m.Nodes++
	switch n.GetType() {
	case pb.NodeType_NODE_TYPE_PROMPT:
		m.Prompts++
	case pb.NodeType_NODE_TYPE_RESPONSE:
		m.Responses++
		addTokens(&m.Tokens, n, 1)
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		m.Tools++
		recordToolDuration(m, n)
	}
}

// recordToolDuration records the duration of a tool invocation that has finished.
func recordToolDuration(m *telemetry.Change, n *pb.Node) {
	if n.GetRecording() != nil && n.Recording.ExecutionDigest == nil {
		return // only its result was reported
	}
	if t := n.GetToolInvocation(); t.GetStatus() == "success" || t.GetStatus() == "failed" {
		m.ToolDurations = append(m.ToolDurations, time.Duration(t.GetDurationMs())*time.Millisecond)
	}
}

// addTokens adds the token counts of a response, times sign.
func addTokens(t *telemetry.Tokens, n *pb.Node, sign int64) {
	u := n.GetResponse().GetTokenUsage()
	t.Prompt += sign * u.GetPromptTokens()
	t.Completion += sign * u.GetCompletionTokens()
	t.Cached += sign * u.GetCachedTokens()
	t.Reasoning += sign * u.GetReasoningTokens()
}

// tokenCorrection returns minus the tokens of the stored responses that a command replaces or merges. They were counted
// already, and a call that is reported in parts must count once.
func (e *Engine) tokenCorrection(tenant graph.Tenant, records *logpb.WriteRecords) (t telemetry.Tokens) {
	var ids []string
	for _, w := range records.GetWrites() {
		if w.GetReplace().GetResponse() != nil {
			ids = append(ids, w.GetReplace().GetId())
		} else if w.GetDelete() != "" {
			ids = append(ids, w.GetDelete())
		}
		for _, removed := range w.GetRearrange().GetRemoved() {
			ids = append(ids, removed.GetId())
		}
	}
	if len(ids) == 0 {
		return t
	}
	snap := e.Machine.Store().Snapshot()
	defer snap.Close()
	slices.Sort(ids)
	for _, id := range slices.Compact(ids) {
		if n, _, err := stored.Get(snap.View(tenant), "node", "Node", id); err == nil { // otherwise apply reports the error
			addTokens(&t, n, -1)
		}
	}
	return t
}

// CountsOf counts the records of a tenant.
func CountsOf(v graph.View) (c telemetry.Counts, err error) {
	for _, count := range []struct {
		into *int64
		read func() (int64, error)
	}{
		{&c.Nodes, func() (int64, error) { return graph.CountListed(v, 0) }},
		{&c.Sessions, func() (int64, error) { return v.CountNodes(0, stored.SessionType) }},
		{&c.Edges, v.CountEdges},
		{&c.ActiveSessions, v.CountActiveSessions},
	} {
		*count.into, err = count.read()
		if err != nil {
			return c, err
		}
	}
	return c, nil
}
