// Package calltest builds messages, calls and spans, and records calls, for tests. It does not depend on the server.
package calltest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A Graph is a [graphtest.Graph] that records calls.
type Graph struct {
	*graphtest.Graph
	Calls *calls.Service
}

// New returns an empty graph that maintains the consumers' data.
func New(t testing.TB, consumers ...derived.Consumer) *Graph {
	return On(t, txntest.New(t, consumers...))
}

// On is New on an existing graph.
func On(t testing.TB, g *txntest.Graph) *Graph {
	return &Graph{Graph: graphtest.On(t, g), Calls: &calls.Service{Graph: g, Cache: request.NewCache(request.DefaultCacheBytes)}}
}

// Record records a call that must succeed.
func (g *Graph) Record(call obj) *pb.RecordCallResponse {
	g.T.Helper()
	return txntest.Must(g.Calls.RecordCall(g.T.Context(), Request(g.T, call)))(g.T)
}

// Turn records a call of a session whose last message is the output, and checks its context.
func (g *Graph) Turn(key string, messages ...any) *pb.RecordCallResponse {
	g.T.Helper()
	all := Say(messages...)
	reply := g.Record(obj{"session_key": key, "input": all[:len(all)-1], "output": all[len(all)-1:]})
	g.WantContext(reply.ResponseId, all[:len(all)-1]...)
	return reply
}

// Context returns the context of a response.
func (g *Graph) Context(id string) *pb.GetContextResponse {
	g.T.Helper()
	return txntest.Must(g.Calls.GetContext(g.T.Context(), &pb.GetContextRequest{ResponseId: id}))(g.T)
}

// ContextMessages returns the messages of a context as JSON objects.
func (g *Graph) ContextMessages(id string) (got []any) {
	g.T.Helper()
	for _, m := range g.Context(id).Messages {
		got = append(got, m.AsMap())
	}
	return got
}

// WantContext checks the messages of a context, given as for [Say].
func (g *Graph) WantContext(id string, want ...any) {
	g.T.Helper()
	if got := g.ContextMessages(id); !cmp.Equal(Say(want...), got) {
		g.T.Errorf("context (-want +got):\n%.3000s", cmp.Diff(Say(want...), got))
	}
}

// WantCounts checks the number of sessions, prompts, responses and tool invocations.
func (g *Graph) WantCounts(want ...int) {
	g.T.Helper()
	var got []int
	for t := pb.NodeType_NODE_TYPE_SESSION; t <= pb.NodeType_NODE_TYPE_TOOL_INVOCATION; t++ {
		got = append(got, g.Count(t))
	}
	if !slices.Equal(got, want) {
		g.T.Errorf("sessions, prompts, responses and tool invocations: got %v, want %v", got, want)
	}
}

// WantTools checks the status, text, retries and first error of every invocation.
func WantTools(tb testing.TB, invocations []*pb.Node, want ...string) {
	tb.Helper()
	var got []string
	for _, n := range invocations {
		t := n.GetToolInvocation()
		got = append(got, strings.TrimSpace(fmt.Sprintf("%s %s%s %d %s", t.Status, t.GetResult(), t.GetError(), t.RetryCount, t.Metadata["execution_error"])))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		tb.Errorf("the invocations are %q, want %q", got, want)
	}
}
