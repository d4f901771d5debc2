package recorded

// This file finds the question in a trace of several turns. Many agents send the result of a tool as a user message, which
// begins no turn.

import (
	"regexp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxTurnMessages bounds the messages before an answer that are searched for its question.
const maxTurnMessages = 500

var (
	// actionPattern matches a reply that calls a tool in text: by ReAct's keyword, or by ending with an XML element.
	actionPattern = regexp.MustCompile(`(?m:^\W{0,3}Action( Input| \d+)?\W{0,3}:)|</[\w:-]+>\s*$`)
	// resultPattern matches what frameworks put before a result: a tag, a note in brackets, or a label such as "Observation:".
	resultPattern = regexp.MustCompile(`^\s*(<[\w:-]+[ >]|\[|[\w-]+( [\w-]+){0,2}:\s)`)
)

// askedInLaterTurn returns the first call of the answer's turn, if that turn follows a reply of the same trace and the
// spans around the calls state no other question. Otherwise it is zero.
func (x *Exchange) askedInLaterTurn() stored.Node {
	if len(x.Calls) < 2 || x.Calls[0].GetResponse().PromptId == x.Answer.GetResponse().PromptId {
		return stored.Node{}
	}
	asked := x.lastFollowUp(x.Answer)
	if asked.Node == nil {
		return asked
	}
	stated := mainText(x.outerText().Input, questionMembers)
	if stated != "" && !quotes(x.promptOf(asked), stated) {
		return stored.Node{}
	}
	return asked
}

// lastFollowUp searches the context of a call backwards for a user's reaction to an earlier call, and returns the first
// call that got it.
func (x *Exchange) lastFollowUp(last stored.Node) stored.Node {
	firstOfPrompt := map[string]int{}
	firstOfReply := map[string]int{}
	for i, n := range slices.Backward(x.Calls) {
		firstOfPrompt[n.GetResponse().PromptId] = i
		firstOfReply[strings.TrimSpace(contentOf(n))] = i
	}
	asked := 0 // the first call of the user messages that were read last
	e := stored.Entry(x.Node(stored.Call(last.Node).GetParentEntryId()))
	for range maxTurnMessages {
		switch message.Role(e.GetRole()) {
		case "":
			return stored.Node{}
		case message.User:
			asked = max(asked, firstOfPrompt[e.NodeId])
		case message.Assistant:
			if asked > 0 && x.isFollowUp(asked, x.Node(e.NodeId), firstOfReply) {
				return x.Calls[asked]
			}
			asked = 0
		default:
			asked = 0
		}
		e = stored.Entry(x.Node(e.ParentId))
	}
	return stored.Node{}
}

// isFollowUp reports whether the prompt of a call is what a user said to a reply of this trace. The reply is compared by its
// text, because an edited history has a copy of it.
func (x *Exchange) isFollowUp(call int, reply *pb.Node, firstOfReply map[string]int) bool {
	replied := strings.TrimSpace(reply.GetResponse().GetContent())
	earlier, isOfTrace := firstOfReply[replied]
	isEarlierReply := replied != "" && isOfTrace && earlier < call
	if !isEarlierReply || asksForTools(x.Calls[earlier]) {
		return false
	}
	prompt := strings.TrimSpace(x.promptOf(x.Calls[call]))
	previous := contentOf(x.Calls[call-1])
	isOfOtherAgent := call-1 != earlier && len(previous) >= phraseBytes && quotes(prompt, previous)
	return prompt != "" && !isOfOtherAgent && !isToolResult(prompt, replied, x.promptOf(x.Calls[0]))
}

// isToolResult decides by their forms whether a user message is the result of what a reply asked for. first is the first
// prompt of the trace, whose template a later question has too.
func isToolResult(text, reply, first string) bool {
	isOneLine := !strings.Contains(text, "\n")
	if isOneLine && strings.HasSuffix(text, "?") {
		return false
	}
	heading := resultPattern.FindString(text)
	hasSameHeading := heading != "" && heading == resultPattern.FindString(first)
	isTemplate := hasSameHeading || isStructured(text) && isStructured(first)
	looksGenerated := heading != "" || isStructured(text)
	isCommand := isStructured(reply) || strings.HasSuffix(reply, "```")
	switch {
	case actionPattern.MatchString(reply):
		return true
	case isTemplate:
		return false
	}
	if looksGenerated {
		return true
	}
	return isCommand && !(isOneLine && isProse(text))
}
