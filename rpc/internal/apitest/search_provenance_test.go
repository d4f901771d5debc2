//test:norace-file

package apitest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

func (r *rig) provenance(req *pb.ProvenanceRequest) *pb.ProvenanceResponse {
	r.t.Helper()
	return must[*pb.ProvenanceResponse](r.t)(graphgrpc.NewProvenanceServiceClient(r.conn).Provenance(r.ctx(), req))
}

func (r *rig) wantProvenance(req *pb.ProvenanceRequest, truncated bool, want ...string) {
	r.t.Helper()
	graphtest.WantProvenance(r.t, r.provenance(req), truncated, want...)
}

// retrievals returns the `retrieved` edges of a walk, each as the texts of its ends and its properties.
func (r *rig) retrievals(id, direction string) (lines []string) {
	r.t.Helper()
	reply := r.provenance(&pb.ProvenanceRequest{NodeId: id, Direction: direction})
	texts := map[string]string{}
	for _, n := range reply.Nodes {
		texts[n.Id] = strings.TrimSpace(n.Name + " " + n.Text)
	}
	for _, e := range reply.Edges {
		if p := e.Properties; e.Relation == "retrieved" {
			lines = append(lines, fmt.Sprintf("%s > %s [%s|%s|%v]", texts[e.FromNodeId], texts[e.ToNodeId], p["score"], p["in_context"], p["copy"] != ""))
		}
	}
	return lines
}

func TestProvenanceFollowsDocuments(t *testing.T) {
	t.Parallel()
	r := start(t)
	refunds := obj{"source": "refunds.pdf", "text": "five days", "score": 0.5}
	first := r.record(obj{"session_key": "a", "input": "Within five days?", "output": "one", "documents": []any{refunds, obj{"text": "unused"}, obj{"id": "kb-7"}}})
	r.record(obj{"session_key": "a", "input": "other", "output": "without"})
	r.record(obj{"session_key": "b", "input": "q", "output": "two", "documents": []any{refunds}})
	r.record(obj{"session_key": "c", "input": "q", "output": "another text", "documents": []any{obj{"source": "refunds.pdf", "text": "six days"}}})
	r.ingest(spans(chatSpan(0xab, 1, 0, "early", "a:before"), retrieverSpan(0xab, 2, 0, "a file"), chatSpan(0xab, 3, 0, "see a file", "a:after")))
	got := [][]string{
		r.retrievals(first.ResponseId, ""), r.retrievals(r.contextOf(first.ResponseId).Documents[0].NodeId, "downstream"),
		r.retrievals(traceID(0xab), ""), r.retrievals(r.contextOf(traceID(0xab)).Documents[0].NodeId, "downstream"),
	}
	want := [][]string{
		{"one > refunds.pdf five days [0.5|true|false]", "one > unused [|false|false]", "one > kb-7 [||false]"},
		{"one > refunds.pdf five days [0.5||false]", "two > refunds.pdf five days [0.5||true]"},
		{"after > a file [|true|false]"}, {"after > a file [||false]"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	document := r.contextOf(first.ResponseId).Documents[0].NodeId
	r.wantProvenance(&pb.ProvenanceRequest{NodeId: document, Direction: "downstream", Limit: 2}, true, "retrieved one")
}

func TestAHandOffIsNotContinuedByAnotherUser(t *testing.T) {
	t.Parallel()
	for user, wantLink := range map[string]bool{"ada": true, "": true, "bob": false} {
		r := start(t)
		r.record(obj{"session_key": "earlier", "input": "hello", "output": "hi", "agent": "billing"})
		triage := r.record(obj{"session_key": "a", "metadata": obj{"user_id": "ada"}, "input": "refund", "output": "one moment", "agent": "triage"})
		agents := must[*pb.QueryResponse](t)(r.Query(r.ctx(), &pb.QueryRequest{
			NodeType: pb.NodeType_NODE_TYPE_AGENT.Enum(), Filters: map[string]string{"name": "billing"},
		}))
		must[*pb.Edge](t)(r.CreateEdge(r.ctx(), &pb.CreateEdgeRequest{Edge: &pb.Edge{
			FromNodeId: triage.ResponseId, ToNodeId: agents.Nodes[0].Id, Type: pb.EdgeType_EDGE_TYPE_TRANSFERS_TO,
		}}))
		r.record(obj{"session_key": "b", "metadata": obj{"user_id": user}, "input": "invoice", "output": "paid", "agent": "billing"})
		edges := r.provenance(&pb.ProvenanceRequest{NodeId: triage.ResponseId, Direction: "downstream"}).Edges
		got := slices.ContainsFunc(edges, func(e *pb.ProvenanceEdge) bool { return e.Relation == "continues_handoff" })
		if got != wantLink {
			t.Errorf("the turn of %q continues the hand-off of ada: %v, want %v", user, got, wantLink)
		}
	}
}
