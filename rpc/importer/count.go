package importer

// This file counts the records that an import has read.

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Records is how many nodes and edges were read.
func (s Summary) Records() int64 {
	return s.Sessions + s.Prompts + s.Responses + s.ToolInvocations + s.Templates + s.Agents + s.Memories + s.Scores + s.Edges
}

func (s *Summary) count(n *pb.Node) {
	switch n.Type {
	case pb.NodeType_NODE_TYPE_SESSION:
		s.Sessions++
	case pb.NodeType_NODE_TYPE_PROMPT:
		s.Prompts++
	case pb.NodeType_NODE_TYPE_RESPONSE:
		s.Responses++
	case pb.NodeType_NODE_TYPE_TOOL_INVOCATION:
		s.ToolInvocations++
		if n.GetToolInvocation().GetStatus() == records.StatusFailed {
			s.FailedToolInvocations++
		}
	case pb.NodeType_NODE_TYPE_AGENT:
		s.Agents++
	case pb.NodeType_NODE_TYPE_TEMPLATE:
		s.Templates++
	case pb.NodeType_NODE_TYPE_MEMORY:
		s.Memories++
	default: // hidden, as in every count
	}
}

// A counter adds to a summary the records that the server makes of chats. It is much cheaper than a preview. What several
// events share counts once.
type counter struct {
	summary *Summary
	seen    records.IDSet
}

// addEvent counts the records of an answer or an unanswered input, and returns their number.
func (c *counter) addEvent(e records.Event) int64 {
	s := c.summary
	before := s.Records()
	key := e.ChatCall().SessionKey
	if c.seen.Add("session " + key) {
		s.Sessions++
	}
	if !c.seen.Add(e.Answer.Id) {
		return s.Records() - before
	}
	place := key + e.ChatCall().PreviousCallId // equal messages at one place of a session are one
	for _, t := range e.Input {
		if t.Role != message.User {
			continue
		}
		place = records.Sum([]byte(place), []byte(t.Prompt.Content))
		if c.seen.Add(place) {
			s.Prompts++
			s.Edges += 1 + countIf(followsPrompt(t)) // BELONGS_TO, FOLLOWS
		}
	}
	if e.Turn != nil {
		c.addAnswer(e)
	}
	return s.Records() - before
}

func (c *counter) addAnswer(e records.Event) {
	s := c.summary
	s.Responses++
	s.Edges += 1 + countIf(followsPrompt(e.Turn)) // BELONGS_TO, RESPONDS_TO
	for _, call := range e.Turn.Calls {
		s.ToolInvocations++
		s.FailedToolInvocations += countIf(call.Node.Status == records.StatusFailed)
		s.Edges += 2 // BELONGS_TO, INVOKES
	}
	for _, agent := range append([]string{e.Answer.Call.Agent}, e.Answer.TransfersTo...) {
		if agent != "" {
			s.Agents += countIf(c.seen.Add("agent " + agent))
			s.Edges++ // HANDLED_BY or TRANSFERS_TO
		}
	}
}

// followsPrompt reports whether the branch of a turn has a user message before it.
func followsPrompt(t *records.Turn) bool {
	for t = t.Parent; t != nil; t = t.Parent {
		if t.Prompt != nil {
			return t.Response == nil || !t.IsGreeting()
		}
	}
	return false
}

func countIf(is bool) int64 {
	if is {
		return 1
	}
	return 0
}
