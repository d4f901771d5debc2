//test:norace-file

package apitest

import (
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func TestConsoleShowsLabelsEmbeddingsAndListPrices(t *testing.T) {
	t.Parallel()
	source, r := start(t), start(t)
	call := source.record(obj{"model": "gpt-4o", "input": "q", "output": "a", "usage": obj{"prompt_tokens": 1000, "completion_tokens": 100}})
	chunks, _ := source.exportAs(&pb.ExportRequest{})
	labels := &pb.Labels{Environment: "staging", Release: "v7", Tags: []string{"<b>", "pilot"}}
	for _, chunk := range chunks {
		for _, n := range chunk.Nodes {
			if c := n.GetRecording().GetCall(); c != nil {
				c.Labels = labels
			}
		}
	}
	embedding := &pb.Node{Id: txn.NewID(), Type: pb.NodeType_NODE_TYPE_SPAN, SessionId: call.SessionId, Recording: &pb.Recording{Span: &pb.StoredSpan{
		TraceId: "t", SpanId: "s", Kind: "embedding", Model: "text-embedding-3-small", TokenUsage: &pb.TokenUsage{PromptTokens: 50_000}, Labels: labels,
	}}}
	must[*pb.ImportResponse](t)(r.importChunks(append(chunks, &pb.ImportRequest{Nodes: []*pb.Node{embedding}})...))

	w := r.browser()
	w.page("usage?days=all&environment=staging", "0.0045 USD", "uses the list prices of", "By release", "&lt;b&gt;", "1 embedding", "environment=staging&amp;experiments=1&amp;release=v7")
	w.page("usage?days=all&tag=other", "No calls in this range")
	w.page("sessions?environment=staging&release=v7&tag=pilot", call.SessionId, "0.0045 USD")
	w.page("sessions?without=tag", "No session matches")

	must[*emptypb.Empty](t)(r.DeleteSession(r.ctx("memory-graph-cascade", "true"), &pb.DeleteSessionRequest{SessionId: call.SessionId}))
	w.page("usage?days=all", "No calls in this range")
}
