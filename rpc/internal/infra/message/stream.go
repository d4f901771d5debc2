package message

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// IsChunk reports whether a value is an event of a streamed response, and cannot be a whole response.
func IsChunk(v any) bool {
	o, _ := asObject(v)
	kind := o.text("type")
	hasDelta := func(choice object) bool { return choice["delta"] != nil && choice["message"] == nil }
	switch {
	case isInteractionEvent(map[string]any(o)):
		return true
	case slices.ContainsFunc(o.objects("choices"), hasDelta), o["object"] == "chat.completion.chunk", // OpenAI chat
		o["done"] == false && o["model"] != nil,                                        // Ollama
		strings.HasPrefix(kind, "response."),                                           // Responses API
		strings.HasPrefix(kind, "content_block_"), strings.HasPrefix(kind, "message_"): // Anthropic
		return true
	}
	// Bedrock Converse
	return o.value("messageStart", "contentBlockStart", "contentBlockDelta", "contentBlockStop", "messageStop") != nil
}

// Assemble joins the events of a streamed response: of OpenAI chat and completions, the Responses API, Anthropic, Gemini,
// Bedrock Converse or Ollama. ok is false if the values are not such events.
func Assemble(events []any) (r Response, ok bool) {
	if len(events) > 0 && isInteractionEvent(events[0]) {
		whole, err := parseInteraction(assembleInteraction(events))
		return whole, err == nil
	}
	s := &stream{choices: map[float64]*streamedChoice{}, usage: StreamUsage(events)}
	for _, v := range events {
		o, _ := asObject(v)
		isPartialReply := len(events) > 1 && o.value("candidates", "choices") != nil
		ok = ok || IsChunk(map[string]any(o)) || isPartialReply
		if whole := o.object("response"); len(whole.objects("output")) > 0 {
			if r, err := ParseResponse(map[string]any(whole)); err == nil {
				return r, true
			}
		}
		s.add(o)
	}
	for _, index := range slices.Sorted(maps.Keys(s.choices)) {
		s.Messages = append(s.Messages, s.choices[index].message())
	}
	counts, _ := readUsage(s.usage, false) // a count that is not a number is not stated
	s.Usage = counts.Usage
	s.HourWrites = counts.HourWrites
	s.NoLongWrites = counts.NoLongWrites
	s.Steps = counts.Steps
	s.ToolInput = counts.ToolInput
	s.Media = counts.Media
	s.WebSearches = cmp.Or(counts.WebSearches, s.WebSearches)
	s.ServiceTier = ServiceTier(s.ServiceTier, counts.Tier)
	return s.Response, ok
}

// StreamUsage returns the usage of a streamed response in the provider's own form, with the latest value of each member.
// Kimi puts it into a choice, and Groq into x_groq.
func StreamUsage(events []any) map[string]any {
	usage := map[string]any{}
	for _, v := range events {
		o, _ := asObject(v)
		holders := append(o.objects("choices"), o.object("x_groq"), o, o.object("message", "response", "interaction", "metadata"))
		for _, holder := range holders {
			for key, count := range holder.object("usage", "usageMetadata", "total_usage") {
				if count != nil {
					usage[key] = count
				}
			}
		}
	}
	return usage
}

// AddCompactions adds the compaction blocks of an Anthropic stream to the reply that Assemble made of it. They do not
// change the reply's digest: that of a reply with only such blocks would cover them, so it gets their text as reasoning.
func (m *Message) AddCompactions(events []any) {
	var blocks []object
	for _, v := range events {
		o, _ := asObject(v)
		if block := o.object("content_block"); block["type"] == "compaction" {
			blocks = append(blocks, block)
		} else if delta := o.object("delta"); delta["type"] == "compaction_delta" && blocks != nil {
			maps.Copy(blocks[len(blocks)-1], delta) // a delta has whole values
		}
	}
	hasAnswer := strings.TrimSpace(m.Text()) != "" || len(m.ToolCalls) > 0
	for i, block := range blocks {
		block["type"] = "compaction"
		if hasAnswer {
			m.Parts = slices.Insert(m.Parts, i, Part{Kind: Other, Text: JSONText(map[string]any(block))})
		} else {
			m.addText(Reasoning, block.text("content"))
		}
	}
}

type stream struct {
	Response
	choices map[float64]*streamedChoice
	usage   object
}

type streamedChoice struct {
	text, reasoning, refusal strings.Builder
	finish                   string
	other                    []Part
	calls                    []*streamedCall
	// open has the calls by the index that their deltas name.
	open map[float64]*streamedCall
}

type streamedCall struct {
	ToolCall
	deltas strings.Builder
}

func (s *stream) choice(index any) *streamedChoice {
	n, _ := number(index)
	if s.choices[n] == nil {
		s.choices[n] = &streamedChoice{open: map[float64]*streamedCall{}}
	}
	return s.choices[n]
}

func (s *stream) add(o object) {
	s.WebSearches = cmp.Or(WebSearchesIn(o), s.WebSearches)
	for _, from := range []object{o, o.object("message", "response", "metadata")} {
		s.ID = cmp.Or(s.ID, from.text("id", "responseId"))
		s.Model = cmp.Or(s.Model, from.text("model", "modelVersion"))
		s.ServiceTier = ServiceTier(from.text("service_tier"), s.ServiceTier)
		if from["error"] != nil {
			s.Error = cmp.Or(from.object("error").text("message"), JSONText(from["error"]))
		}
	}
	for _, c := range slices.Concat(o.objects("choices"), o.objects("candidates")) {
		choice := s.choice(c["index"])
		choice.text.WriteString(c.text("text"))
		choice.addDelta(c.object("delta", "message"))
		choice.addParts(c["content"])
		choice.finish = cmp.Or(c.text("finish_reason", "finishReason"), choice.finish)
	}
	if o["done"] != nil { // Ollama
		choice := s.choice(nil)
		choice.text.WriteString(o.text("response"))
		choice.reasoning.WriteString(o.text("thinking"))
		choice.addParts(o["message"])
		choice.finish = o.text("done_reason")
		s.usage["prompt_eval_count"] = o["prompt_eval_count"]
		s.usage["eval_count"] = o["eval_count"]
	} else if o.value("choices", "candidates", "error") == nil {
		s.choice(nil).addBlockEvent(o)
	}
}

// addDelta adds a delta of OpenAI chat.
func (c *streamedChoice) addDelta(delta object) {
	c.text.WriteString(delta.text("content"))
	c.reasoning.WriteString(delta.text("reasoning_content", "reasoning"))
	c.refusal.WriteString(delta.text("refusal"))
	for _, call := range delta.objects("tool_calls") {
		function := call.object("function")
		c.call(call["index"], call.text("id"), function.text("name")).deltas.WriteString(JSONText(function["arguments"]))
	}
	if function := delta.object("function_call"); function != nil {
		c.call(nil, "", function.text("name")).deltas.WriteString(function.text("arguments"))
	}
}

// addParts adds a message whose text is a fragment and whose tool calls are complete.
func (c *streamedChoice) addParts(v any) {
	messages, _ := parseList(v, Assistant) // a chunk without content is not a message
	for _, m := range messages {
		for _, p := range m.Parts {
			switch p.Kind {
			case Text:
				c.text.WriteString(p.Text)
			case Reasoning:
				c.reasoning.WriteString(p.Text)
			default:
				c.other = append(c.other, p)
			}
		}
		for _, call := range m.ToolCalls {
			c.calls = append(c.calls, &streamedCall{ToolCall: call})
		}
	}
}

// addBlockEvent adds an event of Anthropic, Bedrock or the Responses API.
func (c *streamedChoice) addBlockEvent(o object) {
	if inner := o.object("contentBlockStart", "contentBlockDelta", "messageStop"); inner != nil {
		o = inner
	}
	index := o.value("index", "contentBlockIndex", "output_index")
	delta := o.object("delta")
	block := o.object("content_block", "item")
	if start := o.object("start"); start != nil {
		block = start.object("toolUse")
	}
	if block.text("name") != "" {
		c.call(index, block.text("call_id", "toolUseId", "id"), block.text("name")).Arguments = JSONText(block.value("input", "arguments"))
	}
	if arguments := cmp.Or(delta.text("partial_json"), delta.object("toolUse").text("input")); arguments != "" {
		c.call(index, "", "").deltas.WriteString(arguments)
	}
	if o["type"] == "response.output_text.delta" {
		c.text.WriteString(o.text("delta"))
	}
	c.text.WriteString(block.text("text") + delta.text("text"))
	c.reasoning.WriteString(delta.text("thinking") + delta.object("reasoningContent").text("text"))
	c.finish = cmp.Or(delta.text("stop_reason"), o.text("stopReason"), c.finish)
}

// call returns the call that a delta continues, or a new one. Some providers give all calls the same index.
func (c *streamedChoice) call(index any, id, name string) *streamedCall {
	n, _ := number(index)
	call := c.open[n]
	bothHaveIDs := call != nil && call.ID != "" && id != ""
	if call == nil || bothHaveIDs && id != call.ID {
		call = &streamedCall{}
		c.open[n] = call
		c.calls = append(c.calls, call)
	}
	call.ID = cmp.Or(call.ID, id)
	call.Name = cmp.Or(call.Name, name)
	return call
}

func (c *streamedChoice) message() Message {
	m := Message{Role: Assistant, FinishReason: NormalizeFinishReason(c.finish)}
	m.addText(Reasoning, c.reasoning.String())
	m.addText(Text, c.text.String())
	m.addText(Refusal, c.refusal.String())
	m.Parts = append(m.Parts, c.other...)
	for _, call := range c.calls {
		call.Arguments = cmp.Or(call.deltas.String(), call.Arguments)
		m.ToolCalls = append(m.ToolCalls, call.ToolCall)
	}
	return m
}
