package conversation

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file joins rows that refer to each other: by a request id, by the id of an earlier response, or as states of a thread.

// RequestID returns the id by which a log joins a request with its answer, or "".
func RequestID(f jsonvalue.Fields) string {
	return f.FirstValue("request_id", "requestId", "requestID", "req_id", "reqId", "correlation_id", "correlationId")
}

// LinksOf returns the ids by which a row may join others: that of its conversation, of its request and of its responses. A row
// without any stays with the row before.
func LinksOf(it *input.Item) []string {
	var ids []string
	switch c := Of(it); {
	case IsChunk(it):
		ids = []string{IDIn(it.Fields), RequestID(it.Fields)}
	case c == nil:
		ids = []string{IDIn(Unwrapped(it.Fields))}
	case c.hasRequest() && len(c.answers) > 0:
		ids = []string{IDIn(c.rest), c.chainID(), c.previousID()}
	default:
		ids = []string{IDIn(c.rest), RequestID(c.rest), c.previousID()}
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == "" })
}

// joinAnswers moves each answer into the row of its request.
func joinAnswers(rows []row) []row {
	open := map[string]*Conversation{}
	for _, r := range rows { // an answer may precede its request
		c := r.call
		unanswered := c != nil && c.asks() && c.answers == nil
		if unanswered && open[RequestID(c.rest)] == nil {
			open[RequestID(c.rest)] = c
		}
	}
	joined := rows[:0]
	for _, r := range rows {
		if c := r.call; c != nil && RequestID(c.rest) != "" {
			id := RequestID(c.rest)
			if request := open[id]; request != nil && !c.hasRequest() && len(c.answers) > 0 {
				request.answers = c.answers
				request.answered = c.rest.Only(records.TimeKeys()...)
				request.within(c.rest.Without(records.TimeKeys()...), "")
				delete(open, id)
				continue
			}
			if c.asks() && c.answers == nil {
				open[id] = c
			}
		}
		joined = append(joined, r)
	}
	return joined
}

// responseBody returns the answer if it is a response of the Responses API, whole or as a stream.
func (c *Conversation) responseBody() jsonvalue.Fields {
	if len(c.answers) != 1 || !c.hasRequest() {
		return nil
	}
	raw := jsonvalue.Embedded(c.answers[0].raw)
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		f = jsonvalue.FirstFields(raw)
	}
	for _, body := range []jsonvalue.Fields{f, f.EmbeddedObject("body"), f.Object("response")} {
		if body.FirstText("object") == "response" {
			return body
		}
	}
	return nil
}

// previousID returns the id of the response that a call continues, or "".
func (c *Conversation) previousID() string {
	return cmp.Or(c.rest.FirstText("previous_response_id", "previousResponseId"),
		c.responseBody().FirstText("previous_response_id"))
}

// chainID returns the id by which a later call may continue this one, or "".
func (c *Conversation) chainID() string {
	if c.rest.Present("custom_id") { // a request of a batch
		return ""
	}
	if string(c.rest["store"]) == "false" && c.previousID() == "" {
		return ""
	}
	return c.responseBody().FirstText("id")
}

// joinChains puts each call into the group of the response that it continues.
func joinChains(rows []row) {
	byID, previous := map[string]*row{}, map[*row]string{}
	for i := range rows {
		if r := &rows[i]; r.call != nil {
			byID[r.call.chainID()] = r
			previous[r] = r.call.previousID()
		}
	}
	delete(byID, "")
	for i := range rows {
		var path []*row
		at := &rows[i]
		for byID[previous[at]] != nil {
			before := byID[previous[at]]
			delete(previous, at) // each link is followed once, also in a cycle
			path = append(path, at)
			at = before
		}
		for _, r := range slices.Backward(path) {
			r.group = cmp.Or(IDIn(r.fields), at.group)
			r.depth = at.depth + 1
			at = r
		}
	}
}

// notePrevious reports a call that continues a response outside its file.
func notePrevious(s *records.Builder, where, id string) {
	s.NoteOnce("previous", where, "continues response %q, which is not logged with its request in this file; such a call begins a session of its own unless that response is stored", records.CutLong(id))
}

// isCheckpoint recognizes a state of a LangGraph thread. Each has all messages so far.
func isCheckpoint(f jsonvalue.Fields) bool {
	return f.Present("checkpoint_id") || f.Object("checkpoint").Present("checkpoint_id") ||
		f.Object("config").Object("configurable").Present("checkpoint_id")
}

// IsEmptyCheckpoint recognizes the state of a thread before its first message.
func IsEmptyCheckpoint(f jsonvalue.Fields) bool {
	values := f.Object("values")
	return values != nil && !slices.ContainsFunc(values.Keys(), values.Filled) && isCheckpoint(f)
}

// updateIn returns the messages that a node of a LangGraph stream adds: {"agent": {"messages": […]}} without a user message.
func updateIn(f jsonvalue.Fields) []jsonvalue.Fields {
	if len(f) != 1 {
		return nil
	}
	messages := messagesAt(f.Object(f.Keys()[0]), "messages")
	if slices.ContainsFunc(messages, func(m jsonvalue.Fields) bool { return !HasRole(m, message.Assistant) && !HasRole(m, message.Tool) }) {
		return nil
	}
	return messages
}

// wrappedChunk returns the event of a stream that a row of a log has in a member, and the name of that member.
func wrappedChunk(f jsonvalue.Fields) (json.RawMessage, string) {
	for _, key := range []string{"chunk", "delta", "data", "event", "payload", "response", "body"} {
		if !f.Present(key) {
			continue
		}
		raw := jsonvalue.Embedded(f[key])
		text, isText := f.Text(key)
		line, isEvent := strings.CutPrefix(text, "data:")
		if strings.TrimSpace(line) == "[DONE]" {
			return json.RawMessage(`{"object":"chat.completion.chunk"}`), key
		}
		if isEvent && key != "response" && key != "body" {
			raw, _ = jsonvalue.InText(line)
		}
		isObject := len(raw) > 0 && raw[0] == '{'
		isChunkObject := isObject && key == "chunk" && !isText
		isChunkText := isText && (key == "chunk" || key == "delta")
		switch {
		case isObject && message.IsChunk(raw), isChunkObject && RequestID(f) != "":
			return raw, key
		case isChunkText && RequestID(f) != "":
			return json.RawMessage(`{"choices":[{"delta":{"content":` + string(f[key]) + `}}]}`), key
		}
	}
	return nil, ""
}
