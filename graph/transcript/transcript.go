// Package transcript decides which messages of a session a reader needs to see. It reads no store.
//
// A RAG application sends a question with documents, and repeats it in later calls without them. The session stores both
// forms, because each is what a model saw, but they are one turn.
package transcript

import (
	"cmp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Reach is the greatest distance, in nodes, at which [Originals] finds the call that a message repeats.
const Reach = 30

// Originals maps the id of each message that only repeats a recorded turn to the id of the prompt or response that it
// repeats. The nodes are consecutive nodes of a session, oldest first. follows returns the id of the prompt that a prompt
// follows, or "".
func Originals(nodes []*pb.Node, follows func(promptID string) string) map[string]string {
	m := matcher{nodes: nodes, numbers: map[string]int{}, originals: map[string]string{}}
	for i, n := range nodes {
		m.numbers[n.Id] = i + 1
	}
	for i, n := range nodes {
		switch {
		case n.GetPrompt() != nil && n.Recording.GetInferred():
			m.matchPrompt(i, follows(n.Id))
		case isResentReply(n) && m.originals[n.Id] == "":
			m.matchReply(i)
		}
	}
	return m.originals
}

type matcher struct {
	nodes []*pb.Node
	// numbers are the positions of the nodes from 1, so an unknown id precedes all others.
	numbers   map[string]int
	originals map[string]string
}

// calls returns the recorded responses near index i, latest first, whose prompts precede it and have at least a number.
func (m *matcher) calls(i, firstPrompt int) (calls []*pb.Node) {
	for _, n := range slices.Backward(m.nodes[max(0, i-Reach):min(i+Reach, len(m.nodes))]) {
		prompt := m.numbers[n.GetResponse().GetPromptId()]
		if !n.Recording.GetInferred() && firstPrompt <= prompt && prompt <= i {
			calls = append(calls, n)
		}
	}
	return calls
}

// matchPrompt finds the turn whose place a prompt takes in a history. The turns up to the one that it follows have theirs.
func (m *matcher) matchPrompt(i int, follows string) {
	prompt := m.nodes[i]
	var reply *pb.Node
	if i+1 < len(m.nodes) && m.nodes[i+1].GetResponse().GetPromptId() == prompt.Id {
		reply = m.nodes[i+1]
	}
	for _, call := range m.calls(i, m.numbers[cmp.Or(m.originals[follows], follows)]+1) {
		asked := m.nodes[m.numbers[call.GetResponse().PromptId]-1]
		hasQuestion := strings.Contains(text(asked), text(prompt))
		if isResentReply(reply) {
			// Applications add citations to an answer, or take it out of a structure.
			isEdited := hasQuestion && overlap(text(call), text(reply))
			if text(call) != text(reply) && !isEdited {
				continue
			}
			m.originals[reply.Id] = call.Id
		} else if !hasQuestion || len(call.Recording.GetToolInvocationIds()) == 0 { // a reply with tool calls is stored once
			continue
		}
		m.originals[prompt.Id] = asked.Id
		return
	}
}

// matchReply finds the call of a reply that was resent without the documents or tool calls between it and its question.
func (m *matcher) matchReply(i int) {
	reply := m.nodes[i]
	for _, call := range m.calls(i, max(1, m.numbers[reply.GetResponse().PromptId])) {
		if text(call) == text(reply) {
			m.originals[reply.Id] = call.Id
			return
		}
	}
}

// isResentReply reports whether a node is a response of only text that is known only from a history.
func isResentReply(n *pb.Node) bool {
	r := n.GetRecording()
	isHistory := r.GetInferred() && r.GetCall() == nil
	return isHistory && n.GetResponse().GetContent() != "" && len(r.ToolInvocationIds) == 0
}

// overlap reports whether one text has the other, which is too long to be there by chance.
func overlap(a, b string) bool {
	const minBytes = 16
	return min(len(a), len(b)) >= minBytes && (strings.Contains(a, b) || strings.Contains(b, a))
}

func text(n *pb.Node) string {
	return strings.TrimSpace(cmp.Or(n.GetPrompt().GetContent(), n.GetResponse().GetContent()))
}
