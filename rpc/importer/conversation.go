package importer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file finds a conversation in an item: its messages or its prompt, and the answers beside them.

// A conversation is the parts of an item.
type conversation struct {
	// request holds the messages. It is the item, or an object inside it.
	request fields
	// rest has the members of the item and of the request that are neither messages nor answers.
	rest fields
	// key is the member that has the messages. If there are none, prompt may be a text.
	key      string
	messages []fields
	prompt   string
	answers  []member
	// answerID identifies an answer that is not part of the item, and so not of the session's identity.
	answerID string
	// answered has the time of the row that had the answer, if that was another.
	answered fields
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

func findConversation(f fields) *conversation {
	c := findRequest(f, 0)
	if c == nil {
		if isMessage(f) && !isAnthropicReply(f) {
			return nil
		}
		// An envelope with a provider's message of the assistant is an answer; any other is a row of a conversation.
		if key := envelopeKey(f); key != "" && f.object(key).value("role") != "assistant" && f.object(key).value("type") == "" {
			return nil
		}
		c = findPrompt(f)
		if c == nil {
			c = &conversation{rest: f.without()}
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
func findRequest(f fields, depth int) *conversation {
	if tree := f.object("history"); messagesIn(nodesOf(tree["messages"])) != nil { // Open WebUI lists only the current branch beside it
		f = f.without("history").with("messages", tree["messages"])
	}
	for _, key := range listKeys {
		if messages := messagesAt(f, key); messages != nil {
			return &conversation{request: f, rest: f.without(key), key: key, messages: messages}
		}
	}
	for _, key := range requestKeys {
		if inner := f.embeddedObject(key); inner != nil && depth < maxEnvelopes {
			if c := findRequest(inner, depth+1); c != nil {
				return c.within(f, key)
			}
		}
	}
	var found *conversation
	for key := range f {
		isAnswer := slices.Contains(answerKeys, key) && key != "events" &&
			(key != "responses" || !hasRole(unwrapped(firstFields(f[key])), message.User))
		if slices.Contains(listKeys, key) || isAnswer || key == "choices" || key == "candidates" || key == "content" {
			continue
		}
		if messages := messagesIn(elements(embedded(f[key]))); messages != nil && isMessage(messages[0]) && !isMessage(f) {
			if found != nil {
				return nil // the item is a wrapper of several
			}
			found = &conversation{request: f, rest: f.without(key), key: key, messages: messages}
		}
	}
	return found
}

// within adds the members of the object that has the request under key.
func (c *conversation) within(outer fields, key string) *conversation {
	for name, raw := range outer {
		if name != key && (!c.rest.filled(name) || slices.Contains(answerKeys, name)) {
			c.rest[name] = raw
		}
	}
	return c
}

// findPrompt finds a request that is one text, as in Alpaca and the completions APIs.
func findPrompt(f fields) *conversation {
	inner, envelopes := f, []func(*conversation){}
	for range maxEnvelopes {
		for _, key := range promptKeys {
			text := inner.firstText(key)
			if text == "" || inner.embeddedObject(key) != nil && slices.Contains(requestKeys, key) {
				continue
			}
			c := &conversation{request: inner, rest: inner.without(), key: key}
			c.takePrompt(key)
			for _, wrap := range slices.Backward(envelopes) {
				wrap(c)
			}
			return c
		}
		at := slices.IndexFunc(requestKeys, func(key string) bool { return inner.embeddedObject(key) != nil })
		if at < 0 {
			break
		}
		outer := inner
		inner, envelopes = outer.embeddedObject(requestKeys[at]), append(envelopes, func(c *conversation) { c.within(outer, requestKeys[at]) })
	}
	return nil
}

// takePrompt moves the prompt out of rest. Alpaca and Dolly keep what an instruction refers to in a second member.
func (c *conversation) takePrompt(key string) {
	c.prompt = c.rest.firstText(key)
	delete(c.rest, key)
	for _, more := range []string{"input", "context"} {
		if key == "instruction" && c.rest.firstText(more) != "" {
			c.prompt += "\n\n" + c.rest.firstText(more)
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
		if text := c.rest.firstText(key); text != "" && (strings.Contains(c.key, "history") || !hasRole(c.messages[len(c.messages)-1], message.Assistant)) {
			return key
		}
	}
	return ""
}

// isRequest reports whether a prompt without an answer was sent to a model.
func (c *conversation) isRequest() bool {
	return (c.key == "prompt" || c.key == "input" || c.key == "contents") && (c.request.present("model") || c.rest.present("custom_id")) ||
		c.key == "prompt" && errorIn(c.rest) != "" || c.hasBlankAnswer()
}

// hasBlankAnswer recognizes a prompt beside a member for its answer that is null or empty.
func (c *conversation) hasBlankAnswer() bool {
	return c.prompt != "" && c.answers == nil && !slices.Contains([]string{"message", "user", "request"}, c.key) && slices.ContainsFunc(answerKeys, func(key string) bool {
		return c.rest[key] != nil && !c.rest.filled(key) && !slices.Contains([]string{"result", "res", "stream", "events"}, key)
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
	return c.rest.present("custom_id") && (errorIn(c.rest) != "" || c.rest.object("result").present("type"))
}

func (c *conversation) hasRequest() bool { return c.messages != nil || c.prompt != "" }

// asks reports whether the request ends with something to answer.
func (c *conversation) asks() bool {
	return c.hasRequest() && (c.messages == nil || !hasRole(c.messages[len(c.messages)-1], message.Assistant))
}

// findAnswers moves the answers out of rest.
func (c *conversation) findAnswers() {
	f := c.rest
	if isBodyObject(f) || isAnthropicReply(f) || c.hasRequest() && f.object("message").firstText("role") == "assistant" {
		own := f.only("choices", "candidates", "generations", "output", "message", "response", "role", "content", "usage", "usageMetadata")
		c.rest = f.without(own.keys()...)
		c.answers = []member{{"response", f.only(append(own.keys(), "id", "model", "modelVersion", "created", "created_at", "createTime", "stop_reason",
			"stopReason", "done_reason", "status", "incomplete_details", "llm_output", "responseId")...).encode()}}
		return
	}
	answered := len(c.messages) > 0 && hasRole(c.messages[len(c.messages)-1], message.Assistant)
	for _, key := range answerKeys {
		if !f.filled(key) {
			continue
		}
		raw := embedded(f[key])
		isList, isText := raw[0] == '[', raw[0] == '"'
		switch {
		case key == "stream" || key == "events":
			if !isList && !isText || streamOf(raw) == nil {
				continue
			}
		case isBody(raw, 0) && (c.hasRequest() || !isList || streamOf(raw) != nil):
		case !c.hasRequest() && !(isText && (streamOf(raw) != nil || key == "response" && f.present("done"))), raw[0] == 't', raw[0] == 'f':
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
		if c.answers != nil || !f.filled(key) {
			continue
		}
		if inner := f.embeddedObject(key); isBodyObject(inner) || isAnthropicReply(inner) ||
			(key == "content" || key == "text") && c.asks() && f.present("model") && f.firstText(key) != "" {
			c.answers = []member{{key, f[key]}}
			delete(f, key)
		}
	}
}

// isBodyObject recognizes the response body of a provider by the member that has its output.
func isBodyObject(f fields) bool {
	choice := firstFields(f["choices"])
	return choice.object("message") != nil || choice.present("text") && (choice.present("finish_reason") || f.present("model")) ||
		firstFields(f["candidates"]).object("content") != nil || f.filled("generations") && f["generations"][0] == '[' ||
		f.firstText("object") == "response" && f.present("output") || f.object("output").object("message").present("role")
}

// isAnthropicReply recognizes a response of the Messages API, which is also a message.
func isAnthropicReply(f fields) bool {
	return f.firstText("type") == "message" && f.firstText("role") == "assistant" && f.present("stop_reason") && f.present("usage")
}

func hasRole(f fields, want message.Role) bool {
	role, _, _ := speakerOf(f)
	return role == want
}

// messagesAt returns the messages in a member: a list, a list as JSON text, or the nodes of a tree by id.
func messagesAt(f fields, key string) []fields {
	raw := embedded(f[key])
	if len(raw) == 0 || raw[0] != '[' && raw[0] != '{' {
		return nil
	}
	if raw[0] == '{' {
		if key != "mapping" && key != "messages" {
			return nil
		}
		return messagesIn(nodesOf(raw))
	}
	list := elements(raw)
	if key == "messagesTree" || key == "messages" && len(list) > 0 && bytes.Contains(list[0], []byte(`"children"`)) && firstFields(firstFields(raw)["children"]) != nil {
		list = descendants(list)
	}
	if key == "messages" && len(list) == 1 && messagesIn(elements(list[0])) != nil {
		list = elements(list[0]) // LangChain's batch of one conversation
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
func turnsIn(list []json.RawMessage, key string) (messages []fields) {
	for _, raw := range list {
		f, _ := parseFields(raw)
		if pair := elements(raw); len(pair) == 2 {
			f = fields{"human": pair[0], "assistant": pair[1]}
		}
		asked := slices.IndexFunc(promptKeys, func(key string) bool { return f.firstText(key) != "" })
		answered := slices.IndexFunc(answerKeys, func(key string) bool { return f.firstText(key) != "" })
		// The elements of "conversations" are conversations, unless their members are named for roles.
		if asked < 0 || answered < 0 && messages == nil || key == "conversations" && !f.present("human") && !f.present("user") {
			return nil
		}
		messages = append(messages, f.only(timeKeys()...).with("role", quote("user")).with("content", f[promptKeys[asked]]))
		if answered >= 0 {
			messages = append(messages, f.without(promptKeys[asked], answerKeys[answered]).with("role", quote("assistant")).with("content", f[answerKeys[answered]]))
		}
	}
	return messages
}

// messagesIn unwraps a list, if its first element that is recognized is a message rather than a conversation.
func messagesIn(list []json.RawMessage) []fields {
	const lookAhead = 8
	var messages []fields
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

func hasMessageList(f fields) bool {
	return slices.ContainsFunc([]string{"messages", "conversations", "conversation", "traj", "history"}, func(key string) bool { return f.filled(key) && f[key][0] == '[' })
}

// alternating returns the messages of KdConv, which have a text and no speaker.
func alternating(list []json.RawMessage) []fields {
	messages := make([]fields, len(list))
	for i, raw := range list {
		messages[i], _ = parseFields(raw)
	}
	if _, ok := messages[0].text("message"); !ok || slices.ContainsFunc(messages, func(m fields) bool { _, _, name := speakerOf(m); return name != "" }) {
		return nil
	}
	return messages
}

// nodesOf returns the values of an object, each with its name as its id unless it has one.
func nodesOf(raw json.RawMessage) (nodes []json.RawMessage) {
	for id, node := range rawjson.Members(raw) {
		if f, err := parseFields(node); err == nil && !f.present("id") {
			node = f.with("id", quote(id)).encode()
		}
		nodes = append(nodes, node)
	}
	return nodes
}

// descendants flattens messages that have their replies under children, and gives each its parent.
func descendants(roots []json.RawMessage) (all []json.RawMessage) {
	var walk func(b *branch, id, parent string)
	walk = func(b *branch, id, parent string) {
		id = cmp.Or(b.fields.firstValue("messageId", "message_id", "uuid", "id"), id)
		if !b.fields.present("messageId") {
			b.fields["id"] = quote(id)
		}
		if parent != "" && b.fields.firstValue(parentKeys...) == "" {
			b.fields["parent"] = quote(parent)
		}
		all = append(all, b.fields.encode())
		for _, child := range b.below {
			walk(child, "#"+strconv.Itoa(len(all)), id)
		}
	}
	for _, raw := range roots {
		// A branch that cannot be read becomes an element that is reported.
		b, err := readTree(raw, "children", func(_, format string, args ...any) {
			all = append(all, fields{"import_problem": quote(fmt.Sprintf(format, args...))}.encode())
		})
		if err != nil {
			all = append(all, raw)
			continue
		}
		walk(b, "#"+strconv.Itoa(len(all)), "")
	}
	return all
}
