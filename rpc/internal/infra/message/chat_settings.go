package message

// This file translates the settings of other APIs into those of OpenAI chat.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// chatNames has the settings that differ only in their name.
var chatNames = map[string]string{
	"max_output_tokens": "max_tokens", "num_predict": "max_tokens", "stop_sequences": "stop", "candidate_count": "n", "choice.count": "n",
	"random_seed": "seed", "effort": "reasoning_effort", "thinking_level": "reasoning_effort", "format": "response_format",
	"output_format": "response_format", "function_call": "tool_choice", "function_calling_config": "tool_choice",
}

// nestedSettings are the objects whose members are settings.
var nestedSettings = append(strings.Fields("generation_config inference_config output_config text reasoning tool_config thinking_config"),
	settingGroups...)

// addSettings adds the known members of an object at a path, and drops the others.
func (t *translation) addSettings(o object, path string) {
	for _, sent := range o.names() {
		value := o[sent]
		name := cmp.Or(chatNames[snakeCase(sent)], snakeCase(sent))
		if path+sent == "max_output_tokens" { // the Responses API, whose reasoning models refuse max_tokens
			name = "max_completion_tokens"
		}
		switch {
		case value == nil, slices.Contains(inertMembers, name):
		case slices.Contains(nestedSettings, name) && o.object(sent) != nil:
			t.addSettings(o.object(sent), path+sent+".")
		case !t.addSetting(name, value):
			t.drop(path + sent)
		}
	}
}

// addSetting reports whether a setting has an equivalent.
func (t *translation) addSetting(name string, value any) bool {
	switch name {
	case "tools", "functions":
		if t.tools == nil {
			t.addTools(value)
		}
		return true
	case "response_mime_type":
		if value == "application/json" && t.body["response_format"] == nil {
			t.body["response_format"] = responseFormat("json")
		}
		return value == "application/json" || value == "text/plain"
	case "response_schema", "response_json_schema":
		return t.addSetting("response_format", map[string]any{"schema": value})
	case "response_format":
		if formats, ok := asList(value); ok {
			t.addFormats(formats)
			return true
		}
		value = responseFormat(value)
	case "tool_choice":
		value = t.toolChoice(value)
	case "reasoning_effort":
		effort, _ := value.(string)
		if effort == "" {
			return JSONText(value) == "[]" // OpenLLMetry's value for none
		}
		value = strings.ToLower(effort)
	}
	if slices.Contains(numericSettings, name) { // instrumentations quote numbers, and a large seed is stored quoted
		var n json.Number
		if json.Unmarshal([]byte(JSONText(value)), &n) != nil || n == "" {
			return strings.HasPrefix(strings.ToLower(JSONText(value)), "inf") // Langfuse's word for no limit
		}
		value = n
	} else if value == nil || !slices.Contains(chatSettings, name) {
		return false
	}
	t.body[name] = value
	return true
}

// addFormats takes the first format of a Gemini interaction that has an equivalent, and drops the others.
func (t *translation) addFormats(formats []any) {
	var chosen any
	for i, format := range formats {
		if translated := responseFormat(format); translated != nil && chosen == nil {
			chosen = translated
			t.body["response_format"] = chosen
		} else {
			t.drop(fmt.Sprintf("response_format[%d]", i))
		}
	}
}

// textFormat translates a format of the type text, which in a Gemini interaction also stands for JSON.
func textFormat(o object) any {
	switch mimeType := o.text("mime_type"); {
	case mimeType == "text/plain", mimeType == "" && o["schema"] == nil:
		return ordered("type", "text")
	case mimeType != "" && mimeType != "application/json":
		return nil
	case o["schema"] == nil:
		return responseFormat("json")
	}
	return responseFormat(map[string]any{"schema": o["schema"]})
}

// responseFormat returns nil for an unknown format.
func responseFormat(v any) any {
	o, _ := asObject(v)
	kind := cmp.Or(o.text("type"), JSONText(v))
	switch {
	case o["json_schema"] != nil, o["type"] == "json_object":
		return v
	case o["type"] == "text":
		return textFormat(o)
	case o.object("schema") != nil:
		return typed("json_schema", ordered(
			"name", cmp.Or(o.text("name"), "response"), "description", o["description"], "schema", jsonSchema(o["schema"]), "strict", o["strict"]))
	case o["properties"] != nil:
		return responseFormat(map[string]any{"schema": v})
	case kind == "json":
		return ordered("type", "json_object")
	}
	return nil
}

// toolChoice returns nil for an unknown choice.
func (t *translation) toolChoice(v any) any {
	o, _ := asObject(v)
	if o.isTrue("disable_parallel_tool_use") {
		t.body["parallel_tool_calls"] = false
	}
	listName := "allowedFunctionNames"
	if inner := o.object("allowed_tools"); inner != nil && o["type"] == nil { // a Gemini interaction
		o = object{"mode": cmp.Or(inner.text("mode"), "auto"), listName: inner["tools"]}
		listName = "allowed_tools"
	}
	mode := strings.ToLower(cmp.Or(o.text("type", "mode"), firstMember(o, "auto", "any"), JSONText(v)))
	name := cmp.Or(o.text("name", "toolName"), o.object("tool").text("name"))
	allowed, _ := asList(o.value("allowedFunctionNames", "allowed_function_names"))
	if len(allowed) == 1 && mode == "any" {
		name = JSONText(allowed[0])
	} else if len(allowed) > 0 {
		t.drop(listName)
	}
	switch {
	case o.object("function", "custom", "allowed_tools") != nil:
		return v
	case name != "":
		return typed("function", ordered("name", name))
	case mode == "any":
		return "required"
	case mode == "auto", mode == "none", mode == "required":
		return mode
	}
	return nil
}

// A quote within a JSON string is escaped, so only a member matches.
var geminiType = regexp.MustCompile(`"type":\s*"(OBJECT|ARRAY|STRING|NUMBER|INTEGER|BOOLEAN|NULL)"`)

// jsonSchema returns a schema without Bedrock's wrapper and with Gemini's types in lower case, or nil.
func jsonSchema(v any) any {
	if o, _ := asObject(v); len(o) == 1 && o["json"] != nil {
		v = o["json"]
	}
	text := json.RawMessage(geminiType.ReplaceAllStringFunc(JSONText(v), strings.ToLower))
	if !json.Valid(text) {
		return nil
	}
	return text
}

func typed(kind string, value any) json.RawMessage { return ordered("type", kind, kind, value) }

// ordered returns an object of names and values in turn, without the nil values.
func ordered(pairs ...any) json.RawMessage {
	var members []rawjson.Member
	for pair := range slices.Chunk(pairs, 2) {
		if value, err := json.Marshal(pair[1]); err == nil && pair[1] != nil {
			members = append(members, rawjson.Member{Key: rawjson.TextJSON(JSONText(pair[0])), Value: value})
		}
	}
	return rawjson.JoinObject(members)
}
