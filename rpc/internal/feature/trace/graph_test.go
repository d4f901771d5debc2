package trace_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// An agentCall runs between two seconds. Its tool runs from then until toolEnd, and fails if it is named "broken".
type agentCall struct {
	agent      string
	start, end int64
	tool       string
	toolEnd    int64
}

func addAgentCalls(t *testing.T, g *txntest.Graph, trace string, calls []agentCall) {
	var b record.Batch
	for i, c := range calls {
		id := fmt.Sprint(trace, i)
		output := message.NewText(message.Assistant, id)
		if c.tool != "" {
			output.ToolCalls = []message.ToolCall{{ID: id, Name: c.tool, Arguments: "{}", Handoff: request.HandoffTarget(c.tool, "")}}
		}
		b.Calls = append(b.Calls, &request.Call{
			SessionKey: trace, TraceID: trace, Agent: c.agent, Model: "gpt-4o", Usage: &message.Usage{Prompt: 1000},
			Start: time.Unix(c.start, 0), End: time.Unix(c.end, 0),
			Input: []message.Message{message.NewText(message.User, id)}, Output: []message.Message{output},
		})
		if c.toolEnd > 0 {
			b.Executions = append(b.Executions, &request.Execution{
				SessionKey: trace, TraceID: trace, ToolCallID: id, Name: c.tool, Failed: c.tool == "broken",
				Start: time.Unix(c.end, 0), End: time.Unix(c.toolEnd, 0),
			})
		}
	}
	write(t, g.Engine, b)
}

var agentFlows = map[string]struct {
	calls []agentCall
	// want has the id, count, inferred count, calls and failures of each edge.
	want []string
}{
	"a cycle": {
		[]agentCall{{"a", 1, 2, "", 0}, {"b", 2, 3, "broken", 4}, {"b", 4, 5, "", 0}, {"a", 5, 6, "", 0}, {"b", 6, 7, "", 0}},
		[]string{`handoff "a" "b" 2 2 3 0`, `handoff "b" "a" 1 1 1 0`, `start "" "a" 1 0 1 0`, `tool "b" "broken" 1 0 0 1`},
	},
	"recorded hand-offs": {
		[]agentCall{{"a", 1, 2, "transfer_to_billing_agent", 0}, {"Billing Agent", 2, 3, "transfer_to_human", 0}},
		[]string{`handoff "Billing Agent" "human" 1 0 0 0`, `handoff "a" "Billing Agent" 1 0 1 0`, `start "" "a" 1 0 1 0`},
	},
	"clock skew": {
		[]agentCall{{"a", 1, 2, "", 0}, {"a", 2, 5, "transfer_to_b", 0}, {"b", 3, 4, "", 0}},
		[]string{`handoff "a" "b" 1 0 1 0`, `start "" "a" 1 0 2 0`},
	},
	"parallel agents": {
		[]agentCall{{"a", 1, 2, "", 0}, {"b", 2, 4, "", 0}, {"c", 3, 5, "", 0}, {"b", 6, 7, "", 0}, {"c", 8, 9, "", 0}},
		[]string{`handoff "a" "b" 1 1 2 0`, `handoff "a" "c" 1 1 2 0`, `start "" "a" 1 0 1 0`},
	},
	"agents within a tool": {
		[]agentCall{{"a", 1, 2, "ask", 6}, {"b", 2, 3, "", 0}, {"c", 4, 5, "", 0}, {"a", 6, 7, "", 0}},
		[]string{`handoff "a" "b" 1 1 1 0`, `handoff "a" "c" 1 1 1 0`, `start "" "a" 1 0 2 0`, `tool "a" "ask" 1 0 0 0`},
	},
	"a safety check": {
		[]agentCall{{"\"é\"", 1, 2, "", 0}, {"", 2, 3, "", 0}, {"\"é\"", 3, 4, "", 0}},
		[]string{`start "" "" 1 0 1 0`, `start "" "\"é\"" 1 0 2 0`},
	},
}

func TestTheAgentGraphHasEachCallOnceAndItsEdgesSelectTheirTraces(t *testing.T) {
	g := txntest.New(t, usage.Consumer(nil))
	list := func(req *pb.ListTracesRequest) *pb.ListTracesResponse {
		return txntest.Must((&usage.Service{Graph: g}).ListTraces(t.Context(), req))(t)
	}
	tracesOf := map[string][]string{}
	for name, flow := range agentFlows {
		addAgentCalls(t, g, name, flow.calls)
		reply := list(&pb.ListTracesRequest{TraceIds: []string{name}, WithGraph: true})
		var got []string
		var cost float64
		for _, e := range reply.Graph.Edges {
			got = append(got, fmt.Sprint(e.Id+" ", e.Count, e.Inferred, e.Calls, e.Failures))
			tracesOf[e.Id] = append(tracesOf[e.Id], name)
			if e.Kind != "tool" {
				cost += e.GetCost()
			}
		}
		if diff := cmp.Diff(flow.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		if want := reply.Traces[0].Usage.GetCost(); cost == 0 || math.Abs(cost-want) > 1e-9 {
			t.Errorf("%s: the edges cost %v, the trace %v", name, cost, want)
		}
	}
	edges := list(&pb.ListTracesRequest{WithGraph: true, Limit: 1}).Graph.Edges
	if len(edges) != len(tracesOf) {
		t.Errorf("got %d edges, want %d", len(edges), len(tracesOf))
	}
	for _, e := range edges {
		reply := list(&pb.ListTracesRequest{Edges: []string{e.Id}, WithTotal: true})
		var got []string
		for _, trace := range reply.Traces {
			got = append(got, trace.TraceId)
		}
		slices.Sort(got)
		if want := slices.Sorted(slices.Values(tracesOf[e.Id])); !slices.Equal(got, want) || reply.GetTotal() != e.Traces {
			t.Errorf("%v selects %q with a total of %d, want %q", e, got, reply.GetTotal(), want)
		}
	}
	for _, ids := range [][]string{{""}, {"tool a b"}, {`call "a" "b"`}, {`tool "a" "b" x`}, slices.Repeat([]string{edges[0].Id}, 17)} {
		_, err := (&usage.Service{Graph: g}).ListTraces(t.Context(), &pb.ListTracesRequest{Edges: ids})
		if err == nil || !strings.Contains(err.Error(), "edges") {
			t.Errorf("the edges %q gave %v", ids, err)
		}
	}
}
