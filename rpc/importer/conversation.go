package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file finds a conversation in an item: its messages or its prompt, and the answers beside them.

// A conversation is the parts of an item.
type conversation struct {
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
	// answered has the time of the row that had the answer, if that was another.
	answered jsonvalue.Fields
}

type member struct {
	key string
	raw json.RawMessage
}

var (
	// listKeys are the usual members for messages, the most specific first. Any other member may hold them, too.
	listKeys = []string{"mapping", "chat_messages", "messagesTree", "messages", "conversations", "conversation", "traj", "history", "contents",
		"input", "prompt", "chat_history", "turns", "dialogue", "dialog", "exchanges"}
	requestKeys = []string{"request", "request_body", "requestBody", "req", "params", "body", "json", "kwargs", "chat", "input", "inputs",
		"proxy_server_request", "payload", "inputBodyJson", "values", "channel_values", "checkpoint"}
	promptKeys = []string{"prompt", "instruction", "question", "query", "problem", "user_message", "user_input", "user_prompt", "input", "inputs", "request", "human",
		"contents", "messages", "message", "user"}
	answerKeys = []string{"response", "response_body", "responseBody", "response_obj", "res", "output", "outputs", "completion", "answer", "reply", "result",
		"assistant", "assistant_message", "assistant_response", "ai_response", "bot_response", "bot", "ai", "generation", "generated_text", "response_text",
		"output_text", "chunks", "response_chunks", "stream", "events", "chosen", "rejected", "responses", "completions",
		"model_output", "model_response", "llm_output", "llm_response", "preferred_output", "non_preferred_output", "solution"}
	systemKeys = []string{"system", "instructions", "systemInstruction", "system_instruction", "system_prompt", "promptPrefix"}
	// secretKeys are members of a logged request that may hold credentials.
	secretKeys = []string{"headers", "extra_headers", "request_headers", "api_key", "apiKey", "authorization"}
)

// maxEnvelopes is how many objects may enclose a request or an answer.
const maxEnvelopes = 4

// A shape caches the conversation and the dialect of an item.
type shape struct {
	searched bool
	found    *conversation
	dialect  string
	claim    claim
}

func shapeOf(it *item) *shape {
	if it.shapeCache == nil {
		it.shapeCache = &shape{}
	}
	return it.shapeCache.(*shape)
}

// conversationOf returns the conversation that the item is, or nil.
func conversationOf(it *item) *conversation {
	s := shapeOf(it)
	if !s.searched {
		s.searched = true
		if messages := messagesIn(it.list); messages != nil {
			s.found = &conversation{messages: messages}
		} else if it.fields != nil {
			s.found = findConversation(it.fields)
		}
	}
	return s.found
}

// groupIDOf returns the id that groups an item with other rows, if the item has been recognized as a call.
func groupIDOf(it *item) string {
	if c := shapeOf(it).found; c != nil {
		return c.groupID()
	}
	return ""
}

func findConversation(f jsonvalue.Fields) *conversation {
	c := findRequest(f, 0)
	if c == nil {
		if isMessage(f) && !isAnthropicReply(f) {
			return nil
		}
		// An envelope with a provider's message of the assistant is an answer; any other is a row of a conversation.
		if key := envelopeKey(f); key != "" && f.Object(key).Value("role") != "assistant" && f.Object(key).Value("type") == "" {
			return nil
		}
		c = findPrompt(f)
		if c == nil {
			c = &conversation{rest: f.Without()}
		}
	}
	c.findAnswers()
	c.rest = withUsualKeys(c.rest)
	if key := c.question(); key != "" && len(c.answers) > 0 {
		c.takePrompt(key)
	}
	if c.messages == nil && len(c.answers) == 0 && !c.isRequest() && !c.isFailedBatch() {
		return nil
	}
	return c
}

// findRequest finds the object that has messages.
func findRequest(f jsonvalue.Fields, depth int) *conversation {
	if tree := f.Object("history"); messagesIn(nodesOf(tree["messages"])) != nil { // Open WebUI lists only the current branch beside it
		f = f.Without("history").With("messages", tree["messages"])
	}
	for _, key := range listKeys {
		if messages := messagesAt(f, key); messages != nil {
			return &conversation{request: f, rest: f.Without(key), key: key, messages: messages}
		}
	}
	for _, key := range requestKeys {
		if inner := f.EmbeddedObject(key); inner != nil && depth < maxEnvelopes {
			if c := findRequest(inner, depth+1); c != nil {
				return c.within(f, key)
			}
		}
	}
	var found *conversation
	for key := range f {
		isAnswer := slices.Contains(answerKeys, key) && key != "events" &&
			(key != "responses" || !hasRole(unwrapped(jsonvalue.FirstFields(f[key])), message.User))
		if slices.Contains(listKeys, key) || isAnswer || key == "choices" || key == "candidates" || key == "content" {
			continue
		}
		if messages := messagesIn(jsonvalue.Elements(jsonvalue.Embedded(f[key]))); messages != nil && isMessage(messages[0]) && !isMessage(f) {
			if found != nil {
				return nil // the item is a wrapper of several
			}
			found = &conversation{request: f, rest: f.Without(key), key: key, messages: messages}
		}
	}
	return found
}

// within adds the members of the object that has the request under key.
func (c *conversation) within(outer jsonvalue.Fields, key string) *conversation {
	for name, raw := range outer {
		if name != key && (!c.rest.Filled(name) || slices.Contains(answerKeys, name)) {
			c.rest[name] = raw
		}
	}
	return c
}

// findPrompt finds a request that is one text, as in Alpaca and the completions APIs.
func findPrompt(f jsonvalue.Fields) *conversation {
	inner, envelopes := f, []func(*conversation){}
	for range maxEnvelopes {
		for _, key := range promptKeys {
			text := inner.FirstText(key)
			if text == "" || inner.EmbeddedObject(key) != nil && slices.Contains(requestKeys, key) {
				continue
			}
			c := &conversation{request: inner, rest: inner.Without(), key: key}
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
		inner, envelopes = outer.EmbeddedObject(requestKeys[at]), append(envelopes, func(c *conversation) { c.within(outer, requestKeys[at]) })
	}
	return nil
}

// takePrompt moves the prompt out of rest. Alpaca and Dolly keep what an instruction refers to in a second member.
func (c *conversation) takePrompt(key string) {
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
func (c *conversation) question() string {
	if c.messages == nil || c.key == "messages" || hasRole(c.messages[len(c.messages)-1], message.User) {
		return ""
	}
	for _, key := range promptKeys[:len(promptKeys)-1] {
		if text := c.rest.FirstText(key); text != "" && (strings.Contains(c.key, "history") || !hasRole(c.messages[len(c.messages)-1], message.Assistant)) {
			return key
		}
	}
	return ""
}

// isRequest reports whether a prompt without an answer was sent to a model.
func (c *conversation) isRequest() bool {
	return (c.key == "prompt" || c.key == "input" || c.key == "contents") && (c.request.Present("model") || c.rest.Present("custom_id")) ||
		c.key == "prompt" && errorIn(c.rest) != "" || c.hasBlankAnswer()
}

// hasBlankAnswer recognizes a prompt beside a member for its answer that is null or empty.
func (c *conversation) hasBlankAnswer() bool {
	return c.prompt != "" && c.answers == nil && !slices.Contains([]string{"message", "user", "request"}, c.key) && slices.ContainsFunc(answerKeys, func(key string) bool {
		return c.rest[key] != nil && !c.rest.Filled(key) && !slices.Contains([]string{"result", "res", "stream", "events"}, key)
	})
}

// groupID returns what joins a call with other rows of its file: its conversation or, for half a call, its request id,
// or the id of a response that may be continued.
func (c *conversation) groupID() string {
	asks := c.asks()
	answers := len(c.answers) > 0 || c.hasRequest() && errorIn(c.rest) != ""
	request := requestID(c.rest)
	if answers || asks && request != "" || c.hasBlankAnswer() || isCheckpoint(c.rest) {
		if id := conversationID(c.rest); id != "" {
			return id
		}
	}
	if asks != answers && c.hasRequest() == asks {
		return request
	}
	return c.chainID()
}

// isFailedBatch recognizes the result of a batch request that has no answer.
func (c *conversation) isFailedBatch() bool {
	return c.rest.Present("custom_id") && (errorIn(c.rest) != "" || c.rest.Object("result").Present("type"))
}

func (c *conversation) hasRequest() bool { return c.messages != nil || c.prompt != "" }

// asks reports whether the request ends with something to answer.
func (c *conversation) asks() bool {
	return c.hasRequest() && (c.messages == nil || !hasRole(c.messages[len(c.messages)-1], message.Assistant))
}

// findAnswers moves the answers out of rest.
func (c *conversation) findAnswers() {
	f := c.rest
	if isBodyObject(f) || isAnthropicReply(f) || c.hasRequest() && f.Object("message").FirstText("role") == "assistant" {
		own := f.Only("choices", "candidates", "generations", "output", "message", "response", "role", "content", "usage", "usageMetadata")
		c.rest = f.Without(own.Keys()...)
		c.answers = []member{{"response", f.Only(append(own.Keys(), "id", "model", "modelVersion", "created", "created_at", "createTime", "stop_reason",
			"stopReason", "done_reason", "status", "incomplete_details", "llm_output", "responseId")...).Encode()}}
		return
	}
	answered := len(c.messages) > 0 && hasRole(c.messages[len(c.messages)-1], message.Assistant)
	for _, key := range answerKeys {
		if !f.Filled(key) {
			continue
		}
		raw := jsonvalue.Embedded(f[key])
		isList, isText := raw[0] == '[', raw[0] == '"'
		switch {
		case key == "stream" || key == "events":
			if !isList && !isText || streamOf(raw) == nil {
				continue
			}
		case isBody(raw, 0) && (c.hasRequest() || !isList || streamOf(raw) != nil):
		case !c.hasRequest() && !(isText && (streamOf(raw) != nil || key == "response" && f.Present("done"))), raw[0] == 't', raw[0] == 'f':
			continue
		case c.key == "user" && !strings.Contains(c.prompt, " ") && !strings.HasPrefix(key, "assistant") && key != "bot" && key != "ai":
			continue // the user's name
		case (key == "result" || key == "res") && (c.messages != nil || c.key == "message" || c.key == "request"), answered && key != "response" && key != "completion" && c.question() == "":
			continue // a label of the conversation
		}
		c.answers = append(c.answers, member{key, f[key]})
		delete(f, key)
	}
	for _, key := range []string{"body", "data", "payload", "content", "text"} {
		if c.answers != nil || !f.Filled(key) {
			continue
		}
		if inner := f.EmbeddedObject(key); isBodyObject(inner) || isAnthropicReply(inner) ||
			(key == "content" || key == "text") && c.asks() && f.Present("model") && f.FirstText(key) != "" {
			c.answers = []member{{key, f[key]}}
			delete(f, key)
		}
	}
}

// isBodyObject recognizes the response body of a provider by the member that has its output.
func isBodyObject(f jsonvalue.Fields) bool {
	choice := jsonvalue.FirstFields(f["choices"])
	return choice.Object("message") != nil || choice.Present("text") && (choice.Present("finish_reason") || f.Present("model")) ||
		jsonvalue.FirstFields(f["candidates"]).Object("content") != nil || f.Filled("generations") && f["generations"][0] == '[' ||
		f.FirstText("object") == "response" && f.Present("output") || f.Object("output").Object("message").Present("role")
}

// isAnthropicReply recognizes a response of the Messages API, which is also a message.
func isAnthropicReply(f jsonvalue.Fields) bool {
	return f.FirstText("type") == "message" && f.FirstText("role") == "assistant" && f.Present("stop_reason") && f.Present("usage")
}

func hasRole(f jsonvalue.Fields, want message.Role) bool {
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
		return messagesIn(nodesOf(raw))
	}
	list := jsonvalue.Elements(raw)
	if key == "messagesTree" || key == "messages" && len(list) > 0 && bytes.Contains(list[0], []byte(`"children"`)) && jsonvalue.FirstFields(jsonvalue.FirstFields(raw)["children"]) != nil {
		list = descendants(list)
	}
	if key == "messages" && len(list) == 1 && messagesIn(jsonvalue.Elements(list[0])) != nil {
		list = jsonvalue.Elements(list[0]) // LangChain's batch of one conversation
	}
	if messages := messagesIn(list); messages != nil || len(list) == 0 || key == "input" || key == "prompt" {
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
		asked := slices.IndexFunc(promptKeys, func(key string) bool { return f.FirstText(key) != "" })
		answered := slices.IndexFunc(answerKeys, func(key string) bool { return f.FirstText(key) != "" })
		// The elements of "conversations" are conversations, unless their members are named for roles.
		if asked < 0 || answered < 0 && messages == nil || key == "conversations" && !f.Present("human") && !f.Present("user") {
			return nil
		}
		messages = append(messages, f.Only(timeKeys()...).With("role", jsonvalue.Quote("user")).With("content", f[promptKeys[asked]]))
		if answered >= 0 {
			messages = append(messages, f.Without(promptKeys[asked], answerKeys[answered]).With("role", jsonvalue.Quote("assistant")).With("content", f[answerKeys[answered]]))
		}
	}
	return messages
}

// messagesIn unwraps a list, if its first element that is recognized is a message rather than a conversation.
func messagesIn(list []json.RawMessage) []jsonvalue.Fields {
	const lookAhead = 8
	var messages []jsonvalue.Fields
	for i, raw := range list {
		f := unwrapMessage(raw)
		messages = append(messages, f)
		if f == nil && raw[0] == '[' || i >= lookAhead || hasMessageList(f) {
			return nil
		}
		if isMessage(f) {
			for _, raw := range list[i+1:] {
				messages = append(messages, unwrapMessage(raw))
			}
			return messages
		}
	}
	return nil
}

func hasMessageList(f jsonvalue.Fields) bool {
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
