package otlp

// This file reads the request and reply bodies that some conventions attach whole, in the form of a provider or of LangChain.

import (
	"cmp"
	"maps"
	"regexp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/message"
)

type requestBody struct {
	messages, system any
	tools            []any
}

// toolsOf returns the tool definitions of a request. Gemini has them in groups, within its configuration.
func toolsOf(request object) []any {
	tools := asList(request["tools"])
	for _, group := range asList(request.object("config")["tools"]) {
		tools = append(tools, asList(asObject(group)["function_declarations"])...)
	}
	return tools
}

// pythonObject matches the repr of a message that an instrumentation could not serialize. It is not what the user wrote.
var pythonObject = regexp.MustCompile(`^\w+Message\(\w+=`)

func readRequest(v any) requestBody {
	o := asObject(v)
	if o == nil || o["role"] != nil {
		return requestBody{messages: plainMessages(v)}
	}
	if list := asList(o["messages"]); len(list) > 0 {
		if text, _ := list[0].(string); pythonObject.MatchString(text) {
			return requestBody{}
		}
	}
	return requestBody{
		messages: plainMessages(o.value("messages", "input", "contents", "prompt")), tools: toolsOf(o),
		system: firstValue(o.value("system", "instructions", "system_instruction"), o.object("config").value("system_instruction")),
	}
}

// plainMessages unwraps LangChain's serialized messages, and its batch of one conversation.
func plainMessages(v any) any {
	list := asList(v)
	if len(list) == 1 && asList(list[0]) != nil {
		list = asList(list[0])
	}
	if list == nil {
		return v
	}
	plain := make([]any, 0, len(list))
	for _, item := range list {
		o := asObject(item)
		if inner := asObject(o.value("kwargs", "data")); inner != nil && o["role"] == nil {
			inner = maps.Clone(inner)
			if inner["type"] == "AIMessageChunk" {
				inner["type"] = "ai"
			}
			item = map[string]any(inner)
		}
		if o["role"] != "tool" || asObject(o["content"])["function"] == nil { // Langfuse appends tool definitions as such messages
			plain = append(plain, item)
		}
	}
	return plain
}

type reply struct {
	id, previousID, model  string
	messages, instructions any
	usage                  object
}

// readReply reads a reply body. a are the attributes of its span.
func readReply(v any, a object) reply {
	o := asObject(v)
	r := reply{usage: o.object("usage", "usage_metadata", "usageMetadata")}
	switch generations := asList(o["generations"]); {
	case len(generations) > 0 && len(asList(generations[0])) > 0:
		generation := asObject(asList(generations[0])[0])
		m, summary := generation.object("message").object("kwargs"), o.object("llm_output")
		r.id, r.model = cmp.Or(summary.name("id"), m.object("response_metadata").name("id")), summary.name("model_name")
		r.usage, r.messages = m.object("usage_metadata"), generation.value("text")
		if m != nil {
			r.messages = plainMessages([]any{generation["message"]})
		}
		return r
	case asList(o["choices"]) != nil, asList(o["candidates"]) != nil, o["object"] == "response":
		r.messages = o.value("choices", "candidates", "output")
	case o["role"] != nil, o.object("message")["role"] != nil, o.object("content")["parts"] != nil:
		r.messages = v
	case o.object("output")["message"] != nil:
		r.messages = o["output"]
	case isMessageList(v), o["type"] == "function_call":
		return reply{messages: v}
	default: // the model's own text, which may be JSON
		return reply{messages: a.value("output.value", "langfuse.observation.output")}
	}
	r.id, r.model = o.name("id", "response_id", "responseId"), o.name("model", "model_version", "modelVersion")
	r.previousID, r.instructions = o.name("previous_response_id"), o.value("instructions")
	return r
}

func isMessageList(v any) bool {
	list := asList(v)
	if len(list) == 0 {
		return false
	}
	o := asObject(list[0])
	_, hasRole := message.ParseRole(o.text("role"))
	return hasRole || o["type"] == "function_call" || o["type"] == "reasoning"
}
