package otlp

// This file searches a span's values for the parts of a model call by their shape. Names only decide whether a value is
// input or output.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// Limits of the search in one span.
const (
	maxShapeDepth  = 10
	maxShapeValues = 4096
	maxShapeEvents = 16
	// maxShapeItems bounds the items that are searched in a list which is not a list of messages, such as a function's arguments.
	maxShapeItems = 4
)

var (
	inputWords  = []string{"input", "inputs", "request", "req", "prompt", "prompts", "args", "kwargs", "arguments"}
	outputWords = []string{"output", "outputs", "response", "resp", "completion", "result", "reply", "replies", "answer"}
	// textWords end the name of a text whose side an earlier word gives.
	textWords = []string{"text", "content", "value", "body", "json", "message", "messages", "data"}
	// skippedWords name values that have messages or numbers, but not those of the call.
	skippedWords = strings.Fields("tools functions schema template examples demos documents expected cost price headers header")
	// partialWords name a list of messages to which the application adds before it calls the model.
	partialWords = []string{"history", "memory", "context", "new", "previous"}
)

// evidence is the fullest reading of each part of a call.
type evidence struct {
	// input is a list of messages with known roles, and request the object that has it. isWhole says that it can be all that
	// the model saw.
	input   []message.Message
	request object
	isWhole bool
	system  any
	// inputLabel is what the name of the input's attribute suggests.
	inputLabel label
	// answer is an assistant's message. isReplyBody says that it is from a provider's reply, and isState that it ends a
	// conversation which the span returned, as an agent does.
	answer               []message.Message
	reply                reply
	isReplyBody, isState bool
	// prompt and answerText are texts without a role.
	prompt, answerText string
	id, model          string
	usage              object
	// unread is the attribute of an input or output with serialized messages that could not be parsed, or "".
	unread string
	// paths are those of the values that hold content.
	paths   []string
	visited int
	// isCut is true if a limit kept the search from some values.
	isCut bool
}

// A position is where a value is in a span.
type position struct {
	// path has the names from the attribute down, each followed by a dot. words are those of the last name.
	path              string
	words             []string
	parent            object
	depth             int
	isInput, isOutput bool
}

func (p position) below(name string, parent object) position {
	p.path += truncate.Bytes(name, graph.MaxNameBytes) + "."
	p.words = wordsOf(name)
	p.parent = parent
	p.depth++
	for _, word := range p.words {
		if in, out := slices.Contains(inputWords, word), slices.Contains(outputWords, word); in || out {
			p.isInput, p.isOutput = in, out
		}
	}
	return p
}

// gather searches the attributes and the events that the conventions do not read, and the raw bodies.
func (s *span) gather(withRequest bool) *evidence {
	flat := object{}
	for key, v := range s.attributes {
		text, _ := v.(string)
		isBody := slices.Contains(bodyKeys, key) && (withRequest || !slices.Contains(keysOf[rawRequest], key))
		isProvider := strings.HasSuffix(key, ".system") && !strings.Contains(text, " ")
		if isAbsent(v) || isProvider {
			continue
		}
		if isBody || !isCarrier(key) {
			flat[key] = v
		}
	}
	events := 0
	for _, e := range s.otherEvents {
		if containsAny(e.GetName(), "chunk", "delta", "token", "stream", "progress") {
			continue
		}
		events++
		if events > maxShapeEvents {
			break
		}
		flat[eventsKey+"."+e.GetName()] = map[string]any(unflatten(attributesOf(e.GetAttributes(), 0)))
	}
	e := &evidence{isCut: events > maxShapeEvents}
	e.visit(map[string]any(unflatten(flat)), position{})
	if e.unread != "" { // the rest of the path may be content
		keys := slices.Sorted(maps.Keys(flat))
		e.unread = keys[max(0, slices.IndexFunc(keys, func(key string) bool { return overlaps(key, e.unread) }))]
	}
	return e
}

// overlaps reports whether an attribute has the value at a path, or a part of it.
func overlaps(key, path string) bool {
	return strings.HasPrefix(path, key+".") || strings.HasPrefix(key, path)
}

// holds reports whether an attribute has content that was found. e may be nil.
func (e *evidence) holds(key string) bool {
	return e != nil && slices.ContainsFunc(e.paths, func(path string) bool { return overlaps(key, path) })
}

func (e *evidence) addPath(at position) {
	const maxPaths = 32
	if at.path != "" && len(e.paths) < maxPaths {
		e.paths = append(e.paths, at.path)
	}
}

func (e *evidence) visit(raw any, at position) {
	e.visited++
	if hasAny(at.words, skippedWords...) || isAbsent(raw) {
		return
	}
	if at.depth > maxShapeDepth || e.visited > maxShapeValues {
		e.isCut = true
		return
	}
	v := structured(raw)
	if name := strings.Join(at.words, ""); endsWith(name, "systemprompt", "systeminstruction", "systeminstructions", "systemmessage") {
		if _, err := message.ParseSystem(v); err == nil && e.system == nil {
			e.system = v
			e.addPath(at)
		}
		return
	}
	switch v := v.(type) {
	case string:
		e.addText(v, at)
	case []any:
		if e.addStream(v, at) || e.addMessages(v, at) {
			return
		}
		at.depth++
		for _, item := range v[:min(len(v), maxShapeItems)] {
			e.visit(item, at)
		}
	case map[string]any:
		e.visitObject(v, at)
	}
}

func (e *evidence) visitObject(o object, at position) {
	e.addUsage(o, at)
	isRead := !at.isInput && e.addReply(o, at) || e.addMessages([]any{map[string]any(o)}, at)
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if !isRead || !slices.Contains(contentMembers, name) {
			e.visit(o[name], at.below(name, o))
		}
	}
}

// contentMembers hold what the model or the user wrote, in a message or a reply. That is not evidence.
var contentMembers = []string{"content", "parts", "text", "tool_calls", "toolCalls", "message", "choices", "candidates", "output", "generations"}

func (e *evidence) addText(text string, at position) {
	last := at.words[max(0, len(at.words)-1):]
	namesText := func(words []string) bool { return hasAny(last, words...) || hasAny(last, textWords...) }
	switch {
	case endsWith(at.path, "model", "modelname", "modelid", "modelversion"):
		isName := len(text) <= graph.MaxNameBytes && !isSerialized(text)
		if isName && (e.model == "" || at.isOutput) {
			e.model = text
		}
	case endsWith(at.path, "responseid", "completionid") && !at.isInput && !containsAny(at.path, "previous"):
		e.id = text
	case containsAny(at.path, "token", "usage", "count.", "length"): // a number as text
	case printedMessage.MatchString(text[:min(len(text), maxPrintedBytes)]) && isSerialized(text):
		e.unread = cmp.Or(e.unread, at.path)
	case at.isInput && namesText(inputWords) && len(text) > len(e.prompt):
		e.prompt = text
		e.addPath(at)
		if e.input == nil && at.parent["model"] != nil && endsWith(at.path, "input", "prompt") {
			// A request of the Responses API or of a completion.
			e.request = at.parent
			e.isWhole = true
		}
	case at.isOutput && namesText(outputWords) && len(text) > len(e.answerText):
		e.answerText = text
		e.addPath(at)
	}
}

// addMessages adds a list of messages, and reports whether it is one.
func (e *evidence) addMessages(list []any, at position) bool {
	list = slices.Clone(list)
	for i := range list {
		list[i] = decoded(list[i]) // an array attribute has each message as JSON text
	}
	list = asList(plainMessages(list))
	if !slices.ContainsFunc(list, func(item any) bool { return statesRole(asObject(item)) || isItem(asObject(item)) }) {
		return false
	}
	messages, err := message.Parse(list, "")
	if err != nil || !slices.ContainsFunc(messages, message.HasSubstance) {
		mayBeContent := at.isInput || at.isOutput || len(list) > 1
		if err != nil && mayBeContent {
			e.unread = cmp.Or(e.unread, at.path)
		}
		return len(list) > 1
	}
	e.addPath(at)
	last := len(messages) - 1
	hasPrompt := slices.ContainsFunc(messages, func(m message.Message) bool { return m.Role != message.Assistant })
	endsWithReply := messages[last].Role == message.Assistant
	mayBeOutput := at.isOutput || !hasPrompt && !at.isInput
	switch isWhole := !endsWithReply && !hasAny(at.words, partialWords...); {
	case endsWithReply && mayBeOutput:
		if !e.isReplyBody && fullness(messages[last:]) > fullness(e.answer) {
			e.answer = messages[last:]
			e.isState = hasPrompt
			e.visitMetadata(list, at)
		}
	case !hasPrompt:
	case e.input == nil, isWhole && !e.isWhole, isWhole == e.isWhole && fullness(messages) > fullness(e.input):
		e.input = messages
		e.request = at.parent
		e.isWhole = isWhole
		e.inputLabel = labelOf(at.path)
	}
	return true
}

// visitMetadata searches a list of one reply for its model and tokens. Those in a longer list may be of other calls.
func (e *evidence) visitMetadata(list []any, at position) {
	if len(list) != 1 {
		return
	}
	o := asObject(list[0])
	for _, name := range slices.Sorted(maps.Keys(o)) {
		if containsAny(name, "meta", "usage", "model") {
			e.visit(o[name], at.below(name, o))
		}
	}
}

// fullness orders the readings of the same messages.
func fullness(messages []message.Message) int {
	n := weight(messages)
	for _, m := range messages {
		n += len(m.ToolCalls)
	}
	return n
}

// addReply adds a provider's reply body, or a library's result object, and reports whether the object is one.
func (e *evidence) addReply(o object, at position) bool {
	o = maps.Clone(o)
	for _, name := range []string{"choices", "candidates", "output", "message", "tool_calls", "toolCalls"} {
		o[name] = structured(o[name]) // each member may be an attribute of its own
	}
	r := readReply(map[string]any(o), nil)
	r.finishReason = cmp.Or(r.finishReason, o.name("finish_reason", "finishReason", "stop_reason", "stopReason", "done_reason"))
	isBody := r.finishReason != "" || o.value("usage", "usage_metadata", "usageMetadata", "choices", "candidates", "generations") != nil
	isResult := isBody || asList(o.value("tool_calls", "toolCalls")) != nil
	if r.messages == nil && at.isOutput && isResult {
		content := firstValue(decodedParts(o["content"]), o["text"])
		r.messages = map[string]any{"role": "assistant", "content": content, "tool_calls": o.value("tool_calls", "toolCalls")}
		r.usage = o.object("usage")
	} else if !isBody && o["object"] != "response" {
		return false
	}
	if list := asList(r.messages); len(list) > 0 && asObject(list[0]) == nil { // the choices of a quiz
		return false
	}
	messages, err := message.Parse(r.messages, message.Assistant)
	return err == nil && e.addAnswer(message.AsOutput(messages), r, at)
}

// decodedParts decodes content that is the JSON text of typed parts. Any other JSON stays text: the model may have written it.
func decodedParts(content any) any {
	parts := asList(decoded(content))
	if len(parts) == 0 || asObject(parts[0])["type"] == nil {
		return content
	}
	messages, err := message.Parse(map[string]any{"content": parts}, message.Assistant)
	if err != nil || isOpaque(messages[0]) {
		return content
	}
	return parts
}

// addStream adds the events of a streamed reply, and reports whether a list has those.
func (e *evidence) addStream(list []any, at position) bool {
	if len(list) == 0 || !message.IsChunk(list[0]) && asObject(list[0])["candidates"] == nil {
		return false
	}
	whole, ok := message.Assemble(list)
	r := reply{id: whole.ID, model: whole.Model, tier: whole.ServiceTier, webSearches: whole.WebSearches, imageTool: whole.ImageTool}
	if u := whole.Usage; u != nil {
		r.usage = object{
			"prompt_tokens": u.Prompt, "completion_tokens": u.Completion, "reasoning_tokens": u.Reasoning,
			"cached_tokens": u.Cached, "cache_creation_tokens": u.CacheCreation, "ephemeral_1h_input_tokens": whole.HourWrites,
		}
		r.usage["details"] = message.MediaDetails(whole.Media)
		if whole.ToolInput > 0 { // the total says that the input includes it
			r.usage["total_tokens"] = u.Prompt + u.Completion
			r.usage["total_tool_use_tokens"] = whole.ToolInput
		}
		if whole.NoLongWrites {
			r.usage["ttl_12h_tokens"] = 0
		}
	}
	if whole.Steps != nil {
		r.usage["iterations"] = whole.Steps.List
	}
	return ok && e.addAnswer(message.AsOutput(whole.Messages), r, at)
}

func (e *evidence) addAnswer(messages []message.Message, r reply, at position) bool {
	if len(messages) == 0 {
		return false
	}
	e.addPath(at)
	if !e.isReplyBody || cmp.Or(fullness(messages)-fullness(e.answer), len(r.id)-len(e.reply.id)) > 0 {
		e.answer = messages
		e.reply = r
		e.isReplyBody = true
		e.isState = false
	}
	if len(r.usage) > 0 {
		e.usage = r.usage
	}
	return true
}

// addUsage adds the token counts among the members of an object.
func (e *evidence) addUsage(o object, at position) {
	isUsage := hasAny(at.words, "usage", "tokens", "token")
	counts := object{}
	for name, v := range o {
		if isUsage || containsAny(name, "token", "eval_count") {
			counts[name] = v
		} else if n := asObject(v).value("tokens", "token_count"); n != nil {
			counts[name+"_tokens"] = n
		}
	}
	if c, _ := message.ReadUsage(counts, false); c.Input+c.Output > 0 && e.reply.usage == nil && len(counts) > len(e.usage) {
		e.usage = counts
	}
}

// hasForeignMessages reports whether an attribute outside the conventions may have messages, without decoding any.
func (s *span) hasForeignMessages() bool {
	for key, v := range s.attributes {
		text, _ := v.(string)
		isForeignJSON := looksLikeJSON(text) && !isCarrier(key)
		if isForeignJSON && (strings.Contains(text, `"role"`) || strings.Contains(text, "'role'")) {
			return true
		}
	}
	return false
}
