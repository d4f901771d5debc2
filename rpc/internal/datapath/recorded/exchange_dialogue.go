package recorded

// This file lists what the user and the application said to each other in a trace.

import (
	"cmp"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxTraceTurns bounds the turns of one trace. maxTraceTurnBytes bounds their texts, so that a page can hold the trace.
const (
	maxTraceTurns     = 1000
	maxTraceTurnBytes = 16 << 20
)

// Turns returns the trace's question and answer, after the earlier turns that the question continues within the trace.
// withHistory adds those that are known only from its resent history. A nested call, an experiment and an aside have none.
// The traces of a session should share the cache, or each reads back to the beginning of the conversation.
func (x *Exchange) Turns(root *pb.Node, withHistory bool, cache EarlierTurns) (turns []*pb.TraceTurn) {
	prompts := NewPrompts(x.View)
	prompts.EarlierTurns = cache
	prompts.keepsSteps = true
	defer func() { x.OK(prompts.Err) }()
	asked := x.Asked()
	isOfOthers := stored.InExperiment(x.Answer.Node) || stored.IsAside(stored.Call(x.Answer.Node))
	if isOfOthers || prompts.IsNested(asked.Node) && prompts.IsNested(x.Answer.Node) {
		return nil
	}
	question, answer := x.Texts(asked, root)
	if question+answer == "" {
		return nil
	}
	turns = append(turns, &pb.TraceTurn{
		Question: question, QuestionFiles: x.fileKinds(x.Node(asked.GetResponse().GetPromptId())),
		Answer: answer, AnswerFiles: x.fileKinds(x.Answer.Node),
	})
	if asked.GetResponse().GetPromptId() == "" {
		return turns
	}
	size := len(question) + len(answer)
	prompt := prompts.decode(x.View.NodeByID(asked.GetResponse().PromptId))
	for range maxTraceTurns - 1 {
		if prompt.Node == nil || size >= maxTraceTurnBytes {
			break
		}
		prompt = x.earlierPrompt(prompts, prompt, withHistory)
		earlier := &pb.TraceTurn{Question: stored.Question(prompt.Node)}
		if earlier.Question == "" {
			continue
		}
		earlier.QuestionFiles = x.fileKinds(prompt.Node)
		for _, reply := range prompts.answersTo(prompt) {
			earlier.Answer = cmp.Or(contentOf(reply), earlier.Answer)
			if kinds := x.fileKinds(reply.Node); kinds != nil {
				earlier.AnswerFiles = kinds
			}
		}
		size += len(earlier.Question) + len(earlier.Answer)
		turns = append(turns, earlier)
	}
	slices.Reverse(turns)
	return turns
}

// fileKinds returns the kinds of the files of a message that have no transcript, each once. The message may be nil.
func (x *Exchange) fileKinds(n *pb.Node) (kinds []string) {
	l := readLayout(x.Cache, n)
	if l == nil {
		return nil
	}
	for _, p := range l.Parts {
		files := p.Files()
		if p.IsShownAsFile() { // also without data
			files = []message.Part{p.Part}
		}
		for _, file := range files {
			if kind := string(file.ShownKind()); !p.sharesText() && !slices.Contains(kinds, kind) {
				kinds = append(kinds, kind)
			}
		}
	}
	return kinds
}

// earlierPrompt returns the prompt that another follows, or zero if that is not among the turns of this trace.
func (x *Exchange) earlierPrompt(prompts *Prompts, later stored.Node, withHistory bool) stored.Node {
	at := prompts.neighbor(later.Record.Position, false)
	prompt := prompts.decode(x.View.NodeAt(at))
	if prompt.GetPrompt() == nil || !x.covers(prompt) {
		return stored.Node{}
	}
	sent := prompts.sendingOf(prompt)
	isOwn := slices.ContainsFunc(sent.calls, func(call stored.Node) bool { return stored.TraceOrTurnID(call.Node) == x.trace.ID })
	if !isOwn || sent.isResent && !withHistory {
		return stored.Node{}
	}
	return prompt
}
