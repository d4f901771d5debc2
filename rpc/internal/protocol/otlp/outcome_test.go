package otlp

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// outcomesOf stores exports, and describes each trace with its calls and tool invocations by the name of its service.
func outcomesOf(t *testing.T, exports [][]*tracepb.ResourceSpans) map[string]string {
	g := txntest.New(t, usage.Consumer(nil))
	g.Now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, spans := range exports {
		txntest.Must((&TraceService{Graph: g}).Export(t.Context(), &tracecollector.ExportTraceServiceRequest{ResourceSpans: spans}))(t)
	}
	lists := &usage.Service{Graph: g}
	got := map[string]string{}
	for _, trace := range txntest.Must(lists.ListTraces(t.Context(), &pb.ListTracesRequest{}))(t).Traces {
		text := trace.Outcome
		for _, c := range txntest.Must(lists.ListCalls(t.Context(), &pb.ListCallsRequest{TraceId: trace.TraceId}))(t).Calls {
			text += ", call " + c.Outcome
		}
		tools := txntest.Must(lists.ListToolInvocations(t.Context(), &pb.ListToolInvocationsRequest{}))(t)
		for _, tool := range tools.ToolInvocations {
			if strings.Join(trace.Services, "") == "tool" {
				text += ", tool " + tool.Outcome
			}
		}
		got[strings.Join(trace.Services, "")] = text
	}
	return got
}

// scenarioSpans returns the spans of some scenarios of a capture, each under a resource of its own.
func scenarioSpans(t *testing.T, file string, scenarios []string) (spans []*tracepb.ResourceSpans) {
	req := &tracecollector.ExportTraceServiceRequest{}
	txntest.Must(req, proto.Unmarshal(txntest.Must(os.ReadFile(file))(t), req))(t)
	for _, resource := range req.ResourceSpans {
		if !slices.Contains(scenarios, resource.Resource.Attributes[0].Value.GetStringValue()) {
			continue
		}
		for _, scope := range resource.ScopeSpans {
			for one := range slices.Chunk(scope.Spans, 1) {
				scopes := []*tracepb.ScopeSpans{{Scope: scope.Scope, Spans: one}}
				spans = append(spans, &tracepb.ResourceSpans{Resource: resource.Resource, ScopeSpans: scopes})
			}
		}
	}
	return spans
}

func TestRealPausesAndCancellationsHaveTheirOutcomeInAnyOrder(t *testing.T) {
	for _, file := range txntest.Must(filepath.Glob("testdata/outcomes/*.pb"))(t) {
		for scenarios, want := range map[string]string{
			"interrupt":    "map[interrupt:paused, call succeeded]",
			"node":         "map[node:paused, call succeeded]",
			"tool":         "map[tool:paused, call succeeded, tool paused]",
			"tool resumed": "map[resumed:succeeded, call succeeded tool:paused, call succeeded, tool succeeded]",
			"parent":       "map[parent:succeeded, call succeeded]",
			"cancel":       "map[cancel:abandoned, call abandoned]",
			"timeout":      "map[timeout:failed, call failed]",
			"refuse":       "map[refuse:failed, call failed]",
		} {
			spans := scenarioSpans(t, file, strings.Fields(scenarios))
			if spans == nil { // the instrumentation of OpenAI's client sees no graph
				continue
			}
			if filepath.Base(file) == "langfuse.pb" { // it sends an error without a type or a text
				want = strings.ReplaceAll(want, "abandoned", "failed")
			}
			for order, exports := range inOrders(spans, 1) {
				if got := fmt.Sprint(outcomesOf(t, exports)); got != want {
					t.Errorf("%s, %s: got %s, want %s", file, order, got, want)
				}
			}
		}
	}
}

func endedWith(spans *tracepb.ResourceSpans, message string) *tracepb.ResourceSpans {
	spans.ScopeSpans[0].Spans[0].Status = &tracepb.Status{Code: tracepb.Status_STATUS_CODE_ERROR, Message: message}
	return spans
}

// between sets the times of a span, in tenths of a second.
func between(start, end uint64, spans *tracepb.ResourceSpans) *tracepb.ResourceSpans {
	spans.ScopeSpans[0].Spans[0].StartTimeUnixNano = 1.8e18 + start*1e8
	spans.ScopeSpans[0].Spans[0].EndTimeUnixNano = 1.8e18 + end*1e8
	return spans
}

func TestATraceHasTheOutcomeThatItEndedWith(t *testing.T) {
	const chain, unanswered = "openinference.span.kind=CHAIN", "gen_ai.operation.name=chat\ngen_ai.prompt=q\nsession.id=k"
	type spans = []*tracepb.ResourceSpans
	root := func(message string) *tracepb.ResourceSpans {
		return endedWith(between(0, 50, nested(1, 0, chain)), message)
	}
	silent := between(20, 50, nested(3, 1, unanswered))
	answer := between(20, 30, nested(2, 1, chatting("q", "a", 1), "session.id=k"))
	cancelled := func(start, end uint64) *tracepb.ResourceSpans {
		return endedWith(between(start, end, nested(3, 1, unanswered)), "CancelledError")
	}
	for _, c := range []struct {
		name, want string
		spans      spans
	}{
		{"resumed", "succeeded, call succeeded", spans{endedWith(between(0, 10, nested(3, 1, chain)), "GraphInterrupt()"), answer}},
		{"race", "succeeded, call abandoned, call succeeded", spans{answer, cancelled(21, 31)}},
		{"second call", "abandoned, call abandoned, call succeeded", spans{answer, cancelled(31, 33)}},
		{"other failure above", "failed, call abandoned", spans{cancelled(20, 50), root("KeyError")}},
		{"silent call, cancelled", "abandoned, call abandoned", spans{silent, root("CancelledError")}},
		{"silent call, failed", "failed, call failed", spans{silent, root("KeyError")}},
		{"answer before a timeout", "failed, call succeeded", spans{answer, root("TimeoutError")}},
	} {
		for order, exports := range inOrders(c.spans, 0) {
			if got := outcomesOf(t, exports)[""]; got != c.want {
				t.Errorf("%s, %s: got %s, want %s", c.name, order, got, c.want)
			}
		}
	}
}

func TestACallWithoutAReplyIsAbandonedIfItsParentHasNoAnswer(t *testing.T) {
	const chain, asked = "openinference.span.kind=CHAIN", "gen_ai.operation.name=chat\ngen_ai.prompt=q"
	const abandoned, succeeded = "abandoned, call abandoned", "succeeded, call succeeded"
	const agent, messages = "gen_ai.operation.name=invoke_agent", `gen_ai.output.messages=[{"role": "assistant", "content": "a"}]`
	type spans = []*tracepb.ResourceSpans
	parent := func(attributes ...string) *tracepb.ResourceSpans { return between(10, 50, nested(2, 1, attributes...)) }
	silent := between(20, 50, nested(3, 2, asked))
	early := between(20, 30, nested(3, 2, asked))
	for name, c := range map[string]struct {
		want  string
		spans spans
	}{
		"an aborted stream":   {abandoned, spans{silent, parent("gen_ai.operation.name=agent_step"), nested(1, 0, agent, "session.id=k")}},
		"a plain parent":      {abandoned, spans{silent, parent()}},
		"a null output":       {abandoned, spans{silent, parent(chain, "output.value=null")}},
		"a slow parent":       {abandoned, spans{early, parent(chain)}},
		"two silent reports":  {abandoned, spans{silent, parent(asked)}},
		"parallel calls":      {abandoned + ", call abandoned", spans{silent, between(20, 49, nested(4, 2, asked+"2")), parent(chain)}},
		"a retry":             {succeeded + ", call abandoned", spans{early, between(31, 50, nested(4, 2, chatting("q", "a", 1))), parent(chain)}},
		"no parent yet":       {succeeded, spans{silent}},
		"tokens":              {succeeded, spans{nested(3, 2, asked, using(1)), parent(chain)}},
		"no content":          {succeeded, spans{nested(3, 2, "gen_ai.operation.name=chat", "gen_ai.request.model=m"), parent(chain)}},
		"a rewritten answer":  {succeeded, spans{silent, parent(chain, "output.value=rewritten")}},
		"a slow agent":        {succeeded, spans{early, parent(agent, messages)}},
		"a report with reply": {succeeded, spans{silent, parent(chain), between(21, 49, nested(4, 3, chatting("q", "a", 1)))}},
		"a paused parent":     {"paused, call succeeded", spans{silent, endedWith(parent(chain), "GraphInterrupt()")}},
		"a timeout above":     {"failed, call failed", spans{silent, parent(chain), endedWith(nested(1, 0, chain), "TimeoutError")}},
	} {
		for order, exports := range inOrders(c.spans, 2) {
			if got := outcomesOf(t, exports)[""]; got != c.want {
				t.Errorf("%s, %s: got %s, want %s", name, order, got, c.want)
			}
		}
	}
}
