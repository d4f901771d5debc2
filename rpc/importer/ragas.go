package importer

// This file reads the samples of a Ragas test set.

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
)

// ragasInput is the column by which a sample is recognized.
const ragasInput = "user_input"

// ragasStructures are the columns with a list or a dictionary, which CSV has as Python prints it.
var ragasStructures = strings.Fields(`reference_contexts retrieved_contexts reference_context_ids retrieved_context_ids
	multi_responses rubrics reference_tool_calls reference_topics`)

// arrayToken matches a string or the end of a dictionary with the space after it, or what encloses a nested NumPy array.
var arrayToken = regexp.MustCompile(`('(\\.|[^'\\])*'|"(\\.|[^"\\])*"|\})\s*|array\(|,\s*dtype=object\)`)

// asLists rewrites printed NumPy arrays, which have no commas. A Hugging Face dataset writes them to CSV.
func asLists(printed string) string {
	return arrayToken.ReplaceAllStringFunc(printed, func(token string) string {
		switch {
		case token == "array(", token[0] == ',':
			return ""
		case token != strings.TrimSpace(token):
			return token + ","
		}
		return token
	})
}

// decodeRagas converts the printed values of a sample to JSON, and its conversation to chat messages.
func decodeRagas(row jsonvalue.Fields, fromCSV bool) {
	decoded := func(column string) json.RawMessage {
		if raw, ok := python.ParseRepr(asLists(row.FirstText(column))); ok && fromCSV {
			return raw
		}
		return row[column]
	}
	for _, column := range ragasStructures {
		if row.Filled(column) {
			row[column] = decoded(column)
		}
	}
	if messages := ragasMessages(jsonvalue.Elements(decoded(ragasInput))); messages != nil && row.Only("input", "messages").Keys() == nil {
		row["messages"] = json.RawMessage(message.JSONText(messages))
		delete(row, ragasInput)
	}
}

// ragasMessages returns a conversation in OpenAI's chat form, or nil if the list is none. Tool calls have no ids there, so
// results answer them in order.
func ragasMessages(list []json.RawMessage) (messages []any) {
	var open []string
	for i, raw := range list {
		f, _ := jsonvalue.ParseFields(raw)
		role, ok := message.LangChainRole(f.FirstText("type"))
		if !ok {
			return nil
		}
		m := message.NewText(role, f.Value("content"))
		if role != message.Tool {
			open = nil
		} else if len(open) > 0 {
			m.ToolCallID = open[0]
			open = open[1:]
		}
		for j, raw := range jsonvalue.Elements(f["tool_calls"]) {
			call, _ := jsonvalue.ParseFields(raw)
			id := fmt.Sprintf("call_%d_%d", i, j)
			m.ToolCalls = append(m.ToolCalls, message.ToolCall{ID: id, Name: call.FirstText("name"), Arguments: jsonvalue.Compact(call["args"])})
			open = append(open, id)
		}
		messages = append(messages, m.Chat())
	}
	return messages
}
