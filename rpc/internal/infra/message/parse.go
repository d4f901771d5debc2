package message

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// Parse reads a list of messages, one message, or a string. fallback is the role of a string and of a message that
// names none; if it is empty, those are errors. The error is an [*Error].
func Parse(v any, fallback Role) ([]Message, error) {
	messages, err := parseList(v, fallback)
	return messages, err.orNil()
}

// ParseChoices reads a list in which each message is an alternative output, so that none continues another.
func ParseChoices(v any) ([]Message, error) {
	messages, err := parseEach(v, Assistant)
	return messages, err.orNil()
}

func parseList(v any, fallback Role) ([]Message, *Error) {
	messages, err := parseEach(v, fallback)
	if len(messages) < 2 {
		return messages, err
	}
	return Merge(messages), nil
}

func parseEach(v any, fallback Role) ([]Message, *Error) {
	if v == nil {
		return nil, nil
	}
	list, ok := asList(v)
	if !ok {
		return parseMessage(v, fallback)
	}
	all := make([]Message, 0, len(list))
	for i, item := range list {
		some, err := parseMessage(item, fallback)
		if err != nil {
			return nil, err.under("[%d]", i)
		}
		for _, m := range some {
			m.Index = i
			all = append(all, m)
		}
	}
	return all, nil
}

// ParseSystem reads a system prompt that is given beside the messages: a string, a list of parts, or a Gemini content.
func ParseSystem(v any) ([]Message, error) {
	if o, ok := asObject(v); ok && o["parts"] != nil {
		v = o["parts"]
	}
	r := reader{message: Message{Role: System}}
	if err := r.content(v); err != nil || len(r.message.Parts) == 0 {
		return nil, err.orNil()
	}
	return []Message{r.message}, nil
}

// ParseRole maps the names that providers give to roles.
func ParseRole(name string) (Role, bool) {
	switch strings.ToLower(name) {
	case "system":
		return System, true
	case "developer":
		return Developer, true
	case "user", "human":
		return User, true
	case "assistant", "model", "ai":
		return Assistant, true
	case "tool", "function":
		return Tool, true
	}
	return "", false
}

// A reader collects one provider message, which may hold tool results beside its own content.
type reader struct {
	message Message
	results []Message
}

// messages returns the tool results and the message itself, in the order of OpenAI chat. A message that only carries
// results is left out.
func (r *reader) messages() []Message {
	switch {
	case len(r.results) > 0 && len(r.message.Parts)+len(r.message.ToolCalls) == 0:
		return r.results
	case r.message.Role == Assistant:
		return append([]Message{r.message}, r.results...)
	default:
		return append(r.results, r.message)
	}
}

func parseMessage(v any, fallback Role) ([]Message, *Error) {
	if text, ok := v.(string); ok && fallback != "" {
		return []Message{NewText(fallback, text)}, nil
	}
	o, ok := asObject(v)
	if !ok {
		return nil, errorf("", "must be a message object, or a string")
	}
	if inner := wrapped(o); inner != nil {
		messages, err := parseObject(fromLangChain(inner), fallback)
		if reason := o.text("finish_reason", "finishReason", "stopReason", "done_reason"); reason != "" && err == nil {
			messages[0].FinishReason = NormalizeFinishReason(reason)
		}
		return messages, err
	}
	return parseObject(fromLangChain(o), fallback)
}

// wrapped returns the message in an OpenAI choice or a Gemini candidate, or nil.
func wrapped(o object) object {
	if o["role"] != nil {
		return nil
	}
	if content := o.object("content"); content.value("parts", "role") != nil {
		return content
	}
	return o.object("message")
}

// LangChainRole returns the role of a LangChain message type or class name, such as "ai" or "HumanMessageChunk".
func LangChainRole(name string) (Role, bool) {
	return ParseRole(strings.TrimSuffix(strings.TrimSuffix(name, "Chunk"), "Message"))
}

// fromLangChain returns the members of a message that LangChain serialized with messages_to_dict, dumpd or model_dump.
// It returns any other object as it is.
func fromLangChain(o object) object {
	kind := o.text("type")
	if class, _ := asList(o["id"]); kind == "constructor" && len(class) > 0 {
		kind, _ = class[len(class)-1].(string)
	}
	role, known := LangChainRole(kind)
	if inner := o.object("kwargs", "data"); inner != nil && known && o["role"] == nil {
		o = inner
	} else if o["additional_kwargs"] == nil && (!known || kind == string(role)) {
		return o
	}
	plain := maps.Clone(o)
	extra := o.object("additional_kwargs")
	if known {
		plain["type"] = string(role)
	}
	if len(o.objects("tool_calls"))+len(o.objects("invalid_tool_calls")) == 0 {
		plain["tool_calls"] = extra["tool_calls"]
		plain["function_call"] = extra["function_call"]
	}
	if plain["reasoning_content"] == nil {
		plain["reasoning_content"] = extra["reasoning_content"]
	}
	return plain
}

func parseObject(o object, fallback Role) ([]Message, *Error) {
	name := o.text("role")
	kind := o.text("type")
	role, known := ParseRole(cmp.Or(name, kind))
	hasContent := o.value("content", "parts", "tool_calls", "function_call", "finish_reason", "finishReason") != nil
	hasOwnRole := name != "" && !known
	hasItemType := kind != "" && kind != "message"
	switch {
	case name != "" && !hasContent && slices.Contains(toolItems, kind):
		return []Message{{Role: cmp.Or(role, Developer), Parts: []Part{{Kind: Other, Text: JSONText(map[string]any(o))}}}}, nil
	case hasOwnRole && (!hasContent || len(name) > maxNameBytes):
		return nil, errorf(".role", "%.40q is not a role; use system, developer, user, assistant or tool", name)
	case hasOwnRole:
		return parseOwnRole(o, name, fallback)
	case name == "" && !known && hasItemType:
		return parseItem(o, kind, fallback)
	case !known && (fallback == "" || !hasContent):
		return nil, errorf("", "is not a message: it has no role")
	}
	r := reader{message: Message{
		Role: cmp.Or(role, fallback), Name: o.text("name"),
		FinishReason: NormalizeFinishReason(o.text("finish_reason", "finishReason", "stop_reason")),
	}}
	r.message.addText(Reasoning, o.text("reasoning_content", "reasoning", "thinking"))
	if err := r.body(o); err != nil {
		return nil, err
	}
	if !hasContent && len(r.results)+len(r.message.Parts)+len(r.message.ToolCalls) == 0 {
		if key := unreadText(o); key != "" {
			return nil, errorf("", "has no content, and its member %.40q is unknown: put the text in content", key)
		}
	}
	return r.messages(), nil
}

// parseOwnRole reads a message whose role the application chose. In an output, or with tool calls, it is a reply.
func parseOwnRole(o object, role string, fallback Role) ([]Message, *Error) {
	o = maps.Clone(o)
	o["role"] = string(Assistant)
	messages, err := parseObject(o, fallback)
	for i, m := range messages {
		if m.Role == Assistant && fallback != Assistant && len(m.ToolCalls) == 0 {
			messages[i].Role = Role(role)
		} else if m.Role == Assistant {
			messages[i].Name = cmp.Or(m.Name, role)
		}
	}
	return messages, err
}

// unreadText returns the first member of an empty message that may hold its text under a wrong name, or "".
func unreadText(o object) string {
	known := []string{"role", "type", "name", "id", "status", "model", "stop_reason", "tool_call_id", "toolCallId", "call_id"}
	for _, key := range slices.Sorted(maps.Keys(o)) {
		list, _ := asList(o[key])
		if (o.text(key) != "" || len(list) > 0) && !slices.Contains(known, key) {
			return key
		}
	}
	return ""
}

// parseItem reads an item of the Responses API, a step of an interaction, or a bare content block. None has a role.
func parseItem(o object, kind string, fallback Role) ([]Message, *Error) {
	if messages := parseStep(o, kind); messages != nil {
		return messages, nil
	}
	r := reader{message: Message{Role: Assistant}}
	err := r.part(o)
	callsTool := len(r.message.ToolCalls) > 0 || strings.HasSuffix(kind, "_call")
	isModelText := kind == "reasoning" || kind == "thinking" || kind == "output_text"
	isOwn := callsTool || isModelText
	if !isOwn && fallback != "" {
		r.message.Role = fallback
	}
	return r.messages(), err
}

// body reads the content and the tool calls of a message object.
func (r *reader) body(o object) *Error {
	key := "content"
	_, isText := o[key].(string)
	hasOnlyParts := o["parts"] != nil && o[key] == nil
	if hasOnlyParts || isText && len(o.objects("parts")) > 0 {
		key = "parts" // the Vercel AI SDK repeats their text in content
	}
	if r.message.Role == Tool && !holdsResults(o[key]) {
		r.message.ToolCallID = o.text("tool_call_id", "toolCallId", "call_id", "id")
		r.message.IsError = o.isTrue("is_error") || o["status"] == "error"
		r.message.Parts = resultParts(o[key])
		return nil
	}
	if o[key] == nil && o["text"] != nil {
		key = "text"
	}
	if err := r.content(o[key]); err != nil {
		return err.under(".%s", key)
	}
	r.message.addText(Refusal, o.text("refusal"))
	r.message.addImages(o["images"])
	if audio := o.filled("audio"); audio != nil {
		r.message.addText(Text, audio.text("transcript"))
		r.message.Parts = append(r.message.Parts, Part{Kind: Audio, Data: audio.text("data"), FileID: audio.text("id")})
	}
	return r.toolCalls(o)
}

// toolCalls reads the calls that are outside the content of a message.
func (r *reader) toolCalls(o object) *Error {
	for _, call := range o.objects("toolInvocations") {
		if hasCall(r.message.ToolCalls, call.text("toolCallId")) {
			continue
		}
		if err := r.toolRun(call); err != nil {
			return err.under(".toolInvocations")
		}
	}
	for _, call := range o.objects("invalid_tool_calls") {
		if err := r.toolCall(call); err != nil {
			r.message.add(Part{Kind: Other, Text: JSONText(map[string]any(call))})
		}
	}
	if call := o.filled("function_call"); call != nil && len(o.objects("tool_calls")) == 0 {
		return r.toolCall(call).under(".function_call")
	}
	calls, ok := asList(o.value("tool_calls", "toolCalls"))
	if !ok && o.value("tool_calls", "toolCalls") != nil {
		return errorf(".tool_calls", "must be a list")
	}
	inContent := slices.Clone(r.message.ToolCalls)
	for i, v := range calls {
		call, _ := asObject(v)
		if hasCall(inContent, call.text("id")) { // LangChain lists the calls of the content again
			continue
		}
		if err := r.toolCall(call); err != nil {
			return err.under(".tool_calls[%d]", i)
		}
	}
	return nil
}

func hasCall(calls []ToolCall, id string) bool {
	return id != "" && slices.ContainsFunc(calls, func(c ToolCall) bool { return c.ID == id })
}

// content reads a string, a part, or a list of both.
func (r *reader) content(v any) *Error {
	list, ok := asList(v)
	if !ok {
		return r.element(v)
	}
	for i, item := range list {
		if err := r.element(item); err != nil {
			return err.under("[%d]", i)
		}
	}
	return nil
}

func (r *reader) element(v any) *Error {
	switch v := v.(type) {
	case nil:
	case string:
		r.message.addText(Text, v)
	default:
		if o, ok := asObject(v); ok {
			return r.part(o)
		}
		return errorf("", "must be a string, a part or a list of parts")
	}
	return nil
}

func (r *reader) toolCall(o object) *Error {
	call := ToolCall{ID: o.text("call_id", "toolCallId", "toolUseId", "tool_call_id", "id", "ref")}
	if inner := o.filled("function", "custom"); inner != nil {
		o = inner
	}
	call.Name = o.text(toolNameMembers...)
	call.Arguments = JSONText(o.value(argumentMembers...))
	switch {
	case call.Name == "":
		return errorf("", "is a tool call without a name")
	case r.message.Role != Assistant:
		return errorf("", "is a tool call in a message of role %s", r.message.Role)
	}
	r.message.ToolCalls = append(r.message.ToolCalls, call)
	return nil
}
