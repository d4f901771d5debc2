package extract

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

func fromUser(text string) obj { return obj{"role": "user", "content": text} }

func fromAssistant(text string) obj { return obj{"role": "assistant", "content": text} }

// call records a call that takes a second. The agent's name is that of its only tool.
func (h *harness) call(agent string, input []obj, output obj) {
	h.t.Helper()
	call := obj{"input": input, "output": output, "start_time": h.Now.Add(time.Second), "end_time": h.Now.Add(2 * time.Second)}
	if agent != "" {
		call["tools"] = []obj{{"type": "function", "function": obj{"name": agent}}}
	}
	h.Now = h.Now.Add(3 * time.Second)
	h.record(call)
}

func toolRequest(agent string) obj {
	return obj{"role": "assistant", "tool_calls": []obj{{"id": agent, "type": "function", "function": obj{"name": agent, "arguments": "{}"}}}}
}

// runTool records an agent that requests its tool, and continues once the tool has run.
func (h *harness) runTool(agent string, input []obj, tool func()) {
	h.t.Helper()
	h.call(agent, input, toolRequest(agent))
	tool()
	result := obj{"role": "tool", "tool_call_id": agent, "content": "done"}
	h.call(agent, slices.Concat(input, []obj{toolRequest(agent), result}), fromAssistant("ok"))
}

// promptsWith returns the ids of the prompts with a text.
func (h *harness) promptsWith(text string) (ids []string) {
	st := txntest.Must(h.BeginRead(h.t.Context()))(h.t)
	defer st.Close()
	for n, err := range stored.Walk(st.Graph, graph.Walk{Type: stored.PromptType}) {
		if txntest.Must(n, err)(h.t).GetPrompt().GetContent() == text {
			ids = append(ids, n.Id)
		}
	}
	return ids
}

func TestOnlyTheUsersOwnPromptsAreLearnedAndRecalled(t *testing.T) {
	const moved = "I moved to Berlin"
	ok := fromAssistant("ok")
	earlier := []obj{fromUser("Hello"), ok}
	waiting := slices.Concat(earlier, []obj{fromUser("Any mail?")})
	alone := []obj{fromUser(moved)}
	for name, c := range map[string]struct {
		during, after func(*harness)
		isHers        bool
	}{
		"a tool's call": {during: func(h *harness) { h.call("", alone, ok) }},
		"an example in a tool's call": {during: func(h *harness) {
			h.call("", []obj{fromUser(moved), ok, fromUser("Next mail")}, ok)
		}},
		"the last of many calls": {during: func(h *harness) {
			for i := range 100 {
				h.call("", []obj{fromUser(fmt.Sprint("Mail ", i))}, ok)
			}
			h.call("", alone, ok)
		}},
		"a nested agent with a tool": {during: func(h *harness) { h.runTool("reader", alone, func() {}) }},
		"a nested agent's second turn": {during: func(h *harness) {
			h.call("reader", []obj{fromUser("Read")}, ok)
			h.call("reader", []obj{fromUser("Read"), ok, fromUser(moved)}, ok)
		}},
		"a second message":                 {isHers: true, during: func(h *harness) { h.call("", slices.Concat(waiting, alone), ok) }},
		"a second message beside the turn": {isHers: true, during: func(h *harness) { h.call("", slices.Concat(earlier, alone), ok) }},
		"a second message without history": {isHers: true, during: func(h *harness) { h.call("main", alone, ok) }},
		"a second message while a nested tool runs": {isHers: true, during: func(h *harness) {
			h.runTool("reader", []obj{fromUser("Read")}, func() { h.call("main", alone, ok) })
		}},
		"a message after the tool": {isHers: true, after: func(h *harness) { h.call("", alone, ok) }},
		"a message after a tool that never ran": {isHers: true, after: func(h *harness) {
			h.call("router", []obj{fromUser("Route")}, toolRequest("router"))
			h.call("", alone, ok)
		}},
		"her message that a tool passes on": {isHers: true, after: func(h *harness) {
			h.runTool("relay", alone, func() { h.call("", alone, fromAssistant("Relayed")) })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			h := start(t)
			h.call("main", earlier[:1], ok)
			h.runTool("main", waiting, func() {
				if c.during != nil {
					c.during(h)
				}
			})
			if c.after != nil {
				c.after(h)
			}
			items := txntest.Must(h.memories.Recall(t.Context(), &pb.RecallRequest{Q: moved, User: "ada"}))(t).Items
			isRecalled := slices.ContainsFunc(items, func(item *pb.RecalledItem) bool { return item.Text == moved })
			check := &pb.CheckRecallRequest{User: "ada", NodeIds: h.promptsWith(moved)}
			restrictions := txntest.Must(h.memories.CheckRecall(t.Context(), check))(t).Restrictions
			if isShown := len(restrictions) < len(check.NodeIds); isShown && !c.isHers {
				t.Error("MCP's tools would show it")
			}
			isLearned := len(h.extract().Memories) > 0
			if isRecalled != c.isHers || isLearned != c.isHers {
				t.Errorf("recalled: %t, learned: %t, want %t", isRecalled, isLearned, c.isHers)
			}
		})
	}
}
