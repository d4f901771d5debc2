package ingest_test

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
)

type rig struct {
	*txntest.Graph
	t        *testing.T
	service  *calls.Service
	warnings []string
}

func start(t *testing.T) *rig {
	r := &rig{Graph: txntest.New(t), t: t}
	r.service = &calls.Service{Graph: r.Graph}
	r.service.Pipeline.Warn = func(p ingest.Problem) { r.warnings = append(r.warnings, p.Reason+": "+p.String()) }
	return r
}

func link(id, parent, session, user string) *ingest.Link {
	return &ingest.Link{Span: id, Parent: parent, Scope: ingest.Scope{Session: session, User: user}}
}

// export stores spans of no AI kind in the trace of newCall.
func (r *rig) export(links ...*ingest.Link) {
	b := &ingest.Batch{}
	for _, l := range links {
		b.AddSpan(l, l.Bare("ab"))
	}
	r.store(b)
}

func (r *rig) store(b *ingest.Batch) {
	t := txntest.Must(r.Begin(r.t.Context(), nil))(r.t)
	txntest.Must(r.service.Pipeline.Store(r.t.Context(), t, b))(r.t)
}

func newCall() *pb.RecordCallRequest {
	return &pb.RecordCallRequest{TraceId: "ab", Input: structpb.NewStringValue("q"), Output: structpb.NewStringValue("a")}
}

func (r *rig) record(req *pb.RecordCallRequest) *pb.RecordCallResponse {
	return txntest.Must(r.service.RecordCall(r.t.Context(), req))(r.t)
}

func (r *rig) recordInBatch(req *pb.RecordCallRequest) *pb.RecordCallResponse {
	batch := &pb.RecordCallsRequest{Calls: []*pb.RecordCallRequest{req}}
	return txntest.Must(r.service.RecordCalls(r.t.Context(), batch))(r.t).Results[0].Call
}

func (r *rig) recordWithRetry(req *pb.RecordCallRequest) *pb.RecordCallResponse {
	first := txntest.Must(r.service.RecordCall(r.Keyed("once"), req))(r.t)
	if again := txntest.Must(r.service.RecordCall(r.Keyed("once"), req))(r.t); again.ResponseId != first.ResponseId {
		r.t.Errorf("the retry got %v, want %v", again, first)
	}
	return first
}

func (r *rig) node(id string) *pb.Node {
	snap := txntest.Must(r.BeginRead(r.t.Context()))(r.t)
	defer snap.Close()
	return txntest.Must(stored.Decode(snap.Graph.NodeByID(id)))(r.t).Node
}

func (r *rig) userOf(reply *pb.RecordCallResponse) string {
	return r.node(reply.SessionId).GetSession().GetMetadata()[recorded.UserMetadata]
}

func TestACallGetsTheUserOfAWaitingSpanAtOnce(t *testing.T) {
	type links = []*ingest.Link
	ways := map[string]func(*rig, *pb.RecordCallRequest) *pb.RecordCallResponse{
		"alone": (*rig).record, "in a batch": (*rig).recordInBatch, "with an idempotency key": (*rig).recordWithRetry,
	}
	for name, c := range map[string]struct {
		waiting               links
		span, key, user, want string
	}{
		"the root":             {waiting: links{link("01", "", "", "ann")}, want: "ann"},
		"a remote parent":      {waiting: links{link("02", "01", "", "ann")}, want: "ann"},
		"its own span":         {waiting: links{link("02", "01", "", "ann")}, span: "02", want: "ann"},
		"a span with a key":    {waiting: links{link("01", "", "k", "ann")}, want: "ann"},
		"the same key":         {waiting: links{link("01", "", "k", "ann")}, key: "k", want: "ann"},
		"another conversation": {waiting: links{link("01", "", "k", "ann")}, key: "other"},
		"its own user":         {waiting: links{link("01", "", "", "ann")}, user: "bob", want: "bob"},
		"one of two users": {
			waiting: links{link("02", "01", "", "ann"), link("03", "01", "", "bob"), link("04", "03", "", "")}, span: "04", want: "bob",
		},
	} {
		for way, send := range ways {
			t.Run(name+" "+way, func(t *testing.T) {
				r := start(t)
				r.export(c.waiting...)
				req := newCall()
				req.SpanId = c.span
				req.SessionKey = c.key
				if c.user != "" {
					req.SessionMetadata = map[string]string{recorded.UserMetadata: c.user}
				}
				if got := r.userOf(send(r, req)); got != c.want {
					t.Errorf("the user is %q, want %q", got, c.want)
				}
				if got := r.Count(stored.SpanType); got != len(c.waiting) || r.warnings != nil {
					t.Errorf("%d spans are kept, want %d; warnings: %q", got, len(c.waiting), r.warnings)
				}
			})
		}
	}
}

func TestASessionGetsNoSecondUserFromAWaitingSpan(t *testing.T) {
	r := start(t)
	first := newCall()
	first.TraceId = ""
	first.SessionKey = "k"
	first.SessionMetadata = map[string]string{recorded.UserMetadata: "bob"}
	r.record(first)
	r.export(link("01", "", "", "ann"))
	second := newCall()
	second.SessionKey = "k"
	if reply := r.record(second); r.userOf(reply) != "bob" || len(reply.Warnings)+len(r.warnings) > 0 {
		t.Errorf("the user is %q, with the warnings %v and %q", r.userOf(reply), reply.Warnings, r.warnings)
	}
}

func TestACallGetsAWaitingToolRunAtOnce(t *testing.T) {
	r := start(t)
	b := &ingest.Batch{}
	b.AddExecutions("ab", &request.Execution{TraceID: "ab", SpanID: "02", Name: "find", Result: new("found")})
	r.store(b)
	req := newCall()
	req.Output = txntest.Must(structpb.NewValue(map[string]any{"role": "assistant", "tool_calls": []any{
		map[string]any{"id": "c1", "type": "function", "function": map[string]any{"name": "find", "arguments": "{}"}},
	}}))(t)
	tool := r.node(r.record(req).ToolInvocationIds[0]).GetToolInvocation()
	if tool.GetResult() != "found" || r.Count(stored.PendingType) != 0 {
		t.Errorf("the invocation is %v, and %d parts wait", tool, r.Count(stored.PendingType))
	}
}

func TestARefusedWaitingSpanIsReported(t *testing.T) {
	r := start(t)
	r.export(link("01", "", strings.Repeat("k", recorded.MaxSessionKeyBytes+1), ""))
	r.record(newCall())
	if len(r.warnings) != 1 || !strings.HasPrefix(r.warnings[0], "refused: span 01: it waited") {
		t.Errorf("warnings: %q", r.warnings)
	}
}

func TestStagesWithoutWorkDoNothing(t *testing.T) {
	r := start(t)
	var unusable *txn.Txn
	txntest.Must(r.service.Pipeline.Store(t.Context(), unusable, &ingest.Batch{}))(t)
	r.record(newCall())
	r.record(newCall())
	if len(r.Commands) != 1 {
		t.Errorf("a call and its repeat took %d commands, want 1", len(r.Commands))
	}
}
