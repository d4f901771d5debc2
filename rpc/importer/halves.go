package importer

import (
	"encoding/json"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file joins a request with the answer that follows it as a value of its own, or as the chunks of a stream.

// An openRequest is a request whose answer may follow.
type openRequest struct {
	row    formatRow
	item   *item
	chunks []json.RawMessage
	bytes  int
}

// chunk returns the event of a stream that the item is or wraps, and what a log keeps beside it. Ollama's last event looks
// like a whole answer.
func (it *item) chunk() (event json.RawMessage, rest fields) {
	if c := it.conversation(); it.fields == nil || c != nil && c.hasRequest() {
		return nil, nil
	}
	if message.IsChunk(it.raw) || it.fields.present("done") && it.fields.present("model") {
		if id := it.fields.requestID(); id != "" {
			rest = fields{"request_id": quote(id)}
		}
		return it.raw, rest
	}
	if event, key := it.fields.wrappedChunk(); event != nil && !it.fields.isMessage() {
		return event, it.fields.without(key)
	}
	return nil, nil
}

func (it *item) isChunk() bool {
	event, _ := it.chunk()
	return event != nil
}

// isAnswer recognizes an answer without its request. That of a batch belongs to a request in another file.
func (it *item) isAnswer() bool {
	c := it.conversation()
	return c != nil && !c.hasRequest() && len(c.answers) > 0 && !c.rest.present("custom_id")
}

// isUnanswered recognizes a request to a model that has no answer in its item.
func (it *item) isUnanswered() bool {
	c := it.conversation()
	return c != nil && c.asks() && len(c.answers) == 0 && errorIn(c.rest) == "" && !c.rest.present("custom_id") && c.rest.present("model")
}

// streamAnswer returns chunks as an answer.
func streamAnswer(chunks []json.RawMessage) member {
	if len(chunks) == 1 && !message.IsChunk(chunks[0]) {
		return member{"response", chunks[0]}
	}
	return member{"response", listOf(chunks)}
}

// joinAnswer completes a request with the item that holds its answer.
func (c *conversation) joinAnswer(it *item) {
	answer := it.conversation()
	c.answers = answer.answers
	c.answerID = sum(it.raw)
	c.within(answer.rest, "")
}

// joinStream completes a request with the chunks of its answer, of which there is at least one.
func (c *conversation) joinStream(chunks []json.RawMessage) {
	c.answers = []member{streamAnswer(chunks)}
	c.answerID = sum(chunks[0])
}

// joinsRequest adds a value to the open request if it is its answer or a chunk of it. Otherwise it reads the request.
func (r *reader) joinsRequest(it *item) (bool, error) {
	open := r.open
	switch {
	case open == nil:
		return false, nil
	case it.isChunk() && open.bytes+len(it.raw) <= r.limit:
		event, _ := it.chunk()
		open.chunks, open.bytes = append(open.chunks, event), open.bytes+len(it.raw)
		if string(it.fields["done"]) != "true" {
			return true, nil
		}
	case it.isAnswer() && open.chunks == nil && it.groupID() == "":
		open.item.conversation().joinAnswer(it)
	default:
		return false, r.readRequest()
	}
	return true, r.readRequest()
}

// readRequest reads the open request, if there is one.
func (r *reader) readRequest() error {
	open := r.open
	r.open = nil
	if open == nil {
		return nil
	}
	if open.chunks != nil {
		open.item.conversation().joinStream(open.chunks)
	}
	return r.read(open.row, open.item)
}
