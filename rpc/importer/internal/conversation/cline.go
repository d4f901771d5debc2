package conversation

// This file reads the tool results of Cline and its forks, which send them as text in the user's role.

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// resultHeader matches "[read_file for 'a.txt'] Result:".
var resultHeader = regexp.MustCompile(`(?s)^\[(\w+)(?:\pZ.*?)??\]\pZResult:\s?`)

// withTextResults turns the texts that begin with a resultHeader into results of the calls of the message before.
func withTextResults(messages []jsonvalue.Fields) []jsonvalue.Fields {
	messages = slices.Clone(messages)
	for i := 1; i < len(messages); i++ {
		before, f := messages[i-1], messages[i]
		if bytes.Contains(f["content"], []byte("Result:")) && HasRole(f, message.User) && HasRole(before, message.Assistant) {
			messages[i-1], messages[i] = pairResults(before, f)
		}
	}
	return messages
}

// pairResults rewrites an answer and the message after it. The agent's own notices after a result become part of it;
// what the user typed stays a prompt.
func pairResults(answer, next jsonvalue.Fields) (jsonvalue.Fields, jsonvalue.Fields) {
	answerParts := PartsOf(answer["content"])
	parts := PartsOf(next["content"])
	if len(answerParts)+len(parts) > maxLookBack {
		return answer, next
	}
	var open []jsonvalue.Fields
	var prose string
	for _, raw := range answerParts {
		part, _ := jsonvalue.ParseFields(raw)
		prose += part.FirstText("text")
		if part.Value("type") == "tool_use" && !bytes.Contains(next["content"], part["id"]) {
			open = append(open, part)
		}
	}
	var ids, outputs []string
	var rest []json.RawMessage
	typed := false
	for _, raw := range parts {
		part, _ := jsonvalue.ParseFields(raw)
		text := part.FirstText("text")
		header := resultHeader.FindStringSubmatch(text)
		if header != nil && len(open) == 0 { // the call is XML in the answer's text
			if _, after, found := strings.Cut(prose, "<"+header[1]+">"); found {
				arguments, later, _ := strings.Cut(after, "</"+header[1]+">")
				answerParts = append(answerParts, CallPart("", header[1], jsonvalue.Quote(strings.TrimSpace(arguments))))
				open = append(open, nil)
				prose = later
			}
		}
		switch last := len(outputs) - 1; {
		case header != nil && len(open) > 0:
			at := max(0, slices.IndexFunc(open, func(call jsonvalue.Fields) bool { return call.Value("name") == header[1] }))
			ids = append(ids, open[at].FirstText("call_id", "id"))
			outputs = append(outputs, text)
			open = slices.Delete(open, at, at+1)
		case text == "", last < 0, typed, jsonvalue.ContainsAny(text, "<feedback>", "<user_message>", "<task>"):
			rest = append(rest, raw)
			typed = typed || text != ""
		default:
			outputs[last] += "\n" + text
		}
	}
	if ids == nil {
		return answer, next
	}
	for i, id := range ids {
		rest = append(rest, ResultPart(id, outputs[i], StatesFailure(outputs[i])))
	}
	return answer.With("content", rawjson.ListOf(answerParts)), next.With("content", rawjson.ListOf(rest))
}
