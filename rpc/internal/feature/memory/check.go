package memory

import (
	"cmp"
	"context"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// Limits of CheckRecall.
const (
	maxChecked      = 1000
	maxCheckedChars = 20_000
)

// CheckRecall applies the rule to nodes by their ids.
func (m *Service) CheckRecall(ctx context.Context, req *pb.CheckRecallRequest) (*pb.CheckRecallResponse, error) {
	if count := len(req.GetNodeIds()); count > maxChecked {
		return nil, graph.Invalidf("node_ids", "has %d entries, at most %d", count, maxChecked)
	}
	if err := checkScope(req); err != nil {
		return nil, err
	}
	defer m.Graph.TimeRead()()
	st, err := m.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	r, err := m.newRule(st, req)
	if err != nil {
		return nil, err
	}
	reply := &pb.CheckRecallResponse{Restrictions: map[string]*pb.RecallRestriction{}}
	budget := txn.NewPageBudget(ctx, true)
	for _, id := range req.GetNodeIds() {
		restriction := r.restrictionOf(id)
		full, err := budget.Add(restriction)
		if err != nil {
			return nil, err
		}
		if err := cmp.Or(r.err(), ctx.Err()); err != nil {
			return nil, err
		}
		if full {
			return nil, &graph.Error{
				Kind: graph.Exhausted, Field: "node_ids", Reason: graph.ReasonReplyTooLarge,
				Message: "the reply would exceed 4 MiB: ask for fewer nodes",
			}
		}
		if restriction.Reason != "" || restriction.Text != nil {
			reply.Restrictions[id] = restriction
		}
	}
	return reply, nil
}

func (r *rule) restrictionOf(id string) *pb.RecallRestriction {
	n, err := stored.Decode(r.st.Graph.NodeByID(id))
	if !r.nodes.OK(err) || n.Node == nil {
		return &pb.RecallRestriction{Reason: "not_found"}
	}
	if !r.inScope(n.Node) {
		return &pb.RecallRestriction{Reason: "out_of_scope"}
	}
	restriction := &pb.RecallRestriction{}
	tool := n.GetToolInvocation()
	text := textOf(n.Node) + graph.WithoutRecalled(tool.GetParameters()+tool.GetResult()+n.GetRecording().GetText())
	if prompt := n.GetPrompt(); prompt != nil {
		text = r.withoutQuarantined(ownText(r.copies, n.Node), n.SessionId)
		if text != strings.TrimSpace(prompt.Content) {
			restriction.Text = new(clip(text, maxCheckedChars))
		}
	}
	switch v := r.judge(n.Node, text); {
	case v.isWithheld:
		return &pb.RecallRestriction{Reason: "withheld"}
	case !v.isCurrent():
		restriction.Reason = "superseded"
	}
	return restriction
}
