package recorded

// This file tells the user's messages in a trace from the prompts of the application's steps, which have the role of a
// user too. To answer "Which cafe is good?", a workflow may first ask a model "Is this review about a cafe? I just moved
// to Berlin…". The user has not moved.
//
// Her messages are those of the conversation that gives the answer, and a prompt that is just the question. The other
// rules keep her messages in a trace that states no question, or that has several turns.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A workflow is the calls of one trace in one session, without those that are nested or marked.
type workflow struct {
	*Exchange
	prompts *Prompts
	// asking has one call for each prompt, in the order in which the prompts were first sent. See [workflow.add].
	asking []stored.Node
	// steps has the ids of the prompts that are not known to be the user's.
	steps map[string]bool
}

// findSteps returns the ids of the prompts that the application wrote, among those of the calls of an exchange.
func (p *Prompts) findSteps(x *Exchange) map[string]bool {
	w := &workflow{Exchange: x, prompts: p, steps: map[string]bool{}}
	for _, call := range slices.SortedStableFunc(slices.Values(x.Calls), compareStarts) {
		w.add(call)
	}
	isPlainCall := len(w.asking) == 1 && !isLabel(contentOf(w.asking[0]))
	if len(w.asking) == 0 || isPlainCall {
		return nil
	}
	w.Answer = w.findAnswer()
	question := w.statedQuestion()
	if question == "" {
		w.Answer = w.answerOfChat()
	}
	history := w.historyOf(w.Answer)
	hasQuestion := slices.ContainsFunc(history, func(prompt stored.Node) bool { return quotes(stored.Question(prompt.Node), question) })
	isDialogue := w.lastFollowUp(w.Answer).Node != nil
	isOneTurn := !isDialogue && (hasQuestion || w.isOfChat(w.Answer))
	opening := w.opening(question, hasQuestion || isOneTurn)
	hasOtherDialogue := w.keepDialogues(opening, isOneTurn && hasQuestion)
	lacksQuestion := question != "" && !hasQuestion
	mayBeStray := lacksQuestion && !isDialogue && !hasOtherDialogue
	if !mayBeStray || !w.isStray(opening) {
		w.keep(history)
	} else if opening.Node != nil {
		w.Answer = opening
	}
	delete(w.steps, promptID(opening))
	for _, call := range w.asking {
		if w.isOnlyQuestion(call, question) || !isOneTurn && w.isTurn(call) {
			delete(w.steps, promptID(call))
		}
	}
	return w.steps
}

// add notes a call. Of the calls with one prompt, the first that succeeds with more than a label stands for all.
func (w *workflow) add(call stored.Node) {
	if !w.steps[promptID(call)] {
		w.steps[promptID(call)] = true
		w.asking = append(w.asking, call)
		return
	}
	i := slices.IndexFunc(w.asking, func(n stored.Node) bool { return promptID(n) == promptID(call) })
	if !hasFailed(call) && (hasFailed(w.asking[i]) || isLabel(contentOf(w.asking[i]))) {
		w.asking[i] = call
	}
}

func promptID(call stored.Node) string { return call.GetResponse().GetPromptId() }

// promptNode returns the prompt of a call, or zero.
func (w *workflow) promptNode(call stored.Node) stored.Node {
	if promptID(call) == "" {
		return stored.Node{}
	}
	return w.prompts.decode(w.View.NodeByID(promptID(call)))
}

// historyOf returns the prompt of a call and those before it in its conversation, newest first.
func (w *workflow) historyOf(call stored.Node) (history []stored.Node) {
	prompt := w.promptNode(call)
	for prompt.Node != nil && len(history) < maxHelpers*len(w.asking) {
		history = append(history, prompt)
		prompt = w.prompts.decode(w.View.NodeAt(w.prompts.neighbor(prompt.Record.Position, false)))
	}
	return history
}

// keep counts the messages of a history as the user's. An application may add retrieved text to the newest message only,
// so a prompt counts too if the history has its answer, after a message that the prompt quotes.
func (w *workflow) keep(history []stored.Node) {
	asked := map[string]string{} // by the text of the answer
	for i, prompt := range history {
		delete(w.steps, prompt.Id)
		for _, reply := range w.prompts.answersTo(prompt) {
			if i > 0 && reply.GetRecording().GetInferred() {
				asked[letters(contentOf(reply))] = stored.Question(prompt.Node)
			}
		}
	}
	delete(asked, "")
	if len(asked) == 0 {
		return
	}
	for _, call := range w.Calls {
		if w.steps[promptID(call)] && quotes(w.promptOf(call), asked[letters(contentOf(call))]) {
			delete(w.steps, promptID(call))
		}
	}
}

// statedQuestion returns the question in the input of the spans around the calls, or "". An argument that no prompt
// quotes may be an id or an option.
func (w *workflow) statedQuestion() string {
	input := w.outerText().Input
	text := graph.WithoutRecalled(mainText(input, questionMembers))
	if letters(text) == "" {
		return ""
	}
	if isStructured(input) && !slices.ContainsFunc(w.asking, func(n stored.Node) bool { return quotes(w.promptOf(n), text) }) {
		return ""
	}
	return text
}

// isOnlyQuestion reports whether the prompt of a call is the question and nothing else.
func (w *workflow) isOnlyQuestion(call stored.Node, question string) bool {
	return question != "" && letters(graph.WithoutRecalled(w.promptOf(call))) == letters(question)
}

// isOfChat reports whether the message before or after the prompt of a call was answered only in other traces. Steps
// seldom keep a history from one turn to the next.
func (w *workflow) isOfChat(call stored.Node) bool {
	isOfTrace := func(n stored.Node) bool { return stored.TraceID(n.Node) == w.trace.ID }
	prompt := w.promptNode(call)
	return prompt.Node != nil && slices.ContainsFunc([]bool{false, true}, func(after bool) bool {
		other := w.prompts.decode(w.View.NodeAt(w.prompts.neighbor(prompt.Record.Position, after)))
		return other.Node != nil && len(w.prompts.callsOf(other)) > 0 && !slices.ContainsFunc(w.prompts.callsOf(other), isOfTrace)
	})
}

// answerOfChat returns the call that continues a chat, if nothing shows that the last step answered. Otherwise it returns
// the answer.
func (w *workflow) answerOfChat() stored.Node {
	if w.outerText().Output != "" || w.isOfChat(w.Answer) || w.lastFollowUp(w.Answer).Node != nil {
		return w.Answer
	}
	for _, call := range slices.Backward(w.asking) {
		if w.isOfChat(call) && !w.isTurn(call) && !w.leadsToAnswer(call) {
			return call
		}
	}
	return w.Answer
}

// opening returns the call that got the user's first message, or zero. That is the call whose prompt is only the question.
// Without such a call, and unless the answer's conversation has that message, it is the first call whose prompt can hold it.
func (w *workflow) opening(question string, isInAnswer bool) stored.Node {
	i := slices.IndexFunc(w.asking, func(n stored.Node) bool { return w.isOnlyQuestion(n, question) })
	if question == "" && !isInAnswer {
		i = slices.IndexFunc(w.asking, w.isOfChat)
	}
	if i < 0 && !isInAnswer {
		i = slices.IndexFunc(w.asking, func(n stored.Node) bool {
			if question != "" {
				return quotes(w.promptOf(n), question) && !w.isVerdict(n)
			}
			return !w.prepares(n) && (!w.isVerdict(n) || w.leadsToAnswer(n))
		})
	}
	if i < 0 {
		return stored.Node{}
	}
	return w.asking[i]
}

// isVerdict reports whether a call got only a label, such as a grade or a route, where the user gets more.
func (w *workflow) isVerdict(call stored.Node) bool {
	asksBack := strings.ContainsAny(contentOf(call), "?？؟")
	return isLabel(contentOf(call)) && !asksBack && !isLabel(contentOf(w.Answer))
}

// leadsToAnswer reports whether the answer's prompt was made from the prompt of a call, or from its reply.
func (w *workflow) leadsToAnswer(call stored.Node) bool {
	answered := w.promptOf(w.Answer)
	reply := contentOf(call)
	return quotes(answered, w.promptOf(call)) || len(reply) >= phraseBytes && quotes(answered, reply)
}

// isStray reports whether the answer's call, whose conversation lacks the question, is only the last step. It is not if
// the root returned what it alone wrote.
func (w *workflow) isStray(opening stored.Node) bool {
	returned := letters(mainText(w.outerText().Output, answerMembers))
	if opening.Node != nil {
		return !w.wrote(w.Answer, returned) || w.wrote(opening, returned)
	}
	return returned != "" && !w.wrote(w.Answer, returned) && isLabel(contentOf(w.Answer))
}

// isTurn reports whether a call went to the agent that answered, as the turns of a chat without histories do.
func (w *workflow) isTurn(call stored.Node) bool {
	agent := agentEntry(stored.Call(call.Node))
	return agent != "" && agent == agentEntry(stored.Call(w.Answer.Node))
}

// keepDialogues keeps the other conversations in which the user reacts to an answer: a long trace may replace its history
// with a summary, or end with a step. In a trace of one turn, only the conversation of the opening call can be hers.
func (w *workflow) keepDialogues(opening stored.Node, isOneTurn bool) (found bool) {
	seen := map[graph.Position]bool{w.conversationOf(w.Answer): true}
	for _, call := range slices.Backward(w.asking) {
		if !w.steps[promptID(call)] || seen[w.conversationOf(call)] {
			continue
		}
		seen[w.conversationOf(call)] = true
		if isOneTurn && w.conversationOf(call) != w.conversationOf(opening) {
			continue
		}
		if history := w.historyOf(call); len(history) > 1 && w.lastFollowUp(call).Node != nil {
			w.keep(history)
			found = true
		}
	}
	return found
}

// conversationOf returns the first prompt in the history of a call, or 0.
func (w *workflow) conversationOf(call stored.Node) graph.Position {
	return w.prompts.firstOfConversation(w.promptNode(call)).Record.Position
}

func compareStarts(a, b stored.Node) int {
	return startOf(a.Node).Compare(startOf(b.Node))
}
