package conversation

import (
	"encoding/json"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// addTrajectory writes the history of a SWE-agent run. In its text variants a tool call is the action of an assistant
// message, and the result is the next user message. The steps run beside the assistant messages, and add how long a call
// took and the result of the last one.
func (t *Transcript) addTrajectory(history []*Message, steps []json.RawMessage) {
	var waiting *records.CallRef
	for i, m := range history {
		if m.problem != nil || len(m.Parsed) != 1 {
			t.Add(m)
			continue
		}
		p := &m.Parsed[0]
		if p.Role == message.User && waiting != nil && !waiting.Settled {
			p.IsError = strings.HasPrefix(p.Text(), "Error")
			t.addResult(m, *p, waiting)
			continue
		}
		isAction := p.Role == message.Assistant && len(p.ToolCalls) == 0 && strings.TrimSpace(m.action) != ""
		if isAction {
			p.ToolCalls = []message.ToolCall{{Name: truncate.Bytes(strings.Fields(m.action)[0], graph.MaxNameBytes),
				Arguments: m.action}}
		}
		t.Add(m)
		if p.Role != message.Assistant {
			continue
		}
		var step jsonvalue.Fields
		if len(steps) > 0 {
			step, _ = jsonvalue.ParseFields(steps[0])
			steps = steps[1:]
		}
		waiting = nil
		if len(t.last.calls) == 0 {
			continue
		}
		call := t.last.calls[0]
		if isAction {
			waiting = call
		}
		if step == nil || step.FirstText("action") != m.action {
			continue
		}
		call.Node.DurationMs = step.Seconds("execution_time")
		if text, ok := step.Text("observation"); ok && i == len(history)-1 {
			t.Result(call, records.ResultSpec{Where: m.Where, Text: text, Failed: strings.HasPrefix(text, "Error"),
				Metadata: []records.Pair{records.Entry("result_from", "trajectory")}})
		}
	}
}
