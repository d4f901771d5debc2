package request

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// HandoffTarget returns the agent to which a tool call transfers control, or "". Frameworks offer the model one tool
// without arguments for each agent, or one that takes the name. A transfer of anything else has arguments.
func HandoffTarget(name, arguments string) string {
	target, ok := strings.CutPrefix(name, "transfer_to_")
	if !ok {
		return ""
	}
	var members map[string]json.RawMessage
	if arguments != "" && (json.Unmarshal([]byte(arguments), &members) != nil || members == nil) {
		return ""
	}
	var named string
	if target == "agent" && json.Unmarshal(members["agent_name"], &named) == nil {
		return truncate.Bytes(named, graph.MaxNameBytes)
	}
	if len(members) > 0 {
		return ""
	}
	return target
}

// MarkHandoffs marks the calls of the declared tools, which map to their agents, as hand-offs. With infer it also marks
// those that [HandoffTarget] recognizes.
func (c *Call) MarkHandoffs(declared map[string]string, infer bool) {
	if len(declared) == 0 && !infer {
		return
	}
	for _, m := range slices.Concat(c.Input, c.Output) {
		for i, call := range m.ToolCalls {
			target := declared[call.Name]
			if target == "" && infer {
				target = HandoffTarget(call.Name, call.Arguments)
			}
			m.ToolCalls[i].Handoff = target
		}
	}
}

func (v *Validator) handoffs(declared map[string]string) {
	v.count("handoffs", len(declared), recorded.MaxToolCalls)
	for tool, agent := range declared {
		v.Name("handoffs", tool)
		v.Name("handoffs", agent)
		if agent == "" {
			v.fail("handoffs", "has a tool without an agent")
		}
	}
}
