package trace_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/trace"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// addConversation records a call for each reply in texts, which alternate between the user and the model.
func addConversation(t *testing.T, g *txntest.Graph, traceID string, texts []string) {
	var history []message.Message
	for i := 0; i < len(texts); i += 2 {
		history = append(history, message.NewText(message.User, texts[i]))
		reply := message.NewText(message.Assistant, texts[i+1])
		write(t, g.Engine, record.Batch{Calls: []*request.Call{{
			SessionKey: traceID, TraceID: traceID, CallID: fmt.Sprint(traceID, i), End: time.Unix(int64(1+i), 0),
			Input: history, Output: []message.Message{reply},
		}}})
		history = append(history, reply)
	}
}

func TestTheQuestionIsThatOfTheAnswersTurn(t *testing.T) {
	const first, reply, second, answer = "Do you sell lamps?", "Yes, we have four.", "When do you close?", "At six today."
	const action = "Thought: I need the hours.\nAction: hours\nAction Input: today"
	const command = "I will look.\n```sh\ncat hours\n```"
	g := txntest.New(t, usage.Consumer(nil))
	for name, c := range map[string]struct {
		question int
		texts    []string
	}{
		"two turns":          {2, []string{first, reply, second, answer}},
		"a statement":        {2, []string{first, reply, "ok, and the hours", answer}},
		"a template":         {2, []string{"Customer: lamps", reply, "Customer: hours", answer}},
		"a request for code": {2, []string{first, command, "Run it for me.", answer}},
		"ReAct":              {0, []string{second, action, "We are open from nine to six.", answer}},
		"an observation":     {0, []string{second, "Let me look.", "Observation: 9-18", answer}},
		"a tagged result":    {0, []string{second, "Let me look.", "<tool_response>9-18</tool_response>", answer}},
		"a JSON result":      {0, []string{second, `{"tool": "hours"}`, `{"closes": 18}`, answer}},
		"a shell":            {0, []string{second, command, "Mon 9-18\nTue 9-18", answer}},
		"tools in turn two":  {2, []string{first, reply, second, action, "Observation: 9-18", answer}},
		"tools in turn one":  {4, []string{first, action, "Observation: 4", reply, second, answer}},
	} {
		addConversation(t, g, name, c.texts)
		req := &pb.ListTracesRequest{TraceIds: []string{name}}
		got := txntest.Must((&usage.Service{Graph: g}).ListTraces(t.Context(), req))(t).Traces[0]
		if got.Question != c.texts[c.question] || got.Answer != answer {
			t.Errorf("%s: got %q and %q, want the question %q", name, got.Question, got.Answer, c.texts[c.question])
		}
	}
}

func TestAToolCallIsShownWholeAsTheAnswer(t *testing.T) {
	t.Parallel()
	g := calltest.New(t, usage.Consumer(nil))
	type obj = map[string]any
	arguments := `{"note":"` + strings.Repeat("x", 300) + `"}`
	g.Record(obj{"input": "When is the next ferry to Skarvik?", "output": obj{"role": "assistant", "tool_calls": []obj{
		{"id": "c1", "type": "function", "function": obj{"name": "final_result", "arguments": arguments}},
	}}})
	service := &trace.Service{Graph: g, Index: &usage.Service{Graph: g}}
	listed := txntest.Must(service.ListTraces(t.Context(), &pb.ListTracesRequest{WholeTexts: true}))(t)
	if got := listed.Traces[0].Answer; got != "final_result("+arguments+")" {
		t.Errorf("the answer is %q", got)
	}
}
