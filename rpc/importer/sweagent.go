package importer

import (
	"encoding/json"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// addTrajectory writes the history of a SWE-agent run. In its text variants a tool call is the action of an assistant
// message, and the result is the next user message. The steps run beside the assistant messages, and add how long a call
// took and the result of the last one.
func (t *transcript) addTrajectory(history []*chatMessage, steps []json.RawMessage) {
	var waiting *callRef
	for i, m := range history {
		if m.problem != nil || len(m.parsed) != 1 {
			t.add(m)
			continue
		}
		p := &m.parsed[0]
		if p.Role == message.User && waiting != nil && !waiting.settled {
			p.IsError = strings.HasPrefix(p.Text(), "Error")
			t.addResult(m, *p, waiting)
			continue
		}
		isAction := p.Role == message.Assistant && len(p.ToolCalls) == 0 && strings.TrimSpace(m.action) != ""
		if isAction {
			p.ToolCalls = []message.ToolCall{{Name: cutText(strings.Fields(m.action)[0], graph.MaxNameBytes), Arguments: m.action}}
		}
		t.add(m)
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
		call.node.DurationMs = step.Seconds("execution_time")
		if text, ok := step.Text("observation"); ok && i == len(history)-1 {
			t.result(call, resultSpec{where: m.where, text: text, failed: strings.HasPrefix(text, "Error"), metadata: []pair{entry("result_from", "trajectory")}})
		}
	}
}
