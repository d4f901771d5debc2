package recorded

// This file infers the context of an imported answer: the branch of its conversation that leads to it. Nothing is stored
// for that, so it also holds for what earlier releases imported.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// branchingFormats are the import formats in which several answers to one prompt are alternatives.
var branchingFormats = []string{
	"chatgpt", "claude-ai", "open-webui", "librechat", "oasst", "oasst-messages",
	"arena-hard", "mt-bench", "vicuna-eval", "prompt-response",
}

// infer sets the entries of a response that was imported in a format. It keeps the last MaxMessages.
func (c *Context) infer(format string) {
	c.Inferred = true
	c.entries = nil
	response, err := stored.Decode(c.View.NodeByID(c.Response.Id))
	c.OK(err)
	prompts := adjacent(c.Cache, response, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, false)
	visited := map[string]bool{}
	for next := response; len(prompts) > 0 && !visited[prompts[0].Id] && len(c.entries) < MaxMessages; {
		prompt := prompts[0]
		visited[prompt.Id] = true
		turn := c.turnEntries(prompt, c.answersBefore(prompt, next, slices.Contains(branchingFormats, format)))
		slices.Reverse(turn)
		c.entries = append(c.entries, turn...)
		next = prompt
		prompts = adjacent(c.Cache, prompt, pb.EdgeType_EDGE_TYPE_FOLLOWS, false)
	}
	c.entries = c.entries[:min(len(c.entries), MaxMessages)]
	slices.Reverse(c.entries)
}

// adjacent returns the other ends of a node's edges, in the order of the edges.
func adjacent(r *stored.Cache, n stored.Node, t pb.EdgeType, incoming bool) (others []stored.Node) {
	for e, err := range r.View.Edges(graph.EdgeWalk{Node: n.Record.Position, Type: t, Incoming: incoming}) {
		if !r.OK(err) {
			return nil
		}
		at := e.To
		if incoming {
			at = e.From
		}
		if other, err := stored.Decode(r.View.NodeAt(at)); r.OK(err) && other.Node != nil {
			others = append(others, other)
		}
	}
	return others
}

// answersBefore returns the answers to a prompt that lead to next, which is one of them or the following prompt.
func (c *Context) answersBefore(prompt, next stored.Node, branches bool) (kept []stored.Node) {
	all := adjacent(c.Cache, prompt, pb.EdgeType_EDGE_TYPE_RESPONDS_TO, true)
	// A tree is imported depth first, so a branch comes after its answer and before the next alternative.
	answers := slices.DeleteFunc(slices.Clone(all), func(a stored.Node) bool { return a.Record.Position > next.Record.Position })
	if len(answers) == 0 { // a benchmark has all questions first, and then the answers of each model
		answers = slices.DeleteFunc(all, func(a stored.Node) bool {
			return branches && stored.Model(a.Node) != stored.Model(c.Response)
		})
	}
	for i, answer := range answers {
		// The metadata `source` names one of several answers that a file has side by side.
		mayBeReplaced := i+1 < len(answers) && (branches || answer.GetResponse().GetMetadata().GetCustom()["source"] != "")
		isReplaced := mayBeReplaced && len(toolsOf(c.Cache, answer))+len(toolsOf(c.Cache, answers[i+1])) == 0
		if !isReplaced && answer.Id != next.Id {
			kept = append(kept, answer)
		}
	}
	return kept
}

func toolsOf(r *stored.Cache, response stored.Node) []stored.Node {
	return adjacent(r, response, pb.EdgeType_EDGE_TYPE_INVOKES, false)
}

// turnEntries returns the entries of a prompt with its system messages, and of some answers with their tool results.
func (c *Context) turnEntries(prompt stored.Node, answers []stored.Node) (entries []*pb.ContextEntry) {
	for _, template := range adjacent(c.Cache, prompt, pb.EdgeType_EDGE_TYPE_INSTANTIATES, false) {
		if strings.HasPrefix(template.GetTemplate().GetName(), "system-") {
			entries = append(entries, &pb.ContextEntry{Role: string(message.System), NodeId: template.Id})
		}
	}
	if prompt.GetPrompt().GetMetadata().GetCustom()["synthetic"] != "true" {
		entries = append(entries, &pb.ContextEntry{Role: string(message.User), NodeId: prompt.Id})
	}
	for _, answer := range answers {
		tools := toolsOf(c.Cache, answer)
		if answer.GetResponse().GetContent() != "" || len(tools) > 0 {
			entries = append(entries, &pb.ContextEntry{Role: string(message.Assistant), NodeId: answer.Id})
		}
		for _, n := range tools {
			if tool := n.GetToolInvocation(); tool != nil && cmp.Or(tool.Result, tool.Error) != nil {
				entries = append(entries, &pb.ContextEntry{
					Role: string(message.Tool), NodeId: n.Id, ToolCallId: importedCallID(n), IsError: tool.Result == nil,
				})
			}
		}
	}
	return entries
}

func importedCallID(tool stored.Node) string {
	return cmp.Or(tool.GetToolInvocation().GetMetadata()["tool_call_id"], tool.Id)
}

// message is shownItem, plus the system prompts and tool calls that an import stores differently from a recorded call.
func (c *Context) message(e *pb.ContextEntry) Item {
	it := shownItem(c.Cache, e)
	if !c.Inferred || stored.Call(c.Response) != nil {
		return it
	}
	n, err := stored.Decode(c.View.NodeByID(e.NodeId))
	switch {
	case !c.OK(err):
	case n.GetTemplate() != nil:
		it.Parts = message.NewText(it.Role, n.GetTemplate().TemplateText).Parts
	case n.GetResponse() != nil && it.ToolCalls == nil:
		for _, tool := range toolsOf(c.Cache, n) {
			it.ToolCalls = append(it.ToolCalls, message.ToolCall{
				ID: importedCallID(tool), Name: tool.GetToolInvocation().GetToolName(), Arguments: c.Text(tool.Node, stored.ParametersField),
			})
		}
	}
	return it
}
