package recorded

// This file has the one rule for a trace's question and answer. docs/reference/rules/traces.md describes it.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

const (
	// maxCallDepth bounds the spans above a call that are read. Parents may form a cycle.
	maxCallDepth = 64
	// maxHelpers bounds the calls at either end of a trace whose texts are compared with each other.
	maxHelpers = 8
	// stopWord is the reply with which an agent of AutoGen ends a run.
	stopWord = "TERMINATE"
)

// An Exchange is the user's question and the final answer of a trace. Check Err after using it.
type Exchange struct {
	*stored.Cache
	// Calls are the responses of the trace, by their end. Answer is the one that answered, and zero if there are none.
	Calls  []stored.Node
	Answer stored.Node

	trace   Trace
	session graph.Position
	spans   map[string]*pb.Node
	// outer caches the result of outerText.
	outer *stored.SpanText
}

// Exchange finds the answer among the records of one session, or of all if session is 0.
func (t Trace) Exchange(session graph.Position) *Exchange {
	x := t.readCalls(session)
	if len(x.Calls) > 0 {
		x.Answer = x.findAnswer()
	}
	return x
}

func (t Trace) readCalls(session graph.Position) *Exchange {
	x := &Exchange{Cache: stored.NewCache(t.View), trace: t, session: session, spans: map[string]*pb.Node{}}
	for n, err := range t.Responses() {
		if !x.OK(err) || len(x.Calls) == MaxTraceResponses {
			break
		}
		if n.GetResponse() != nil && x.covers(n) {
			x.Calls = append(x.Calls, n)
		}
	}
	slices.Reverse(x.Calls) // imported calls may all have one time
	slices.SortStableFunc(x.Calls, func(a, b stored.Node) int { return cmp.Compare(graph.Time(a.Node), graph.Time(b.Node)) })
	if slices.ContainsFunc(x.Calls, func(n stored.Node) bool { return stored.InExperiment(n.Node) }) {
		x.Calls = prefer(x.Calls, x.isProductionCall)
	}
	x.Calls = prefer(x.Calls, isApplicationCall)
	return x
}

// Answer returns the response that gave the answer of a trace, or nil.
func (t Trace) Answer() (*pb.Node, error) {
	x := t.Exchange(0)
	return x.Answer.Node, x.Err
}

// Documents is [Exchange.Documents] without the cost of finding the answer.
func (t Trace) Documents() ([]*pb.DocumentUse, error) {
	x := t.readCalls(0)
	uses := x.Documents()
	return uses, x.Err
}

// isApplicationCall reports whether a response stands for a model call. The rule considers other responses only in a
// trace that has no such call.
func isApplicationCall(n stored.Node) bool { return stored.IsCall(n.Node) }

// isProductionCall reports whether a response is a call, and neither it nor a span above it belongs to an experiment.
func (x *Exchange) isProductionCall(n stored.Node) bool {
	return isApplicationCall(n) && !stored.InExperiment(n.Node) && !slices.ContainsFunc(x.ancestors(n), stored.InExperiment)
}

func (x *Exchange) covers(n stored.Node) bool { return x.session == 0 || x.session == n.Record.Session }

// prefer returns the calls that meet a condition, or all if none does. It does not test a single call.
func prefer(calls []stored.Node, meets func(stored.Node) bool) []stored.Node {
	if len(calls) < 2 {
		return calls
	}
	preferred := slices.DeleteFunc(slices.Clone(calls), func(n stored.Node) bool { return !meets(n) })
	if len(preferred) == 0 {
		return calls
	}
	return preferred
}

func (x *Exchange) findAnswer() stored.Node {
	if kept := x.kept((*pb.ArchivedNode).GetAnswerId); kept.Node != nil {
		return kept
	}
	calls := withoutSteps(withoutDiscarded(x.Calls))
	calls = prefer(calls, func(n stored.Node) bool { return !x.isInCheck(n) })
	calls = prefer(calls, x.isScored)
	calls = prefer(calls, func(n stored.Node) bool { return strings.TrimSpace(contentOf(n)) != stopWord })
	if len(calls) == 1 {
		return calls[0]
	}
	output := x.outerText().Output
	if returned := letters(cmp.Or(mainText(output, answerMembers), output)); returned != "" {
		calls = prefer(calls, func(n stored.Node) bool { return letters(contentOf(n)) == returned })
		calls = prefer(calls, func(n stored.Node) bool { return x.wrote(n, returned) })
	}
	calls = calls[max(0, len(calls)-maxHelpers-1):]
	for i, n := range slices.Backward(calls) {
		if !slices.ContainsFunc(calls[:i], func(earlier stored.Node) bool { return x.commentsOn(n, earlier) }) {
			return n
		}
	}
	return calls[0]
}

// withoutDiscarded leaves out the abandoned calls whose prompt another call has answered.
func withoutDiscarded(calls []stored.Node) []stored.Node {
	isAbandoned := func(n stored.Node) bool { return stored.Interruption(n.Node) == stored.Abandoned }
	if !slices.ContainsFunc(calls, isAbandoned) {
		return calls
	}
	answered := map[string]bool{}
	for _, n := range calls {
		if stored.Outcome(n.Node) == stored.Succeeded && !asksForTools(n) {
			answered[n.GetResponse().PromptId] = true
		}
	}
	return prefer(calls, func(n stored.Node) bool { return !isAbandoned(n) || !answered[n.GetResponse().PromptId] })
}

// withoutSteps leaves out the calls that failed or asked for tools, if a later call continued their turn.
func withoutSteps(calls []stored.Node) (final []stored.Node) {
	longest := map[string]int{} // the context of the later calls, by their prompt
	for _, n := range slices.Backward(calls) {
		prompt := n.GetResponse().PromptId
		length := ContextLength(stored.Call(n.Node))
		later, hasLater := longest[prompt]
		isRetried := hasFailed(n) && later >= length
		isContinued := asksForTools(n) && (later > length || length == 0)
		isStep := hasLater && (isRetried || isContinued)
		if !isStep {
			final = append(final, n)
		}
		longest[prompt] = max(later, length)
	}
	slices.Reverse(final)
	return final
}

func contentOf(n stored.Node) string { return n.GetResponse().GetContent() }

func hasFailed(n stored.Node) bool { return stored.Outcome(n.Node) == stored.Failed }

func asksForTools(n stored.Node) bool {
	return len(n.GetRecording().GetToolInvocationIds()) > 0 || n.GetResponse().GetMetadata().GetFinishReason() == "tool_calls"
}

func (x *Exchange) isScored(call stored.Node) bool {
	for score, err := range stored.Lookup(x.trace.View, ScoreKey("response", call.GetId())) {
		if x.OK(err) && score.Record.Session == call.Record.Session {
			return true
		}
	}
	return false
}

// isInCheck reports whether the application declared a call as part of a guardrail or an evaluator.
func (x *Exchange) isInCheck(call stored.Node) bool {
	return slices.ContainsFunc(x.ancestors(call), func(n *pb.Node) bool {
		return stored.Span(n).Kind == "guardrail" || stored.Span(n).Kind == "evaluator"
	})
}

// ancestors returns the span of a call and those above it, as far as they have arrived.
func (x *Exchange) ancestors(call stored.Node) (path []*pb.Node) {
	for id := stored.Call(call.Node).GetSpanId(); id != "" && len(path) < maxCallDepth; {
		if x.spans[id] == nil {
			for n, err := range x.trace.Spans(id) {
				if x.OK(err) && x.covers(n) {
					x.spans[id] = n.Node
				}
			}
		}
		span := stored.Span(x.spans[id])
		if span == nil {
			break
		}
		path = append(path, x.spans[id])
		id = span.ParentSpanId
	}
	return path
}

// enclosingSpans returns the spans around all calls, the outermost first. The root itself may be a web request without
// texts, or belong to a service that exports elsewhere.
func (x *Exchange) enclosingSpans() (spans []*pb.Node) {
	if len(x.Calls) > 0 {
		ofFirst := x.ancestors(x.Calls[0])
		spans = slices.DeleteFunc(x.ancestors(x.Calls[len(x.Calls)-1]), func(n *pb.Node) bool { return !slices.Contains(ofFirst, n) })
		slices.Reverse(spans)
	}
	if len(spans) > 0 && stored.Span(spans[0]).ParentSpanId == "" {
		return spans
	}
	var roots []*pb.Node
	for n, err := range x.trace.Below("") {
		if !x.OK(err) || len(roots) > 0 { // none of several roots stands for the trace
			return spans
		}
		if x.covers(n) {
			roots = append(roots, n.Node)
		}
	}
	return append(roots, spans...)
}

// outerText returns the input and the output of the outermost span that has either, and is more than one step.
func (x *Exchange) outerText() stored.SpanText {
	if x.outer != nil {
		return *x.outer
	}
	x.outer = &stored.SpanText{}
	for _, n := range x.enclosingSpans() {
		if x.outer.Len() == 0 && slices.Contains([]string{"", "agent", "chain", "other"}, stored.Span(n).GetKind()) {
			*x.outer = x.spanText(n)
		}
	}
	return *x.outer
}

func (x *Exchange) spanText(n *pb.Node) stored.SpanText {
	text, _, err := (&stored.SpanReader{Read: stored.In(x.View)}).Text(n)
	x.OK(err)
	stated := stored.Span(n).GetAttributes()
	return stored.SpanText{Input: cmp.Or(stated["langfuse.trace.input"], text.Input), Output: cmp.Or(stated["langfuse.trace.output"], text.Output)}
}

// promptOf returns the text of a call's prompt, unless an importer made that up.
func (x *Exchange) promptOf(call stored.Node) string {
	return stored.Question(x.Node(call.GetResponse().GetPromptId()))
}

func (x *Exchange) toolsOf(call stored.Node) (tools []*pb.ToolInvocationNode) {
	if call.Node == nil {
		return nil
	}
	for e, err := range x.View.Edges(graph.EdgeWalk{Node: call.Record.Position, Type: pb.EdgeType_EDGE_TYPE_INVOKES}) {
		if !x.OK(err) || len(tools) == MaxTraceResponses {
			break
		}
		if tool := x.NodeAt(e.To).GetToolInvocation(); tool != nil {
			tools = append(tools, tool)
		}
	}
	return tools
}

// wrote reports whether some letters come from the text of a call, or from the arguments of its tool calls.
func (x *Exchange) wrote(call stored.Node, returned string) bool {
	inArguments := func(tool *pb.ToolInvocationNode) bool { return isOriginOf(tool.Parameters, returned) }
	return isOriginOf(contentOf(call), returned) || slices.ContainsFunc(x.toolsOf(call), inArguments)
}

// commentsOn reports whether a call only labels an earlier exchange, as a safety check or a title does. A call
// for which further documents were retrieved is an answer, however short.
func (x *Exchange) commentsOn(n, earlier stored.Node) bool {
	call := stored.Call(n.Node)
	before := stored.Call(earlier.Node)
	if ContextLength(before) == 0 || ContextLength(call) == 0 {
		return false
	}
	reply := x.replyOf(earlier)
	if !isLabel(contentOf(n)) || !outweighs(reply, contentOf(n)) || x.countDocuments(n) > x.countDocuments(earlier) {
		return false
	}
	if n.GetResponse().PromptId == earlier.GetResponse().PromptId { // under the same instructions it is another attempt
		return len(call.Context) > 1 && call.Context[0].LastEntryId != before.Context[0].LastEntryId
	}
	prompt := x.promptOf(n)
	return quotes(prompt, reply) || quotes(prompt, x.promptOf(earlier))
}

func (x *Exchange) countDocuments(call stored.Node) int {
	uses, err := Retrieved(x.trace.View, call.Node)
	x.OK(err)
	return len(uses)
}

// Asked returns the call whose prompt holds the question: the first of the answer's turn that does not merely check, route or
// rewrite it. It is zero if the trace has no calls, or if that turn began before the calls that were read.
func (x *Exchange) Asked() stored.Node {
	if kept := x.kept((*pb.ArchivedNode).GetAskedId); kept.Node != nil {
		return kept
	}
	if later := x.askedInLaterTurn(); later.Node != nil || len(x.Calls) == MaxTraceResponses {
		return later
	}
	byStart := slices.SortedStableFunc(slices.Values(x.Calls), compareStarts)
	for i, n := range byStart {
		if i == maxHelpers || !x.prepares(n) {
			return n
		}
	}
	return x.Answer
}

// prepares reports whether a call is a helper that got the same question as the answer's call.
func (x *Exchange) prepares(n stored.Node) bool {
	if n.GetResponse().PromptId == x.Answer.GetResponse().PromptId {
		return false
	}
	own := x.promptOf(n)
	answered := x.promptOf(x.Answer)
	switch {
	case quotes(answered, own): // it has the question without the template
		return false
	case quotes(own, answered), x.isInCheck(n):
		return true
	}
	isRewritten := letters(answered) == letters(contentOf(n))
	return isLabel(contentOf(n)) && !isRewritten && sharesPhrase(own, answered)
}

// Texts returns the question and the answer. asked is the result of Asked. root, which may be nil, gives the texts that
// the calls and the spans around them lack.
func (x *Exchange) Texts(asked stored.Node, root *pb.Node) (question, answer string) {
	question = x.questionText(asked)
	answer = x.answerText()
	if question != "" && answer != "" {
		return question, answer
	}
	ofRoot := x.spanText(root)
	return cmp.Or(question, ofRoot.Input), cmp.Or(answer, ofRoot.Output)
}

func (x *Exchange) questionText(asked stored.Node) string {
	input := x.outerText().Input
	text := mainText(input, questionMembers)
	if text != "" && !isStructured(input) {
		return text
	}
	prompt := x.promptOf(asked)
	// An argument may also be an id or an option.
	if len(strings.Fields(text)) > 1 && quotes(prompt, text) {
		return text
	}
	return cmp.Or(prompt, text)
}

func (x *Exchange) answerText() string {
	output := x.outerText().Output
	content := contentOf(x.Answer)
	text := mainText(output, answerMembers)
	if text == "" || text == content {
		return x.replyOf(x.Answer)
	}
	returned := letters(text)
	isWritten := x.wrote(x.Answer, returned)
	isWholeObject := isWritten && isStructured(content) && isStructured(output)
	// Such as {"result": "ok"}.
	isStatus := !isWritten && isStructured(output) && !isProse(text)
	isOverruled := !isWritten && x.isScored(x.Answer)
	if isWholeObject || isStatus || isOverruled {
		return cmp.Or(x.replyOf(x.Answer), text)
	}
	return text
}

// replyOf returns the text of a response, or else its tool calls, which is how many agents return a structured answer.
func (x *Exchange) replyOf(call stored.Node) string {
	if contentOf(call) != "" || stored.IsArchived(call.Node) {
		return contentOf(call)
	}
	var lines []string
	for _, tool := range x.toolsOf(call) {
		lines = append(lines, tool.ToolName+"("+tool.Parameters+")")
	}
	return strings.Join(lines, "\n")
}

// Erred returns the first call that failed or whose tool invocation failed, or nil.
func (x *Exchange) Erred() *pb.Node {
	for _, n := range x.Calls {
		if hasFailed(n) || slices.ContainsFunc(x.toolsOf(n), func(t *pb.ToolInvocationNode) bool { return t.Status == "failed" }) {
			return n.Node
		}
	}
	return nil
}

// Documents returns the documents that were retrieved for any call. Some may repeat.
func (x *Exchange) Documents() (uses []*pb.DocumentUse) {
	seen := map[string]bool{}
	for _, n := range slices.Backward(x.Calls) {
		own := DocumentUses(n.Node)
		if !seen[n.SessionId] { // its last call follows the retrieval spans of the others
			var err error
			own, err = Retrieved(x.trace.View, n.Node)
			x.OK(err)
		}
		seen[n.SessionId] = true
		uses = append(uses, own...)
	}
	return uses
}

// kept returns the call that [KeepExchanges] named at archival. It is zero if a later call has arrived since.
func (x *Exchange) kept(id func(*pb.ArchivedNode) string) stored.Node {
	for _, n := range x.Calls {
		if n.Id == id(x.Calls[len(x.Calls)-1].GetRecording().GetArchived()) {
			return n
		}
	}
	return stored.Node{}
}

// KeepExchanges returns an [Annotator] that stores which calls asked and answered. The rule needs their texts, which the
// remnants lack.
func KeepExchanges(v graph.View) Annotator {
	type result struct{ askedID, answerID string }
	results := map[string]result{}
	return func(n stored.Node, kept *pb.Node) (err error) {
		if n.GetResponse() == nil {
			return nil
		}
		id := stored.TraceOrTurnID(n.Node)
		r, known := results[id]
		if !known {
			x := Trace{View: v, ID: id}.Exchange(0)
			if asked := x.Asked(); asked.Node != nil && asked.Node != x.Calls[0].Node {
				r.askedID = asked.Id
			}
			if len(x.Calls) > 1 && x.Answer.Node != x.Calls[len(x.Calls)-1].Node {
				r.answerID = x.Answer.Id
			}
			results[id] = r
			err = x.Err
		}
		kept.Recording.Archived.AskedId = r.askedID
		kept.Recording.Archived.AnswerId = r.answerID
		return err
	}
}
