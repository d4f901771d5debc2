package conversation

import (
	"encoding/json"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file joins a request with the answer that follows it as a value of its own, or as the chunks of a stream.

// ChunkOf returns the stream event that the item is or wraps, and the log's other fields. Ollama's last event looks like
// a complete answer.
func ChunkOf(it *input.Item) (event json.RawMessage, rest jsonvalue.Fields) {
	if c := Of(it); it.Fields == nil || c != nil && c.hasRequest() {
		return nil, nil
	}
	if message.IsChunk(it.Raw) || it.Fields.Present("done") && it.Fields.Present("model") {
		if id := RequestID(it.Fields); id != "" {
			rest = jsonvalue.Fields{"request_id": jsonvalue.Quote(id)}
		}
		return it.Raw, rest
	}
	if event, key := wrappedChunk(it.Fields); event != nil && !IsMessage(it.Fields) {
		return event, it.Fields.Without(key)
	}
	return nil, nil
}

// IsChunk reports whether an item is or wraps an event of a stream.
func IsChunk(it *input.Item) bool {
	event, _ := ChunkOf(it)
	return event != nil
}

// IsAnswer recognizes an answer without its request. It excludes the results of a batch, whose requests are in another
// file.
func IsAnswer(it *input.Item) bool {
	c := Of(it)
	onlyAnswers := c != nil && !c.hasRequest() && len(c.answers) > 0
	return onlyAnswers && !c.rest.Present("custom_id")
}

// IsUnanswered recognizes a request to a model that has no answer in its item.
func IsUnanswered(it *input.Item) bool {
	c := Of(it)
	onlyAsks := c != nil && c.asks() && len(c.answers) == 0
	pending := onlyAsks && ErrorIn(c.rest) == ""
	return pending && !c.rest.Present("custom_id") && c.rest.Present("model")
}

// streamAnswer returns chunks as an answer.
func streamAnswer(chunks []json.RawMessage) member {
	if len(chunks) == 1 && !message.IsChunk(chunks[0]) {
		return member{"response", chunks[0]}
	}
	return member{"response", rawjson.ListOf(chunks)}
}

// JoinAnswer completes a request with the item that holds its answer.
func (c *Conversation) JoinAnswer(it *input.Item) {
	answer := Of(it)
	c.answers = answer.answers
	c.answerID = records.Sum(it.Raw)
	c.within(answer.rest, "")
}

// JoinStream completes a request with the chunks of its answer, of which there is at least one.
func (c *Conversation) JoinStream(chunks []json.RawMessage) {
	c.answers = []member{streamAnswer(chunks)}
	c.answerID = records.Sum(chunks[0])
}
