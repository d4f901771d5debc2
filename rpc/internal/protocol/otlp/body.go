package otlp

// This file reads the request and reply bodies that some conventions attach whole, in the form of a provider or of LangChain.

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

type requestBody struct {
	// messages is nil if the body has none. isData then says that the body is the application's own JSON.
	messages, system any
	isData           bool
	tools            []any
	// hasAppendedTools: the tools were at the end of the list of messages.
	hasAppendedTools bool
	whole            object
}

// toolsOf returns the tool definitions of a request. Gemini has them in groups, within its configuration.
func toolsOf(request object) []any {
	tools := slices.Clip(asList(firstValue(structured(request["tools"]), request.object("toolConfig")["tools"])))
	for _, group := range asList(request.object("config")["tools"]) {
		tools = append(tools, asList(asObject(group)["function_declarations"])...)
	}
	return tools
}

// pythonObject matches the repr of a message that an instrumentation could not serialize. It is not what the user wrote.
var pythonObject = regexp.MustCompile(`^(\w+Message\(\w+=|role='\w+' content=)`)

func readRequest(v any) requestBody {
	o := asObject(v)
	if o == nil || o["role"] != nil {
		_, tools := cutAppendedTools(asList(v))
		return requestBody{messages: plainMessages(v), tools: tools, hasAppendedTools: tools != nil}
	}
	// A decorator reports the arguments of the function that calls the model.
	if len(o) <= 2 {
		args := asList(o["args"])
		kwargs := asObject(o["kwargs"])
		if isMessageList(kwargs["messages"]) && len(args) == 0 {
			o = kwargs
		} else if len(args) == 1 && isMessageList(args[0]) && len(kwargs) == 0 {
			return requestBody{messages: args[0]}
		}
	}
	if isData(o) {
		return requestBody{isData: true, whole: o}
	}
	if list := asList(o["messages"]); len(list) > 0 {
		if text, _ := list[0].(string); pythonObject.MatchString(text) {
			return requestBody{}
		}
	}
	return requestBody{
		messages: plainMessages(o.value("messages", "input", "contents", "prompt")), tools: toolsOf(o), whole: o,
		system: systemOf(o),
	}
}

// systemOf returns the system prompt that a request has beside its messages, or nil.
func systemOf(request object) any {
	return firstValue(request.value("system", "instructions", "system_instruction", "systemInstruction", "system_prompt", "systemPrompt"),
		request.object("config").value("system_instruction", "systemInstruction"))
}

// requestMembers are the members of a request that may be text or a list without being a part of the input.
var requestMembers = []string{"input", "prompt", "system", "instructions", "system_instruction", "tools", "functions", "stop", "tool_choice"}

// isData reports whether an object is the application's own, such as the variables of a prompt, and not a request: it has
// no messages, or more content besides a text.
func isData(o object) bool {
	input := o.value("messages", "input", "contents", "prompt")
	if input == nil {
		hasSettings := o.value(modelMembers...) != nil || o["config"] != nil
		return len(o) > 0 && !hasSettings && message.Referenced(o) == ""
	}
	if _, isText := input.(string); !isText || o.value(modelMembers...) != nil || o["previous_response_id"] != nil {
		return false
	}
	for key, v := range o {
		text, _ := v.(string)
		isOtherContent := text != input && (text != "" || len(asList(v)) > 0)
		if isOtherContent && !slices.Contains(requestMembers, key) {
			return true
		}
	}
	return false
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
	list, _ = cutAppendedTools(list)
	plain := make([]any, 0, len(list))
	for _, item := range list {
		o := asObject(item)
		if inner := asObject(o.value("kwargs", "data")); inner.value("type", "role") != nil && o["role"] == nil {
			inner = maps.Clone(inner)
			if inner["type"] == "AIMessageChunk" {
				inner["type"] = "ai"
			}
			item = map[string]any(inner)
		}
		plain = append(plain, item)
	}
	return withToolMessages(plain)
}

// withToolMessages corrects two forms in a list of messages: tool calls as JSON text in the content, as Koog sends them,
// and a result whose role is the name of its tool, as Langfuse's handler for LangChain.js does.
func withToolMessages(list []any) []any {
	var open []any // the calls of the last reply that have no result yet
	for i, item := range list {
		o := asObject(item)
		role := o.text("role")
		if text, _ := o["content"].(string); (role == "assistant" || role == "tool") && strings.HasPrefix(text, `[{"function":`) {
			if calls := asList(decoded(text)); calls != nil && asObject(calls[0])["id"] != nil {
				list[i] = map[string]any{"role": "assistant", "tool_calls": calls}
			}
		}
		if _, known := message.ParseRole(role); known || role == "" {
			open = asList(firstValue(o["tool_calls"], asObject(o["additional_kwargs"])["tool_calls"]))
			continue
		}
		if len(open) == 0 {
			continue
		}
		if call := asObject(open[0]); cmp.Or(call.text("name"), call.object("function").text("name")) == role {
			list[i] = map[string]any{"role": "tool", "name": role, "tool_call_id": call["id"], "content": o["content"]}
			open = open[1:]
		}
	}
	return list
}

type reply struct {
	id, previousID, model  string
	finishReason           string
	messages, instructions any
	// providerUsage is the provider's own object, where usage is a framework's.
	usage, providerUsage object
	// isProviders: the body is in the form of a provider, so usage is the provider's own.
	isProviders bool
	// referenced is the member that names input which the provider keeps.
	tier, referenced string
	// webSearches is that of [message.WebSearchesIn].
	webSearches *int64
	// imageTool is that of [message.ImageToolIn].
	imageTool *message.Step
}

// textReplyKeys hold a raw reply or else the output itself.
var textReplyKeys = slices.DeleteFunc(slices.Clone(keysOf[rawReply]), func(key string) bool { return !slices.Contains(keysOf[spanOutput], key) })

// readReply reads a reply body. a are the attributes of its span.
func readReply(v any, a object) reply {
	o := asObject(v)
	r := reply{usage: o.object("usage", "usage_metadata", "usageMetadata")}
	switch generations := asList(o["generations"]); {
	case len(generations) > 0 && len(asList(generations[0])) > 0:
		generation := asObject(asList(generations[0])[0])
		m := generation.object("message").object("kwargs")
		summary := o.object("llm_output")
		if m == nil && generation.object("message")["content"] != nil {
			m = generation.object("message")
		}
		r.id = cmp.Or(summary.name("id"), m.object("response_metadata").name("id"))
		r.model = summary.name("model_name")
		r.model = cmp.Or(r.model, m.object("response_metadata").name("model_name"))
		r.usage = m.object("usage_metadata")
		r.providerUsage = withSteps(m.object("response_metadata"), summary)
		r.messages = generation.value("text")
		if r.usage == nil {
			r.usage = summary.object("token_usage")
		}
		r.finishReason = cmp.Or(generation.object("generation_info").name("finish_reason"),
			m.object("response_metadata").name("finish_reason", "stop_reason"))
		if m != nil {
			r.messages = plainMessages([]any{generation["message"]})
			r.tier = m.object("response_metadata").text("service_tier")
		}
		return r
	case asList(o["choices"]) != nil, asList(o["candidates"]) != nil, o["object"] == "response":
		r.messages = o.value("choices", "candidates", "output")
	case o["type"] == "ai" && o["content"] != nil, o["type"] == "constructor" && o.object("kwargs")["content"] != nil:
		own := withSteps(o.object("response_metadata"), o.object("kwargs").object("response_metadata"))
		return reply{messages: v, usage: r.usage, providerUsage: own}
	case o["role"] != nil, o.object("message")["role"] != nil, o.object("content")["parts"] != nil:
		r.messages = v
	case o.object("output")["message"] != nil:
		r.messages = o["output"]
	case len(asList(v)) > 0 && asObject(asList(v)[0])["toolCallId"] != nil: // Langfuse's copy of ai.response.toolCalls
		return reply{messages: map[string]any{"role": "assistant", "tool_calls": v}}
	case isMessageList(v), isItem(o):
		return reply{messages: plainMessages(v)}
	default: // the model's own text, which may be JSON
		return reply{messages: a.value(textReplyKeys...)}
	}
	r.isProviders = o.object("content")["parts"] == nil // Google's ADK converts every provider's reply into that form
	r.id = o.name("id", "response_id", "responseId")
	r.model = o.name("model", "model_version", "modelVersion")
	r.previousID = o.name("previous_response_id")
	r.instructions = o.value("instructions")
	r.tier = o.text("service_tier")
	r.referenced = message.Referenced(o)
	r.webSearches = message.WebSearchesIn(o)
	r.imageTool = message.ImageToolIn(o)
	return r
}

func isMessageList(v any) bool {
	list := asList(v)
	if len(list) == 0 {
		return false
	}
	o := asObject(list[0])
	_, hasRole := message.ParseRole(o.text("role"))
	return hasRole || isItem(o) || o["type"] == "reasoning"
}

// isItem reports whether an object is an item of the Responses API that calls a tool, or lists those of an MCP server.
func isItem(o object) bool {
	kind := o.text("type")
	if kind == "function_call" {
		return true
	}
	isHostedCall := strings.HasSuffix(kind, "_call") && o.value("status", "call_id") != nil
	return o["id"] != nil && (strings.HasPrefix(kind, "mcp_") || isHostedCall)
}
