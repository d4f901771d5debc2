package importer

import (
	"encoding/json"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file joins a request with the answer that follows it as a value of its own, or as the chunks of a stream.

// chunkOf returns the event of a stream that the item is or wraps, and what a log keeps beside it. Ollama's last event looks
// like a whole answer.
func chunkOf(it *item) (event json.RawMessage, rest jsonvalue.Fields) {
	if c := conversationOf(it); it.fields == nil || c != nil && c.hasRequest() {
		return nil, nil
	}
	if message.IsChunk(it.raw) || it.fields.Present("done") && it.fields.Present("model") {
		if id := requestID(it.fields); id != "" {
			rest = jsonvalue.Fields{"request_id": jsonvalue.Quote(id)}
		}
		return it.raw, rest
	}
	if event, key := wrappedChunk(it.fields); event != nil && !isMessage(it.fields) {
		return event, it.fields.Without(key)
	}
	return nil, nil
}

func isChunk(it *item) bool {
	event, _ := chunkOf(it)
	return event != nil
}

// isAnswer recognizes an answer without its request. That of a batch belongs to a request in another file.
func isAnswer(it *item) bool {
	c := conversationOf(it)
	return c != nil && !c.hasRequest() && len(c.answers) > 0 && !c.rest.Present("custom_id")
}

// isUnanswered recognizes a request to a model that has no answer in its item.
func isUnanswered(it *item) bool {
	c := conversationOf(it)
	return c != nil && c.asks() && len(c.answers) == 0 && errorIn(c.rest) == "" && !c.rest.Present("custom_id") && c.rest.Present("model")
}

// streamAnswer returns chunks as an answer.
func streamAnswer(chunks []json.RawMessage) member {
	if len(chunks) == 1 && !message.IsChunk(chunks[0]) {
		return member{"response", chunks[0]}
	}
	return member{"response", jsonvalue.ListOf(chunks)}
}

// joinAnswer completes a request with the item that holds its answer.
func (c *conversation) joinAnswer(it *item) {
	answer := conversationOf(it)
	c.answers = answer.answers
	c.answerID = sum(it.raw)
	c.within(answer.rest, "")
}

// joinStream completes a request with the chunks of its answer, of which there is at least one.
func (c *conversation) joinStream(chunks []json.RawMessage) {
	c.answers = []member{streamAnswer(chunks)}
	c.answerID = sum(chunks[0])
}
