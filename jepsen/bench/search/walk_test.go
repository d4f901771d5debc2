package search

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const walkedNodes = 2000

// addTeam records calls whose sessions go to the agents in turn, so that an agent's answers are spread over the store.
func (s *server) addTeam(b *testing.B, calls, agents int) {
	const batchSize = 500
	for first := 0; first < calls; first += batchSize {
		batch := &pb.RecordCallsRequest{}
		for i := first; i < min(calls, first+batchSize); i++ {
			question, answer := exchangeOf(i)
			batch.Calls = append(batch.Calls, &pb.RecordCallRequest{
				SessionKey: fmt.Sprint("chat-", i/callsPerSession), Agent: fmt.Sprint("agent-", i/callsPerSession%agents),
				Input: structpb.NewStringValue(question), Output: structpb.NewStringValue(answer),
			})
		}
		for _, result := range must(graphgrpc.NewCallServiceClient(s.conn).RecordCalls(b.Context(), batch))(b).Results {
			if result.Error != nil {
				b.Fatal(result.Error)
			}
		}
	}
}

// BenchmarkWalk reports the server's CPU for a walk from an agent to 2,000 nodes. Each round walks once from each agent.
func BenchmarkWalk(b *testing.B) {
	agents := max(1, *checkedCalls/walkedNodes)
	s := start(b, b.TempDir(), "--search=off", "--request-timeout=1h")
	s.addTeam(b, *checkedCalls, agents)
	var ids []string
	for i := range agents {
		found := must(graphgrpc.NewUsageServiceClient(s.conn).Resolve(b.Context(), &pb.ResolveRequest{Ref: fmt.Sprint("agent-", i)}))(b)
		ids = append(ids, found.Matches[0].Id)
	}
	for _, c := range []struct {
		name string
		req  *pb.ProvenanceRequest
	}{
		{"edges", &pb.ProvenanceRequest{Direction: "downstream", EdgeTypes: []pb.EdgeType{
			pb.EdgeType_EDGE_TYPE_HANDLED_BY, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, pb.EdgeType_EDGE_TYPE_INVOKES,
		}}},
		{"two-hops", &pb.ProvenanceRequest{Direction: "both", Depth: 2}},
	} {
		b.Run(c.name, func(b *testing.B) {
			c.req.Limit = walkedNodes
			before := s.awaitIdle(b)
			for b.Loop() {
				for _, c.req.NodeId = range ids {
					reply := must(graphgrpc.NewProvenanceServiceClient(s.conn).Provenance(b.Context(), c.req))(b)
					if len(reply.Nodes) != walkedNodes {
						b.Fatalf("got %d nodes, want %d", len(reply.Nodes), walkedNodes)
					}
				}
			}
			b.ReportMetric(1000*(s.cpuSeconds(b)-before)/float64(b.N*agents), "cpu-ms/walk")
		})
	}
}
