package modelcall

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A reply is what arrived of a response, as a body that RecordCall reads.
type reply struct {
	body     object
	complete bool
	// failure is the error that the provider reported.
	failure string
}

// doneEvent is the type that stands for the last line of an OpenAI chat stream.
const doneEvent = "[DONE]"

var finalEvents = []string{doneEvent, "message_stop", "response.completed", "response.incomplete", "response.failed", "interaction.completed"}

func readReply(data []byte) reply {
	var whole any
	if json.Unmarshal(data, &whole) != nil {
		return readStream(parseEvents(data))
	}
	body, isObject := whole.(object)
	if !isObject { // without alt=sse, Gemini streams a list
		return readStream(member[[]any](whole))
	}
	if body["promptFeedback"] != nil && body["candidates"] == nil {
		body["candidates"] = []any{}
	}
	return reply{body: body, complete: true, failure: failureOf(body)}
}

// parseEvents decodes server-sent events. It skips the one at which a stream was cut.
func parseEvents(stream []byte) (events []any) {
	stream = bytes.ReplaceAll(stream, []byte("\r\n"), []byte("\n"))
	for frame := range bytes.SplitSeq(stream, []byte("\n\n")) {
		var data []byte
		for line := range bytes.Lines(frame) {
			if rest, ok := bytes.CutPrefix(line, []byte("data:")); ok {
				data = append(data, rest...)
			}
		}
		if data == nil { // Gemini reports an error as bare JSON
			data = frame
		}
		var event object
		if string(bytes.TrimSpace(data)) == doneEvent {
			events = append(events, object{"type": doneEvent})
		} else if json.Unmarshal(data, &event) == nil {
			events = append(events, event)
		}
	}
	return events
}

// failureOf returns the error in a body or an event, or "".
func failureOf(v any) string {
	if reason := member[string](v, "promptFeedback", "blockReason"); reason != "" {
		return "the prompt was blocked: " + reason
	}
	cause := member[any](v, "error")
	if cause == nil && member[string](v, "type") == "error" {
		cause = v
	}
	return cmp.Or(member[string](cause, "message"), message.JSONText(cause))
}

func readStream(events []any) (r reply) {
	if len(events) == 0 {
		return r
	}
	for _, event := range events {
		kind := cmp.Or(member[string](event, "type"), member[string](event, "event_type"))
		response := member[object](event, "response")
		r.complete = r.complete || slices.Contains(finalEvents, kind)
		r.failure = cmp.Or(r.failure, failureOf(event), failureOf(response))
		if r.complete && len(member[[]any](response, "output")) > 0 {
			r.body = response
			return r
		}
	}
	whole, _ := message.Assemble(events) // the endpoint has shown that these are events
	finished := len(whole.Messages) > 0
	choices := []any{}
	for _, m := range whole.Messages {
		answer := m.Chat()
		if blocks := contentBlocks(events); blocks != nil {
			answer = object{"role": "assistant", "content": blocks}
		}
		choices = append(choices, object{"message": answer, "finish_reason": m.FinishReason})
		finished = finished && m.FinishReason != ""
	}
	r.complete = r.complete || finished
	r.failure = cmp.Or(r.failure, whole.Error)
	usage := message.StreamUsage(events)
	if whole.WebSearches != nil { // Gemini lists them outside its usage
		usage["web_search_requests"] = *whole.WebSearches
	}
	r.body = object{"id": whole.ID, "model": whole.Model, "service_tier": whole.ServiceTier, "choices": choices, "usage": usage}
	return r
}

// contentBlocks assembles each block of an Anthropic stream separately. That keeps the blocks of hosted tools, so that the
// answer equals the one in the next call's history.
func contentBlocks(events []any) (blocks []any) {
	byIndex := map[float64][]any{}
	for _, event := range events {
		if index, ok := member[any](event, "index").(float64); ok {
			byIndex[index] = append(byIndex[index], event)
		}
	}
	for index := 0.0; byIndex[index] != nil; index++ {
		block := member[object](byIndex[index][0], "content_block")
		if member[string](block, "type") == "compaction" {
			blocks = append(blocks, compactionOf(block, byIndex[index]))
			continue
		}
		whole, _ := message.Assemble(byIndex[index])
		if block == nil || len(whole.Messages) == 0 {
			continue
		}
		for _, part := range whole.Messages[0].Parts {
			block[member[string](block, "type")] = part.Text // "text" or "thinking"
		}
		for _, call := range whole.Messages[0].ToolCalls {
			var input any
			if json.Unmarshal([]byte(call.Arguments), &input) != nil { // the stream was cut
				input = call.Arguments
			}
			block["input"] = input
		}
		blocks = append(blocks, block)
	}
	return blocks
}

// compactionOf completes a compaction block. Unlike other deltas, that of a compaction has whole values.
func compactionOf(block object, events []any) object {
	for _, event := range events {
		maps.Copy(block, member[object](event, "delta"))
	}
	block["type"] = "compaction"
	return block
}
