package otlp

// This file fills in the parts of a call that no convention supplied, from the span's values that were recognized by
// shape.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// readContent sets the input and the output of a call, and the other fields that can be found only by the shape of
// values.
func (s *span) readContent(c *request.Call, request requestBody, r reply) {
	c.Output = s.output(c, r)
	warnings := len(s.warnings)
	wasIncomplete := s.incomplete
	c.Input = s.input(c, request, r)
	needsInput := c.Input == nil || ingest.HasReason(s.warnings[warnings:], unreadable)
	needsOutput := !s.failed && lacksOutput(c.Output, c.FinishReason) || s.isRawText(c.Output)
	hasMore := s.hasForeignMessages()
	hasAllContent := !needsInput && !needsOutput && !hasMore
	hasModelAndUsage := c.Model != "" && (c.Usage != nil || s.failed)
	if hasAllContent && hasModelAndUsage {
		return
	}
	if s.found == nil {
		s.found = s.gather(needsInput)
	}
	e := s.found
	s.unaligned = s.unaligned || hasMore || e.input != nil
	s.addFoundFields(c)
	if s.hidesContent() {
		return
	}
	foundRequest := e.isWhole && e.input != nil
	foundInput := e.input != nil || e.prompt != "" && !s.partial
	improvesInput := foundRequest && (needsInput || e.extends(c.Input))
	if c.Input == nil && foundInput || improvesInput {
		if c.Input != nil && !s.truncated { // the warnings are those of the reading that is replaced
			s.warnings = s.warnings[:warnings]
			s.incomplete = wasIncomplete
		}
		s.useFoundInput(c)
	}
	if needsOutput {
		s.useFoundOutput(c)
	}
	lacksContent := c.Input == nil || len(c.Output) == 0 && !s.failed
	if e.unread != "" && lacksContent && !ingest.HasReason(s.warnings, cutBySender) {
		s.warn(unreadable, "%.100s has messages that could not be parsed; send them as JSON with role and content", e.unread)
	}
}

// hidesContent reports whether the application configured its instrumentation to hide a part of the call.
func (s *span) hidesContent() bool {
	for key, v := range s.attributes {
		if v == message.Redacted && isCarrier(key) {
			return true
		}
	}
	return s.skipped.hasHiddenValue
}

// isRawText reports whether an output is only the text of a serialized raw reply. That may be JSON which the model wrote.
func (s *span) isRawText(output []message.Message) bool {
	return len(output) == 1 && isSerialized(output[0].Text()) && output[0].Text() == s.text(rawReply)
}

// extends reports whether the input that was found is a request that ends like another reading, and has more messages.
func (e *evidence) extends(input []message.Message) bool {
	return e.request["model"] != nil && len(e.input) > len(input) && e.input[len(e.input)-1].Text() == input[len(input)-1].Text()
}

// addFoundFields gives a call the id, the model and the tokens that it lacks.
func (s *span) addFoundFields(c *request.Call) {
	e := s.found
	if c.CallID == "" {
		c.CallID = s.short("the response id", e.reply.id)
	}
	c.FinishReason = cmp.Or(c.FinishReason, e.reply.finishReason)
	if s.partial || s.isRawText(c.Output) && !e.isReplyBody { // a later update may state them, and the model's own JSON does not
		return
	}
	if c.CallID == "" {
		c.CallID = s.short("the response id", e.id)
	}
	if s.value(responseModel) == nil {
		c.Model = cmp.Or(s.short("the model", e.reply.model), c.Model, e.model)
	}
	if c.Usage == nil && e.usage != nil {
		c.Usage = s.usage(reply{usage: e.usage})
		c.HourWrites = s.hourWrites
		c.Steps = s.steps
	}
	counts, _ := message.ReadUsage(e.usage, false) // usage reports an error
	c.WebSearches = cmp.Or(counts.WebSearches, e.reply.webSearches)
	c.ToolInput = max(c.ToolInput, counts.ToolInput)
	s.media = message.HighestMedia(s.media, counts.Media)
	c.Media = s.media
	c.ImageTool = e.reply.imageTool
	c.ServiceTier = cmp.Or(c.ServiceTier, s.serviceTier(e.reply, e.request))
}

func (s *span) useFoundInput(c *request.Call) {
	e := s.found
	input := e.input
	if input == nil {
		input = s.parseInput(c, "the input", e.prompt, e.isWhole && e.isReplyBody)
	}
	if !e.isWhole || e.input == nil && !e.isReplyBody {
		s.lacks(incomplete, "the span has a prompt or a history, but not the messages that the model was sent")
	}
	s.request = e.request
	system := firstValue(systemOf(e.request), e.system, e.reply.instructions, s.attributes["gen_ai.system_instructions"])
	if list := asList(decoded(system)); list != nil {
		system = list
	}
	c.Input = s.withSystem(input, system)
	c.PreviousCallID = cmp.Or(c.PreviousCallID, e.request.name(previousMembers...), e.reply.previousID)
	if c.Tools == nil {
		c.Tools = toolsOf(e.request)
	}
	s.checkInput(c, c.Input, false)
}

func (s *span) useFoundOutput(c *request.Call) {
	e := s.found
	hasOnlyInput := c.Input != nil && len(c.Output) == 0
	switch isRaw := s.isRawText(c.Output); {
	case isRaw && e.answer != nil && !e.isState:
		c.Output = e.answer
	case !isRaw && e.answer != nil:
		c.Output = fuller(c.Output, e.answer)
	case hasOnlyInput && e.answerText != "" && !s.partial:
		c.Output = []message.Message{message.NewText(message.Assistant, e.answerText)}
	}
	if len(c.Output) == 1 && e.answer == nil && (printedObject.MatchString(strings.ReplaceAll(truncate.Bytes(c.Output[0].Text(), maxPrintedBytes), `\n`, ""))) {
		s.warn(unreadable, "the output is a printed object, and is kept as text; send it as a JSON message")
	}
	if len(c.Output) == 1 && isOpaque(c.Output[0]) {
		s.warn(unreadable, "the output has no text or tool call that could be read, and is kept as JSON; set gen_ai.output.messages")
	}
}

// isOpaque reports whether a message has only parts of unknown kinds.
func isOpaque(m message.Message) bool {
	isKnown := func(p message.Part) bool { return p.Kind != message.Other }
	return len(m.ToolCalls) == 0 && !slices.ContainsFunc(m.Parts, isKnown) && len(m.HostedRuns()) == 0
}

// checkAnswer warns about a call that succeeded, and whose span has its input but not its output.
func (s *span) checkAnswer(c *request.Call) {
	hasOnlyInput := c.Input != nil && len(c.Output) == 0
	expectsOutput := !s.partial && !s.failed
	if !hasOnlyInput || !expectsOutput || s.hidesContent() {
		return
	}
	replyBegan := c.CallID != "" || c.FirstToken != 0
	replyEnded := s.succeeded || c.Usage != nil || c.FinishReason != ""
	switch {
	case message.NormalizeFinishReason(c.FinishReason) == "tool_calls":
		s.warn(unreadable, "the model called tools, but the span has no tool call that could be read")
	case !replyBegan && !replyEnded:
		s.note(noAnswer, ingest.NoReplyWarning)
	default:
		s.note(noAnswer, "the span has no output; the call takes the answer of the parent span, if that has one")
		if s.hasEmptyReply(c) {
			s.note(message.EmptyAnswerReason, message.EmptyAnswerMessage)
		}
	}
}

// hasEmptyReply reports whether a span without an output has captured a reply, which is then empty.
func (s *span) hasEmptyReply(c *request.Call) bool {
	if s.truncated || len(s.warnings) > len(s.notes) { // the text may be lost
		return false
	}
	body := readReply(s.body(keysOf[rawReply]...), s.attributes).messages
	replies := slices.Concat(s.choices(c.CallID), s.parse("the output", body, message.Assistant),
		s.flattened("llm.output_messages.", "gen_ai.completion.", message.Assistant))
	isEmpty := func(m message.Message) bool { return len(m.Parts) == 0 && m.FinishReason != "tool_calls" }
	return slices.ContainsFunc(replies, isEmpty) || s.attributes["ai.response.text"] == ""
}

// checkSearch warns if the search by shape reached a limit before it found all of a call. c is nil if it found none.
func (s *span) checkSearch(c *request.Call) {
	if s.found == nil || !s.found.isCut || s.partial {
		return
	}
	if c != nil && c.Input != nil {
		hasOutcome := s.failed || len(c.Output) > 0 && c.Usage != nil
		if hasOutcome {
			return
		}
	}
	s.warn(cutByServer, "only %d levels, %d values and %d events were searched for the parts of a call; send them as GenAI attributes",
		maxShapeDepth, maxShapeValues, maxShapeEvents)
}
