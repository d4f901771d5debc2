package otlp_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

func (r *rig) setAliases(names *pb.Aliases) error {
	_, err := r.traces.SetAliases(r.T.Context(), proto.CloneOf(names))
	return err
}

func TestOTLPAliasesCorrectLaterSpansAndOutlastAnOlderClient(t *testing.T) {
	t.Parallel()
	r := start(t)
	list := func(name string) *pb.AliasNames { return &pb.AliasNames{Names: []string{name}} }
	for _, req := range []*pb.Aliases{{Model: list("upstream"), Cost: list("usd"), NotACall: list("lookup")}, {User: []string{"customer"}}} {
		if err := r.setAliases(req); err != nil {
			t.Fatal(err)
		}
	}
	lookup := calltest.ChatSpan(1, 3, 9, "other", "a:cached")
	lookup.Name = "lookup"
	r.ingest(calltest.Spans(calltest.ChatSpanWith(obj{"x.upstream": "gpt-4o", "x.usd": 0.5}), lookup))
	calls := r.NodesOf(pb.NodeType_NODE_TYPE_RESPONSE)
	if len(calls) != 1 || calls[0].GetResponse().Metadata.Model != "gpt-4o" || calls[0].Recording.Call.GetCost() != 0.5 {
		t.Errorf("got %v, want one call of gpt-4o that cost 0.5", calls)
	}
	if got := r.trace(strings.Repeat("01", 16)); !strings.Contains(got.String(), "cached") {
		t.Errorf("the trace lacks the span lookup: %v", got)
	}
}

func TestOTLPThreadsYieldToASessionKey(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		attributes obj
		want       string
	}{
		{obj{"metadata": obj{"thread_id": 42}}, "42"},
		{obj{"metadata": obj{"thread_id": "t"}, "session.id": "s"}, "s"},
		{obj{"langsmith.metadata.thread_id": "__REDACTED__"}, ""},
		{obj{"group_id": "of another library"}, ""},
		{obj{"langsmith.metadata.thread_id": "t"}, "t"},
	} {
		r := start(t)
		r.ingest(calltest.Spans(calltest.Span(1, 1, 0, c.attributes), calltest.ChatSpan(1, 2, 1, "q", "a:r")))
		var got string
		for _, n := range r.NodesOf(stored.SessionType) {
			got += n.GetSession().Metadata["session_key"]
		}
		if got != c.want {
			t.Errorf("%v: the session key is %q, want %q", c.attributes, got, c.want)
		}
	}
}
