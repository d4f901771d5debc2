// Package compose puts a version of a managed prompt into an OpenAI chat request.
package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

var variablePattern = regexp.MustCompile(`\{\{ *[\pL\pM\pN_.-]{1,64} *\}\}`)

// settings are the members of a prompt's config that a request takes. The others belong to the application.
var settings = []string{
	"temperature", "top_p", "max_tokens", "max_completion_tokens", "stop", "seed", "frequency_penalty", "presence_penalty",
	"reasoning_effort", "verbosity", "response_format", "tools", "tool_choice",
}

// Members returns the members of a JSON object as text, which keeps their own order. Any other text has none.
func Members(text string) map[string]json.RawMessage {
	var members map[string]json.RawMessage
	if json.Unmarshal([]byte(text), &members) != nil || members == nil {
		return map[string]json.RawMessage{}
	}
	return members
}

// Text returns a JSON string without its quotes, and any other value as it is.
func Text(value json.RawMessage) string {
	text := string(value)
	_ = json.Unmarshal(value, &text) // it may be no string
	return text
}

// JSON returns a value as JSON on one line, without HTML escapes. Stored digests depend on this form.
func JSON(value any) string {
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(value) // it is plain data, or was decoded from JSON
	return strings.TrimSpace(text.String())
}

// Substitute replaces each {{variable}} in one pass.
func Substitute(text string, value func(name string) string) string {
	return variablePattern.ReplaceAllStringFunc(text, func(variable string) string { return value(strings.Trim(variable, "{ }")) })
}

// Configure copies the settings of a prompt's config to a request, but not its model. A null removes a setting.
func Configure(body map[string]any, prompt *pb.Prompt) {
	config := Members(prompt.ConfigJson)
	if config["max_tokens"] != nil || config["max_completion_tokens"] != nil {
		delete(body, "max_tokens")
		delete(body, "max_completion_tokens")
	}
	for _, name := range settings {
		if string(config[name]) == "null" {
			delete(body, name)
		} else if config[name] != nil {
			body[name] = config[name]
		}
	}
}

// Ignored returns the members of a config that are neither a setting nor the model, sorted.
func Ignored(config string) []string {
	isUsed := func(name string) bool { return name == "model" || slices.Contains(settings, name) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(Members(config))), isUsed)
}

// Model returns the model that a prompt's config names, or "". The prompt may be nil.
func Model(prompt *pb.Prompt) string {
	return prompt.GetConfig().GetStructValue().GetFields()["model"].GetStringValue()
}

// Uses reports whether a prompt has a variable or a placeholder.
func Uses(prompt *pb.Prompt, name string) bool {
	isPlaceholder := func(m *structpb.Struct) bool { return field(m, "type") == "placeholder" && field(m, "name") == name }
	return slices.Contains(prompt.Variables, name) || slices.ContainsFunc(prompt.Messages, isPlaceholder)
}

// Values are those of a prompt's variables and placeholders.
type Values struct {
	// Recorded came with the messages, and Given override them.
	Recorded map[string]json.RawMessage
	Given    map[string]string
}

// Messages compiles a prompt for a conversation, which may be empty.
//
// A chat prompt replaces the conversation, or only its leading system messages if it has no others. A text prompt replaces the
// last user message if the recorded values came from there, and otherwise the leading system messages.
func Messages(prompt *pb.Prompt, values Values, conversation []*structpb.Struct) ([]*structpb.Struct, error) {
	c := &compiler{Values: values}
	var compiled []*structpb.Struct
	for _, m := range prompt.Messages {
		compiled = append(compiled, c.messages(m)...)
	}
	start := slices.IndexFunc(conversation, isTurn)
	if start < 0 {
		start = len(conversation)
	}
	if len(prompt.Messages) == 0 {
		text := Substitute(prompt.Text, c.value)
		last := LastUser(conversation)
		if last < 0 {
			return append(slices.Clone(conversation), Message("user", text)), c.err
		}
		if c.countIn(conversation[last]) > c.countIn(conversation[:start]...) {
			return slices.Replace(slices.Clone(conversation), last, last+1, Message("user", text)), c.err
		}
		compiled = append(compiled, Message("system", text))
	}
	if !slices.ContainsFunc(compiled, isTurn) {
		compiled = append(compiled, conversation[start:]...)
	}
	return compiled, c.err
}

// Message returns a chat message.
func Message(role, text string) *structpb.Struct {
	return &structpb.Struct{Fields: map[string]*structpb.Value{"role": structpb.NewStringValue(role), "content": structpb.NewStringValue(text)}}
}

// LastUser returns the index of the last user message, or -1.
func LastUser(messages []*structpb.Struct) int {
	for i, m := range slices.Backward(messages) {
		if field(m, "role") == "user" {
			return i
		}
	}
	return -1
}

func field(m *structpb.Struct, name string) string { return m.GetFields()[name].GetStringValue() }

func isTurn(m *structpb.Struct) bool {
	return field(m, "role") != "system" && field(m, "role") != "developer"
}

// texts returns the values that hold the text of a message.
func texts(m *structpb.Struct) []*structpb.Value {
	all := []*structpb.Value{m.GetFields()["content"]}
	for _, part := range all[0].GetListValue().GetValues() {
		all = append(all, part.GetStructValue().GetFields()["text"])
	}
	return slices.DeleteFunc(all, func(v *structpb.Value) bool { return v.GetStringValue() == "" })
}

type compiler struct {
	Values
	// used has the recorded values of the variables that the prompt names.
	used []string
	err  error
}

func (c *compiler) value(name string) string {
	recorded := Text(c.Recorded[name])
	if recorded != "" {
		c.used = append(c.used, recorded)
	}
	if given, ok := c.Given[name]; ok {
		return given
	}
	if c.Recorded[name] == nil {
		c.err = cmp.Or(c.err, fmt.Errorf("the prompt's variable %q has no value; give one with --var, or in the console under Variables", name))
	}
	return recorded
}

// countIn returns how many of the used values occur in some messages.
func (c *compiler) countIn(messages ...*structpb.Struct) (count int) {
	var all []*structpb.Value
	for _, m := range messages {
		all = append(all, texts(m)...)
	}
	for _, value := range c.used {
		if slices.ContainsFunc(all, func(text *structpb.Value) bool { return strings.Contains(text.GetStringValue(), value) }) {
			count++
		}
	}
	return count
}

// messages compiles a message or a placeholder.
func (c *compiler) messages(m *structpb.Struct) (compiled []*structpb.Struct) {
	if field(m, "type") == "placeholder" {
		if json.Unmarshal([]byte(c.value(field(m, "name"))), &compiled) != nil {
			c.err = cmp.Or(c.err, fmt.Errorf("the prompt's placeholder %q needs a list of messages", field(m, "name")))
		}
		return compiled
	}
	m = proto.CloneOf(m)
	delete(m.Fields, "type") // Langfuse's SDKs add it
	for _, text := range texts(m) {
		text.Kind = &structpb.Value_StringValue{StringValue: Substitute(text.GetStringValue(), c.value)}
	}
	return []*structpb.Struct{m}
}
