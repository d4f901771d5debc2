package otlp

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// describeRequest adds what is needed to send a span's call again: the settings that only its request body has, the
// requested model, and the order of its schemas. asked is what the library reports as parameters.
func describeRequest(s *span, c *request.Call, asked object) {
	if s.request["model"] != nil {
		inBody, omitted := message.Parameters(s.request)
		c.Omitted = slices.DeleteFunc(omitted, func(name string) bool {
			group, _, _ := strings.Cut(name, ".")
			return asked[group] != nil || group == "config" // Gemini has the system prompt and the tools there
		})
		if len(inBody) > 0 {
			maps.Copy(inBody, c.Parameters)
			c.Parameters = inBody
		}
	}
	c.RequestedModel = cmp.Or(s.text(requestModel), asked.text(modelMembers...), s.request.text(modelMembers...))
	for name, value := range c.Parameters {
		if asObject(value) != nil && name != "stream_options" {
			c.ParametersOrder = message.OrderOf(c.Parameters, settingTexts(s)...)
			break
		}
	}
	if len(c.Tools) > 0 {
		c.ToolsOrder = toolsOrder(s, c.Tools)
	}
}

// toolsOrder finds the order of the same definitions only once.
func toolsOrder(s *span, tools []any) message.Order {
	if s.toolTexts == nil || s.recognizer == nil {
		return message.OrderOf(tools, settingTexts(s)...)
	}
	var key request.Hash
	for _, text := range s.toolTexts {
		key = key.Then(request.HashOfText(text))
	}
	return s.recognizer.Order(key, func() message.Order { return message.OrderOf(tools, s.toolTexts...) })
}

// settingTexts returns the JSON attributes that may have a schema, in a fixed order.
func settingTexts(s *span) (texts []string) {
	for _, v := range s.attributes {
		if text, ok := v.(string); ok && looksLikeJSON(text) && strings.Contains(text, "properties") {
			texts = append(texts, text)
		}
	}
	slices.Sort(texts)
	return texts
}
