package importer

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// This file joins rows that refer to each other: by a request id, by the id of an earlier response, or as states of a thread.

func requestID(f fields) string {
	return f.firstValue("request_id", "requestId", "requestID", "req_id", "reqId", "correlation_id", "correlationId")
}

// joinAnswers moves each answer into the row of its request.
func joinAnswers(rows []row) []row {
	open := map[string]*conversation{}
	for _, r := range rows { // an answer may precede its request
		if c := r.call; c != nil && c.asks() && c.answers == nil && open[requestID(c.rest)] == nil {
			open[requestID(c.rest)] = c
		}
	}
	joined := rows[:0]
	for _, r := range rows {
		if c := r.call; c != nil && requestID(c.rest) != "" {
			id := requestID(c.rest)
			if request := open[id]; request != nil && !c.hasRequest() && len(c.answers) > 0 {
				request.answers = c.answers
				request.answered = c.rest.only(timeKeys()...)
				request.within(c.rest.without(timeKeys()...), "")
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
func (c *conversation) responseBody() fields {
	if len(c.answers) != 1 || !c.hasRequest() {
		return nil
	}
	raw := embedded(c.answers[0].raw)
	f, err := parseFields(raw)
	if err != nil {
		f = firstFields(raw)
	}
	for _, body := range []fields{f, f.embeddedObject("body"), f.object("response")} {
		if body.firstText("object") == "response" {
			return body
		}
	}
	return nil
}

// previousID returns the id of the response that a call continues, or "".
func (c *conversation) previousID() string {
	return cmp.Or(c.rest.firstText("previous_response_id", "previousResponseId"), c.responseBody().firstText("previous_response_id"))
}

// chainID returns the id by which a later call may continue this one, or "".
func (c *conversation) chainID() string {
	if c.rest.present("custom_id") || string(c.rest["store"]) == "false" && c.previousID() == "" {
		return ""
	}
	return c.responseBody().firstText("id")
}

// joinChains puts each call into the group of the response that it continues.
func joinChains(rows []row) {
	byID, previous := map[string]*row{}, map[*row]string{}
	for i := range rows {
		if r := &rows[i]; r.call != nil {
			byID[r.call.chainID()], previous[r] = r, r.call.previousID()
		}
	}
	delete(byID, "")
	for i := range rows {
		var path []*row
		at := &rows[i]
		for byID[previous[at]] != nil {
			before := byID[previous[at]]
			delete(previous, at) // each link is followed once, also in a cycle
			path, at = append(path, at), before
		}
		for _, r := range slices.Backward(path) {
			r.group, r.depth = cmp.Or(conversationID(r.fields), at.group), at.depth+1
			at = r
		}
	}
}

// notePrevious reports a call that continues a response outside its file.
func notePrevious(s *scribe, where, id string) {
	s.noteOnce("previous", where, "continues response %q, which is not logged with its request in this file; such a call begins a session of its own unless that response is stored", cutLong(id))
}

// isCheckpoint recognizes a state of a LangGraph thread. Each has all messages so far.
func isCheckpoint(f fields) bool {
	return f.present("checkpoint_id") || f.object("checkpoint").present("checkpoint_id") || f.object("config").object("configurable").present("checkpoint_id")
}

// isEmptyCheckpoint recognizes the state of a thread before its first message.
func isEmptyCheckpoint(f fields) bool {
	values := f.object("values")
	return values != nil && !slices.ContainsFunc(values.keys(), values.filled) && isCheckpoint(f)
}

// updateIn returns the messages that a node of a LangGraph stream adds: {"agent": {"messages": […]}} without a user message.
func updateIn(f fields) []fields {
	if len(f) != 1 {
		return nil
	}
	messages := messagesAt(f.object(f.keys()[0]), "messages")
	if slices.ContainsFunc(messages, func(m fields) bool { return !hasRole(m, message.Assistant) && !hasRole(m, message.Tool) }) {
		return nil
	}
	return messages
}

// wrappedChunk returns the event of a stream that a row of a log has in a member, and the name of that member.
func wrappedChunk(f fields) (json.RawMessage, string) {
	for _, key := range []string{"chunk", "delta", "data", "event", "payload", "response", "body"} {
		if !f.present(key) {
			continue
		}
		raw := embedded(f[key])
		text, isText := f.text(key)
		line, isEvent := strings.CutPrefix(text, "data:")
		if strings.TrimSpace(line) == "[DONE]" {
			return json.RawMessage(`{"object":"chat.completion.chunk"}`), key
		}
		if isEvent && key != "response" && key != "body" {
			raw, _ = jsonIn(line)
		}
		switch {
		case len(raw) > 0 && raw[0] == '{' && (message.IsChunk(raw) || key == "chunk" && requestID(f) != "" && !isText):
			return raw, key
		case isText && (key == "chunk" || key == "delta") && requestID(f) != "":
			return json.RawMessage(`{"choices":[{"delta":{"content":` + string(f[key]) + `}}]}`), key
		}
	}
	return nil, ""
}
