// Package conversation is the importer's model of messages and model calls, and the reader of all chat formats. It
// finds a conversation in an item by its shape, orders its messages and writes them to a record builder. It reports
// message text that it does not use. It opens no file.
package conversation

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file finds a conversation in an item: its messages or its prompt, and the answers beside them.

// A Conversation is the parts of an item.
type Conversation struct {
	// request holds the messages. It is the item, or an object inside it.
	request jsonvalue.Fields
	// rest has the members of the item and of the request that are neither messages nor answers.
	rest jsonvalue.Fields
	// key is the member that has the messages. If there are none, prompt may be a text.
	key      string
	messages []jsonvalue.Fields
	prompt   string
	answers  []member
	// answerID identifies an answer that is not part of the item, and so not of the session's identity.
	answerID string
	// answered has the time fields of the row with the answer, if the answer came in a separate row.
	answered jsonvalue.Fields
}

type member struct {
	key string
	raw json.RawMessage
}

// The names that applications give to the members of a conversation.
var (
	// ListKeys are the usual members for messages, the most specific first. Any other member may hold them, too.
	ListKeys = []string{"mapping", "chat_messages", "messagesTree", "messages", "conversations", "conversation",
		"traj", "history", "contents",
		"input", "prompt", "chat_history", "turns", "dialogue", "dialog", "exchanges"}
	requestKeys = []string{"request", "request_body", "requestBody", "req", "params", "body", "json", "kwargs", "chat", "input", "inputs",
		"proxy_server_request", "payload", "inputBodyJson", "values", "channel_values", "checkpoint"}
	PromptKeys = []string{"prompt", "instruction", "question", "query", "problem", "user_message", "user_input",
		"user_prompt", "input", "inputs", "request", "human",
		"contents", "messages", "message", "user"}
	AnswerKeys = []string{"response", "response_body", "responseBody", "response_obj", "res", "output", "outputs",
		"completion", "answer", "reply", "result",
		"assistant", "assistant_message", "assistant_response", "ai_response", "bot_response", "bot", "ai", "generation", "generated_text", "response_text",
		"output_text", "chunks", "response_chunks", "stream", "events", "chosen", "rejected", "responses", "completions",
		"model_output", "model_response", "llm_output", "llm_response", "preferred_output", "non_preferred_output", "solution"}
	SystemKeys = []string{"system", "instructions", "systemInstruction", "system_instruction", "system_prompt", "promptPrefix"}
)

// MaxEnvelopes is how many objects may enclose a request or an answer.
const MaxEnvelopes = 4

// A shape caches the conversation and the dialect of an item.
type shape struct {
	searched bool
	found    *Conversation
	dialect  string
	claim    input.Claim
}

func shapeOf(it *input.Item) *shape {
	if it.ShapeCache == nil {
		it.ShapeCache = &shape{}
	}
	return it.ShapeCache.(*shape)
}

// Of returns the conversation that the item is, or nil.
func Of(it *input.Item) *Conversation {
	s := shapeOf(it)
	if !s.searched {
		s.searched = true
		if messages := MessagesIn(it.List); messages != nil {
			s.found = &Conversation{messages: messages}
		} else if it.Fields != nil {
			s.found = findConversation(it.Fields)
		}
	}
	return s.found
}

// GroupIDOf returns the id that groups an item with other rows, if the item has been recognized as a call.
func GroupIDOf(it *input.Item) string {
	if c := shapeOf(it).found; c != nil {
		return c.groupID()
	}
	return ""
}

func findConversation(f jsonvalue.Fields) *Conversation {
	c := findRequest(f, 0)
	if c == nil {
		if IsMessage(f) && !isAnthropicReply(f) {
			return nil
		}
		// An envelope with a provider's message of the assistant is an answer; any other is a row of a conversation.
		if key := EnvelopeKey(f); key != "" && f.Object(key).Value("role") != "assistant" && f.Object(key).Value("type") == "" {
			return nil
		}
		c = findPrompt(f)
		if c == nil {
			c = &Conversation{rest: f.Without()}
		}
	}
	c.findAnswers()
	c.rest = withUsualKeys(c.rest)
	if key := c.question(); key != "" && len(c.answers) > 0 {
		c.takePrompt(key)
	}
	isEmpty := c.messages == nil && len(c.answers) == 0
	if isEmpty && !c.isRequest() && !c.isFailedBatch() {
		return nil
	}
	return c
}

// findRequest finds the object that has messages.
func findRequest(f jsonvalue.Fields, depth int) *Conversation {
	if tree := f.Object("history"); MessagesIn(nodesOf(tree["messages"])) != nil { // Open WebUI lists only the current branch beside it
		f = f.Without("history").With("messages", tree["messages"])
	}
	for _, key := range ListKeys {
		if messages := messagesAt(f, key); messages != nil {
			return &Conversation{request: f, rest: f.Without(key), key: key, messages: messages}
		}
	}
	for _, key := range requestKeys {
		if inner := f.EmbeddedObject(key); inner != nil && depth < MaxEnvelopes {
			if c := findRequest(inner, depth+1); c != nil {
				return c.within(f, key)
			}
		}
	}
	var found *Conversation
	for key := range f {
		isDialogue := key == "responses" && HasRole(Unwrapped(jsonvalue.FirstFields(f[key])), message.User)
		isAnswer := slices.Contains(AnswerKeys, key) && key != "events" && !isDialogue
		isOutput := key == "choices" || key == "candidates" || key == "content"
		if slices.Contains(ListKeys, key) || isAnswer || isOutput {
			continue
		}
		if messages := MessagesIn(jsonvalue.Elements(jsonvalue.Embedded(f[key]))); messages != nil &&
			IsMessage(messages[0]) && !IsMessage(f) {
			if found != nil {
				return nil // the item is a wrapper of several
			}
			found = &Conversation{request: f, rest: f.Without(key), key: key, messages: messages}
		}
	}
	return found
}

// within adds the members of the object that has the request under key.
func (c *Conversation) within(outer jsonvalue.Fields, key string) *Conversation {
	for name, raw := range outer {
		if name != key && (!c.rest.Filled(name) || slices.Contains(AnswerKeys, name)) {
			c.rest[name] = raw
		}
	}
	return c
}

// findPrompt finds a request that is one text, as in Alpaca and the completions APIs.
func findPrompt(f jsonvalue.Fields) *Conversation {
	inner, envelopes := f, []func(*Conversation){}
	for range MaxEnvelopes {
		for _, key := range PromptKeys {
			text := inner.FirstText(key)
			if text == "" || inner.EmbeddedObject(key) != nil && slices.Contains(requestKeys, key) {
				continue
			}
			c := &Conversation{request: inner, rest: inner.Without(), key: key}
			c.takePrompt(key)
			for _, wrap := range slices.Backward(envelopes) {
				wrap(c)
			}
			return c
		}
		at := slices.IndexFunc(requestKeys, func(key string) bool { return inner.EmbeddedObject(key) != nil })
		if at < 0 {
			break
		}
		outer := inner
		inner = outer.EmbeddedObject(requestKeys[at])
		envelopes = append(envelopes, func(c *Conversation) { c.within(outer, requestKeys[at]) })
	}
	return nil
}

// takePrompt moves the prompt out of rest. Alpaca and Dolly keep what an instruction refers to in a second member.
func (c *Conversation) takePrompt(key string) {
	c.prompt = c.rest.FirstText(key)
	delete(c.rest, key)
	for _, more := range []string{"input", "context"} {
		if key == "instruction" && c.rest.FirstText(more) != "" {
			c.prompt += "\n\n" + c.rest.FirstText(more)
			delete(c.rest, more)
		}
	}
}

// question returns the member that has a prompt beside the history of earlier messages, or "".
func (c *Conversation) question() string {
	if c.messages == nil || c.key == "messages" || HasRole(c.messages[len(c.messages)-1], message.User) {
		return ""
	}
	for _, key := range PromptKeys[:len(PromptKeys)-1] {
		if text := c.rest.FirstText(key); text != "" &&
			(strings.Contains(c.key, "history") || !HasRole(c.messages[len(c.messages)-1], message.Assistant)) {
			return key
		}
	}
	return ""
}

// isRequest reports whether a prompt without an answer was sent to a model.
func (c *Conversation) isRequest() bool {
	hasInputMember := c.key == "prompt" || c.key == "input" || c.key == "contents"
	isAPIRequest := hasInputMember && (c.request.Present("model") || c.rest.Present("custom_id"))
	failed := c.key == "prompt" && ErrorIn(c.rest) != ""
	return isAPIRequest || failed || c.hasBlankAnswer()
}

// hasBlankAnswer recognizes a prompt beside a member for its answer that is null or empty.
func (c *Conversation) hasBlankAnswer() bool {
	unanswered := c.prompt != "" && c.answers == nil
	return unanswered && !slices.Contains([]string{"message", "user", "request"}, c.key) && c.hasBlankAnswerMember()
}

func (c *Conversation) hasBlankAnswerMember() bool {
	return slices.ContainsFunc(AnswerKeys, func(key string) bool {
		return c.rest[key] != nil && !c.rest.Filled(key) && !slices.Contains([]string{"result", "res", "stream", "events"}, key)
	})
}

// groupID returns what joins a call with other rows of its file: its conversation or, for half a call, its request id,
// or the id of a response that may be continued.
func (c *Conversation) groupID() string {
	asks := c.asks()
	answers := len(c.answers) > 0 || c.hasRequest() && ErrorIn(c.rest) != ""
	request := RequestID(c.rest)
	isPartOfCall := answers || asks && request != ""
	if isPartOfCall || c.hasBlankAnswer() || isCheckpoint(c.rest) {
		if id := IDIn(c.rest); id != "" {
			return id
		}
	}
	if asks != answers && c.hasRequest() == asks {
		return request
	}
	return c.chainID()
}

// isFailedBatch recognizes the result of a batch request that has no answer.
func (c *Conversation) isFailedBatch() bool {
	return c.rest.Present("custom_id") && (ErrorIn(c.rest) != "" || c.rest.Object("result").Present("type"))
}

func (c *Conversation) hasRequest() bool { return c.messages != nil || c.prompt != "" }

// asks reports whether the request ends with something to answer.
func (c *Conversation) asks() bool {
	return c.hasRequest() && (c.messages == nil || !HasRole(c.messages[len(c.messages)-1], message.Assistant))
}

// findAnswers moves the answers out of rest.
func (c *Conversation) findAnswers() {
	f := c.rest
	hasReply := c.hasRequest() && f.Object("message").FirstText("role") == "assistant"
	if IsBodyObject(f) || isAnthropicReply(f) || hasReply {
		own := f.Only("choices", "candidates", "generations", "output", "message", "response", "role", "content",
			"usage", "usageMetadata")
		c.rest = f.Without(own.Keys()...)
		c.answers = []member{{"response", f.Only(append(own.Keys(), "id", "model", "modelVersion", "created",
			"created_at", "createTime", "stop_reason",
			"stopReason", "done_reason", "status", "incomplete_details", "llm_output", "responseId")...).Encode()}}
		return
	}
	answered := len(c.messages) > 0 && HasRole(c.messages[len(c.messages)-1], message.Assistant)
	for _, key := range AnswerKeys {
		if !f.Filled(key) {
			continue
		}
		raw := jsonvalue.Embedded(f[key])
		isList, isText := raw[0] == '[', raw[0] == '"'
		isStream := func() bool { return streamOf(raw) != nil }
		isOllamaText := key == "response" && f.Present("done")
		namesAssistant := strings.HasPrefix(key, "assistant") || key == "bot" || key == "ai"
		mayHaveLabel := c.messages != nil || c.key == "message" || c.key == "request"
		isMainAnswer := key == "response" || key == "completion"
		isLabel := mayHaveLabel && (key == "result" || key == "res")
		isBoolean := raw[0] == 't' || raw[0] == 'f'
		mayBeReply := func() bool { return c.hasRequest() || !isList || isStream() }
		standsAlone := func() bool { return isText && (isStream() || isOllamaText) }
		switch {
		case key == "stream" || key == "events":
			if !isList && !isText || !isStream() {
				continue
			}
		case IsBody(raw, 0) && mayBeReply():
		case !c.hasRequest() && !standsAlone(), isBoolean:
			continue
		case c.key == "user" && !strings.Contains(c.prompt, " ") && !namesAssistant:
			continue // the user's name
		case isLabel, answered && !isMainAnswer && c.question() == "":
			continue // a label of the conversation
		}
		c.answers = append(c.answers, member{key, f[key]})
		delete(f, key)
	}
	for _, key := range []string{"body", "data", "payload", "content", "text"} {
		if c.answers != nil || !f.Filled(key) {
			continue
		}
		mayBeText := (key == "content" || key == "text") && f.Present("model")
		isTextAnswer := mayBeText && c.asks() && f.FirstText(key) != ""
		if inner := f.EmbeddedObject(key); IsBodyObject(inner) || isAnthropicReply(inner) || isTextAnswer {
			c.answers = []member{{key, f[key]}}
			delete(f, key)
		}
	}
}

// IsBodyObject recognizes the response body of a provider by the member that has its output.
func IsBodyObject(f jsonvalue.Fields) bool {
	choice := jsonvalue.FirstFields(f["choices"])
	switch {
	case choice.Object("message") != nil, // Chat Completions
		choice.Present("text") && (choice.Present("finish_reason") || f.Present("model")), // Completions
		jsonvalue.FirstFields(f["candidates"]).Object("content") != nil,                   // Gemini
		f.Filled("generations") && f["generations"][0] == '[',                             // LangChain
		f.FirstText("object") == "response" && f.Present("output"),                        // Responses
		f.Object("output").Object("message").Present("role"):                              // Bedrock Converse
		return true
	}
	return false
}

// isAnthropicReply recognizes a response of the Messages API, which is also a message.
func isAnthropicReply(f jsonvalue.Fields) bool {
	fromAssistant := f.FirstText("type") == "message" && f.FirstText("role") == "assistant"
	return fromAssistant && f.Present("stop_reason") && f.Present("usage")
}

// HasRole reports whether a message has a role, under any of its names.
func HasRole(f jsonvalue.Fields, want message.Role) bool {
	role, _, _ := speakerOf(f)
	return role == want
}

// messagesAt returns the messages in a member: a list, a list as JSON text, or the nodes of a tree by id.
func messagesAt(f jsonvalue.Fields, key string) []jsonvalue.Fields {
	raw := jsonvalue.Embedded(f[key])
	if len(raw) == 0 || raw[0] != '[' && raw[0] != '{' {
		return nil
	}
	if raw[0] == '{' {
		if key != "mapping" && key != "messages" {
			return nil
		}
		return MessagesIn(nodesOf(raw))
	}
	list := jsonvalue.Elements(raw)
	mayBeTree := key == "messages" && len(list) > 0 && bytes.Contains(list[0], []byte(`"children"`))
	if key == "messagesTree" || mayBeTree && jsonvalue.FirstFields(jsonvalue.FirstFields(raw)["children"]) != nil {
		list = descendants(list)
	}
	if key == "messages" && len(list) == 1 && MessagesIn(jsonvalue.Elements(list[0])) != nil {
		list = jsonvalue.Elements(list[0]) // LangChain's batch of one conversation
	}
	mayBePrompt := key == "input" || key == "prompt"
	if messages := MessagesIn(list); messages != nil || len(list) == 0 || mayBePrompt {
		return messages
	}
	if messages := turnsIn(list, key); messages != nil || key != "messages" && key != "conversations" {
		return messages
	}
	return alternating(list)
}

// turnsIn returns the messages of a list of turns, each a question with its answer: [q, a] or {"human": q, "assistant": a}.
func turnsIn(list []json.RawMessage, key string) (messages []jsonvalue.Fields) {
	for _, raw := range list {
		f, _ := jsonvalue.ParseFields(raw)
		if pair := jsonvalue.Elements(raw); len(pair) == 2 {
			f = jsonvalue.Fields{"human": pair[0], "assistant": pair[1]}
		}
		asked := slices.IndexFunc(PromptKeys, func(key string) bool { return f.FirstText(key) != "" })
		answered := slices.IndexFunc(AnswerKeys, func(key string) bool { return f.FirstText(key) != "" })
		// The elements of "conversations" are conversations, unless their members are named for roles.
		isConversation := key == "conversations" && !f.Present("human") && !f.Present("user")
		firstUnanswered := answered < 0 && messages == nil
		if asked < 0 || firstUnanswered || isConversation {
			return nil
		}
		messages = append(messages, f.Only(records.TimeKeys()...).With("role", jsonvalue.Quote("user")).With("content",
			f[PromptKeys[asked]]))
		if answered >= 0 {
			messages = append(messages, f.Without(PromptKeys[asked], AnswerKeys[answered]).With("role",
				jsonvalue.Quote("assistant")).With("content", f[AnswerKeys[answered]]))
		}
	}
	return messages
}

// MessagesIn unwraps a list, if its first element that is recognized is a message rather than a conversation.
func MessagesIn(list []json.RawMessage) []jsonvalue.Fields {
	const lookAhead = 8
	var messages []jsonvalue.Fields
	for i, raw := range list {
		f := unwrapMessage(raw)
		messages = append(messages, f)
		isNestedList := f == nil && raw[0] == '['
		if isNestedList || i >= lookAhead || HasMessageList(f) {
			return nil
		}
		if IsMessage(f) {
			for _, raw := range list[i+1:] {
				messages = append(messages, unwrapMessage(raw))
			}
			return messages
		}
	}
	return nil
}

// HasMessageList reports whether an object has a non-empty list under a usual key for messages.
func HasMessageList(f jsonvalue.Fields) bool {
	return slices.ContainsFunc([]string{"messages", "conversations", "conversation", "traj", "history"}, func(key string) bool { return f.Filled(key) && f[key][0] == '[' })
}

// alternating returns the messages of KdConv, which have a text and no speaker.
func alternating(list []json.RawMessage) []jsonvalue.Fields {
	messages := make([]jsonvalue.Fields, len(list))
	for i, raw := range list {
		messages[i], _ = jsonvalue.ParseFields(raw)
	}
	if _, ok := messages[0].Text("message"); !ok || slices.ContainsFunc(messages, func(m jsonvalue.Fields) bool { _, _, name := speakerOf(m); return name != "" }) {
		return nil
	}
	return messages
}

// nodesOf returns the values of an object, each with its name as its id unless it has one.
func nodesOf(raw json.RawMessage) (nodes []json.RawMessage) {
	for id, node := range rawjson.Members(raw) {
		if f, err := jsonvalue.ParseFields(node); err == nil && !f.Present("id") {
			node = f.With("id", jsonvalue.Quote(id)).Encode()
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// descendants flattens messages that have their replies under children, and gives each its parent.
func descendants(roots []json.RawMessage) (all []json.RawMessage) {
	var walk func(b *jsonvalue.Branch, id, parent string)
	walk = func(b *jsonvalue.Branch, id, parent string) {
		id = cmp.Or(b.Fields.FirstValue("messageId", "message_id", "uuid", "id"), id)
		if !b.Fields.Present("messageId") {
			b.Fields["id"] = jsonvalue.Quote(id)
		}
		if parent != "" && b.Fields.FirstValue(parentKeys...) == "" {
			b.Fields["parent"] = jsonvalue.Quote(parent)
		}
		all = append(all, b.Fields.Encode())
		for _, child := range b.Below {
			walk(child, "#"+strconv.Itoa(len(all)), id)
		}
	}
	for _, raw := range roots {
		// A branch that cannot be read becomes an element that is reported.
		b, err := jsonvalue.ReadTree(raw, "children", func(_, format string, args ...any) {
			all = append(all, jsonvalue.Fields{"import_problem": jsonvalue.Quote(fmt.Sprintf(format, args...))}.Encode())
		})
		if err != nil {
			all = append(all, raw)
			continue
		}
		walk(b, "#"+strconv.Itoa(len(all)), "")
	}
	return all
}
