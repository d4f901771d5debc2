package conversation

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// This file reads one message. Package message parses the providers' formats. This file adds the names that applications
// and data sets use for a role and a text, and the fields that a log stores next to a message.

// A Message is one message of a file.
type Message struct {
	Where string
	// Key identifies the message within its session.
	Key string
	// ids and parent give its position in a tree. It has several ids if it was merged.
	ids    []string
	parent string
	// Parsed is the message, with the tool results that it carries.
	Parsed []message.Message
	// isItem marks a part of a reply that is listed by itself, as the Responses API lists reasoning and tool calls.
	isItem bool
	// problem is the reason why the message cannot be read. Role is still set if it is known.
	problem error
	Role    message.Role
	// named is true if the problem is a speaker whose role is unknown.
	named bool
	// faults describe the parts that were left out.
	faults []string
	// rest has the members that map to no record field.
	rest   jsonvalue.Fields
	custom []records.Pair
	action string // of SWE-agent
	agent  string
	Details
}

// Details describe the call that produced a message. They come from the message or from the body around it.
type Details struct {
	Time                   *timestamppb.Timestamp
	Model, finish, failure string
	Usage                  records.Usage
	latencyMs              int64
	cost                   *float64
	// host is the provider that served the call, and tier its service tier.
	host, tier string
}

// fill copies from other the details that d lacks.
func (d *Details) fill(other Details) {
	d.Time = cmp.Or(d.Time, other.Time)
	d.Model = cmp.Or(d.Model, other.Model)
	d.finish = cmp.Or(d.finish, other.finish)
	d.failure = cmp.Or(d.failure, other.failure)
	d.Usage = d.Usage.Or(other.Usage)
	d.latencyMs = cmp.Or(d.latencyMs, other.latencyMs)
	d.cost = cmp.Or(d.cost, other.cost)
	d.host = message.Host(d.host, other.host)
	d.tier = message.ServiceTier(d.tier, other.tier)
}

// billedUsage returns the usage with the service tier of the call.
func (d *Details) billedUsage() records.Usage {
	u := d.Usage
	u.Tier = message.ServiceTier(u.Tier, d.tier)
	return u
}

func detailsIn(f jsonvalue.Fields) Details {
	d := Details{
		Model:  f.FirstText("model", "modelVersion", "model_version", "model_name", "modelId", "model_slug"),
		finish: f.FirstText("finish_reason", "stop_reason", "finishReason", "stopReason", "done_reason"),
		Usage:  records.UsageIn(f), latencyMs: cmp.Or(f.Whole("latency_ms"), f.Whole("duration_ms"),
			f.Whole("latencyMs"), f.Whole("total_duration")/1e6),
		host: message.HostIn(f.FirstText), tier: f.FirstText("service_tier"),
	}
	d.readColumns(f)
	if d.host == "" && f.Present("eval_count") {
		d.host = "ollama"
	}
	for _, key := range []string{"response_metadata", "llm_output", "generation_info", "metrics", "info", "modelInfo"} {
		if inner := f.Object(key); inner != nil {
			d.fill(detailsIn(inner.Without("response_metadata", "llm_output", "generation_info", "metrics", "info", "modelInfo")))
		}
	}
	return d
}

// The names that applications give to the members of a message.
var (
	RoleKeys = []string{"role", "from", "sender", "speaker", "author", "type", "sender_type", "message_type",
		"author_role", "who"}
	ContentKeys = []string{"content", "parts", "value", "message", "text", "body", "utterance", "msg", "mes"}
	parentKeys  = []string{"parent", "parentId", "parent_id", "parentMessageId", "parent_message_id", "parent_message_uuid",
		"parent_response_id"}
	// wrapperKeys are the usual members in which a row keeps its message.
	wrapperKeys = []string{"message", "data", "kwargs", "msg", "payload", "item"}
	// placedKeys are the members of a message that map to record fields, or change when its conversation grows.
	placedKeys = []string{"role", "from", "name", "tool_calls", "tool_call_id", "tool_call_ids", "function_call", "agent", "model", "usage",
		"usage_metadata", "finish_reason", "stop_reason", "latency_ms", "duration_ms", "thought", "action", "reasoning_content", "thinking", "toolInvocations",
		"children", "childrenIds"}
)

// RoleOf maps the names that roles go by.
func RoleOf(name string) (message.Role, bool) {
	if role, ok := message.LangChainRole(name); ok {
		return role, true
	}
	switch strings.ToLower(strings.TrimSpace(name)) {
	case "user", "customer", "client", "prompter", "visitor", "me", "question":
		return message.User, true
	case "assistant", "gpt", "chatgpt", "bing", "bard", "function_call", "bot", "chatbot", "agent", "claude", "gemini", "copilot", "llm",
		"answer":
		return message.Assistant, true
	case "observation", "ipython", "tool_response", "tool_result":
		return message.Tool, true
	}
	return "", false
}

// speakerOf returns the role of a message and the member that names it. If no role is known, name is the unknown value.
func speakerOf(f jsonvalue.Fields) (role message.Role, key, name string) {
	if isUser := string(f["isCreatedByUser"]) + string(f["is_user"]) + string(f["isUser"]); isUser == "true" {
		return message.User, "", ""
	} else if isUser == "false" && !f.Present("role") {
		return message.Assistant, "", ""
	}
	for _, key := range RoleKeys {
		text, ok := f.Text(key)
		if !ok {
			text = f.Object(key).FirstText("role", "type")
		}
		namesToolUse := text == "function_call" || text == "tool_result" || text == "function"
		if isType := strings.HasSuffix(key, "type"); text == "" || isType && namesToolUse {
			continue
		} else if role, ok := RoleOf(text); ok {
			return role, key, text
		} else if key == "role" {
			return "", key, text
		} else if !isType {
			name = cmp.Or(name, text)
		}
	}
	if f.Present("step_id") { // ATIF; elsewhere "source" names a data set or a model
		if role, ok := RoleOf(f.Value("source")); ok {
			return role, "source", f.Value("source")
		}
	}
	return "", "", name
}

// contentKey returns the member that holds a message's content: the first that is not empty, else the first.
func contentKey(f jsonvalue.Fields) (found string) {
	for _, key := range ContentKeys {
		if f.Filled(key) {
			return key
		}
		if _, ok := f[key]; ok && found == "" {
			found = key
		}
	}
	return found
}

// isItem recognizes an item of the Responses API that is not a message.
func isItem(f jsonvalue.Fields) bool {
	kind := f.FirstText("type")
	isCallType := strings.HasSuffix(kind, "_call") || strings.HasSuffix(kind, "_call_output")
	isToolUse := isCallType && slices.ContainsFunc([]string{"call_id", "id", "arguments", "action"}, f.Present)
	return !f.Present("role") && (kind == "reasoning" || isToolUse)
}

// IsMessage recognizes a message by itself. f must be unwrapped.
func IsMessage(f jsonvalue.Fields) bool {
	role, key, name := speakerOf(f)
	isShareGPT := name != "" && f.Present("from") && f.Present("value")
	hasRoleText := key == "role" && f["role"][0] == '"' && !isMemory(f)
	if hasRoleText || isItem(f) || isShareGPT {
		return true
	}
	return role != "" && (contentKey(f) != "" || f.Present("tool_calls"))
}

// unwrapMessage returns the message of an element with the members of its wrapper: LangChain's serialization, a node of
// ChatGPT, a row that has the message in one column, or a pair of role and text. It is nil if there is no object.
func unwrapMessage(raw json.RawMessage) jsonvalue.Fields {
	if pair := jsonvalue.Elements(raw); len(pair) == 2 && pair[1][0] == '"' {
		name, _ := rawjson.String(pair[0])
		if _, ok := RoleOf(name); ok {
			return jsonvalue.Fields{"role": pair[0], "content": pair[1]}
		}
	}
	f, _ := jsonvalue.ParseFields(jsonvalue.Embedded(raw))
	return Unwrapped(f)
}

// Unwrapped returns a message without the wrappers that a framework or an export puts around it.
func Unwrapped(f jsonvalue.Fields) jsonvalue.Fields {
	for range 2 {
		if f == nil || f.Present("role") {
			return f
		}
		if class := jsonvalue.Elements(f["id"]); f.Present("lc") && len(class) > 0 {
			f = f.Without("lc", "id").With("type", class[len(class)-1])
		}
		if node := f.Object("message"); node.Object("author") != nil && node.Object("content").Present("content_type") {
			return chatGPTMessage(f, node)
		}
		if f.Object("author") != nil && f.Object("content").Present("content_type") {
			return chatGPTMessage(f, f)
		}
		at := slices.IndexFunc(wrapperKeys, func(key string) bool {
			inner := f.EmbeddedObject(key)
			if inner == nil {
				return false
			}
			isTypedData := inner.Present("data") && inner.Present("type")
			return IsMessage(inner) || isTypedData || wraps(f, inner)
		})
		if at >= 0 {
			f = f.Merged(wrapperKeys[at])
		} else if key := EnvelopeKey(f); key != "" {
			f = f.Merged(key)
		} else if f.Present("author") && f.Object("content").Present("parts") {
			f = f.Merged("content")
		} else {
			break
		}
	}
	return f
}

// wraps reports whether f names the role of the content in inner.
func wraps(f jsonvalue.Fields, inner jsonvalue.Fields) bool {
	role, _, _ := speakerOf(f)
	return role != "" && contentKey(inner) != ""
}

// ReadMessage reads an unwrapped message. fallback is the role of a message that names no role.
func ReadMessage(s *records.Builder, f jsonvalue.Fields, where string, fallback message.Role) *Message {
	if f == nil {
		return &Message{Where: where, problem: jsonvalue.ErrNoObject}
	}
	role, roleKey, name := speakerOf(f)
	// Most messages are only a role and a text. Reading them here spares a hundred lookups of absent members.
	isPlainRole := name == string(role) && role != "" && role != message.Tool
	if len(f) == 2 && roleKey == "role" && isPlainRole {
		if text, _ := f.Text("content"); text != "" && text[0] != '[' {
			return NewMessage(where, role, text)
		}
	}
	f = inUsualShape(withParts(s, withUsualKeys(f), role, where), role)
	m := &Message{Where: where}
	m.Role = role
	m.isItem = isItem(f) || f.Present("import_item")
	if role == "" && name == "" {
		m.Role = fallback
	}
	m.Details = detailsIn(f)
	m.parent = f.FirstValue(parentKeys...)
	m.action = f.FirstText("action")
	if id := f.FirstValue("messageId", "message_id", "uuid", "id", "_id", "response_id"); id != "" {
		m.ids = []string{id}
	}
	timeKey, contentKey := "", contentKey(f)
	m.Time, timeKey = s.TimeAndKey(f, records.TimeKeys()...)
	if m.Role == "" && !m.isItem {
		m.problem = fmt.Errorf("role %q is unknown", records.CutLong(name))
		m.named = isNamed(f)
		return m
	}
	m.Parsed, m.problem = m.parse(f, contentKey)
	if m.problem != nil {
		return m
	}
	if m.Role == message.Assistant && len(m.Parsed) > 0 {
		m.agent = f.FirstText("agent")
		m.failure = cmp.Or(ErrorIn(f), m.failure)
		name := f.FirstText("name")
		if !isItem(f) && !slices.ContainsFunc(m.Parsed[0].ToolCalls, func(c message.ToolCall) bool { return c.Name == name }) {
			m.agent = cmp.Or(m.agent, name) // otherwise it is the name of a tool
		}
	}
	for key, raw := range f {
		var placed bool
		switch {
		case key == timeKey, key == contentKey, key == roleKey, key == "import_item", key == "parts",
			slices.Contains(placedKeys, key),
			key == "type" && (isItem(f) || f.FirstText(key) == "message"),
			isItem(f) && slices.Contains([]string{"arguments", "input", "output", "summary", "call_id", "encrypted_content"}, key):
			placed = true
		case slices.Contains(ContentKeys, key):
			placed = !f.Filled(key) || f.Value(key) == m.Parsed[len(m.Parsed)-1].Text()
		}
		if !placed && f.Present(key) {
			if m.rest == nil {
				m.rest = jsonvalue.Fields{}
			}
			m.rest[key] = raw
		}
	}
	s.Credentials.MaskData(m.rest)
	return m
}

// withParts decodes the members that a table keeps as JSON text. Content that looks like parts may be what its author
// wrote, so it stays text.
func withParts(s *records.Builder, f jsonvalue.Fields, role message.Role, where string) jsonvalue.Fields {
	for _, key := range []string{"parts", "toolInvocations", "function_call"} {
		if f.Filled(key) && f[key][0] == '"' {
			f = f.With(key, jsonvalue.Embedded(f[key]))
		}
	}
	if text, _ := f.Text("content"); role != message.Tool && strings.HasPrefix(text, "[") && !f.Filled("parts") {
		if kind := jsonvalue.FirstFields(jsonvalue.Embedded(f["content"])).FirstText("type"); strings.HasSuffix(kind, "text") || strings.HasPrefix(kind, "tool") {
			s.NoteOnce("parts", where, `content is a string that looks like a list of parts; it is stored as text. To read it as parts, name the member "parts"`)
		}
	}
	return f
}

// parse passes a message to the parser, with its fields renamed as the parser expects.
func (m *Message) parse(f jsonvalue.Fields, contentKey string) ([]message.Message, error) {
	o := make(map[string]any, len(f)+2)
	for key, raw := range f {
		o[key] = rawjson.Value(raw)
	}
	if !isItem(f) {
		o["role"] = string(m.Role)
		if contentKey != "" && contentKey != "parts" {
			o["content"] = o[contentKey]
		}
		isNull := contentKey != "" && o["content"] == nil && o["parts"] == nil
		if n, ok := o["content"].(json.Number); ok || isNull {
			o["content"] = string(n)
		}
		m.findCalls(o, f)
	}
	parsed, err := message.Parse(o, "")
	if err != nil && m.dropBadParts(o) {
		parsed, err = message.Parse(o, "")
	}
	if err != nil {
		return nil, errors.New(strings.TrimPrefix(err.Error(), "."))
	}
	if labels := partLabels(f["content"], f["parts"]); labels != "" {
		m.custom = append(m.custom, records.Entry("content_parts", labels))
	}
	var results []message.Message
	for i := range parsed {
		if p := &parsed[i]; p.Role != message.Tool {
			results = append(results, m.readOtherParts(p)...)
			addAttachments(p, f)
			addTextCall(p, f)
		}
	}
	return append(answerAll(parsed, f, m.Role), results...), nil
}

// findCalls decodes tool calls that are JSON text: in a column of their own, or in place of the content.
func (m *Message) findCalls(o map[string]any, f jsonvalue.Fields) {
	if text, ok := o["tool_calls"].(string); ok {
		o["tool_calls"] = rawjson.Value(jsonvalue.Embedded(f["tool_calls"]))
		if text == "" || text == "None" || IsNullWord(text) {
			o["tool_calls"] = nil
		}
	}
	text, _ := o["content"].(string)
	isCall := f.FirstText("from", "role") == "function_call" // LLaMA-Factory
	if !isCall && (m.Role == message.User || !strings.HasPrefix(text, `[{"`)) {
		return
	}
	calls, _ := jsonvalue.InText(text)
	if first := jsonvalue.FirstFields(calls); isCall || first.Present("id") && first.Object("function").Present("arguments") {
		m.Role = message.Assistant
		o["role"] = "assistant"
		o["content"] = ""
		o["tool_calls"] = calls
		if jsonvalue.Elements(calls) == nil {
			o["tool_calls"] = []any{rawjson.Value(calls)}
		}
	}
}

// dropBadParts removes the parts that the parser refuses, if others are left, and keeps the reasons.
func (m *Message) dropBadParts(o map[string]any) (dropped bool) {
	for _, key := range []string{"content", "parts"} {
		raw, _ := o[key].(json.RawMessage)
		var good []any
		var faults []string
		for i, part := range jsonvalue.Elements(raw) {
			var refusal *message.Error
			if _, err := message.Parse(map[string]any{"role": o["role"], "content": []any{rawjson.Value(part)}}, ""); errors.As(err, &refusal) {
				faults = append(faults, fmt.Sprintf("%s[%d]: %s", key, i, refusal.Problem))
			} else {
				good = append(good, rawjson.Value(part))
			}
		}
		if good != nil && faults != nil {
			o[key] = good
			m.faults = faults
			dropped = true
		}
	}
	return dropped
}

// answerAll marks the results that failed, and repeats one that answers several calls.
func answerAll(parsed []message.Message, f jsonvalue.Fields, role message.Role) []message.Message {
	hasFlag := f.Present("is_error") || bytes.Contains(f[contentKey(f)], []byte(`"is_error"`))
	for i := range parsed {
		r := &parsed[i]
		if r.Role != message.Tool {
			continue
		}
		r.IsError = r.IsError || !hasFlag && StatesFailure(r.Text())
		status := strings.ToLower(f.FirstText("status"))
		if role == message.Tool {
			hasFailedStatus := status == "error" || status == "failed" || status == "failure"
			r.IsError = r.IsError || strings.HasPrefix(r.Text(), "Error") || hasFailedStatus
			r.Name = cmp.Or(r.Name, f.FirstText("tool_name"))
			if r.ToolCallID == f.FirstText("id") && !f.Filled("tool_call_id") {
				r.ToolCallID = "" // the id is the message's own
			}
		}
	}
	ids := jsonvalue.Elements(f["tool_call_ids"])
	isOneResult := len(parsed) == 1 && parsed[0].Role == message.Tool
	if len(ids) == 0 || !isOneResult || f.Present("tool_call_id") {
		return parsed
	}
	all := slices.Repeat(parsed, len(ids))
	for i, id := range ids {
		all[i].ToolCallID, _ = rawjson.String(id)
	}
	return all
}

// ErrorIn returns the error that a body or a row reports, or "".
func ErrorIn(f jsonvalue.Fields) string {
	for _, key := range []string{"error", "error_str", "error_message", "errorMessage", "exception"} {
		if f.Filled(key) && !slices.Contains([]string{"false", "true", "0"}, f.Value(key)) {
			inner := f.EmbeddedObject(key)
			return cmp.Or(inner.FirstText("message", "content"), inner.Object("error").FirstText("message"),
				inner.Object("data").FirstText("message"), f.Value(key))
		}
	}
	return ""
}

// NewMessage returns a message that is only text.
func NewMessage(where string, role message.Role, text string) *Message {
	return &Message{Where: where, Role: role, Parsed: []message.Message{message.NewText(role, text)}}
}

// fromParsed wraps messages that are parsed already.
func fromParsed(where string, parsed []message.Message) (list []*Message) {
	for _, p := range parsed {
		if p.Role != message.User && p.Role.IsPrompt() {
			p.Role, p.Name = message.User, cmp.Or(p.Name, string(p.Role))
		}
		m := &Message{Where: where, Role: p.Role, Details: Details{finish: p.FinishReason}}
		var results []message.Message
		if p.Role != message.Tool {
			results = m.readOtherParts(&p)
		}
		m.Parsed = append([]message.Message{p}, results...)
		list = append(list, m)
	}
	return list
}

// IsNullWord recognizes what exports write for a missing value.
func IsNullWord(cell string) bool {
	return slices.Contains([]string{"NULL", "null", `\N`, "NaN", "nan", "NaT", "<NA>"}, cell)
}
