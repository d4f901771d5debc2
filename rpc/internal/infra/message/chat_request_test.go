package message

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestRequestsBecomeOpenAIChat(t *testing.T) {
	expand := strings.NewReplacer("\n", "", "\t", "",
		"SCHEMA", `{"type":"object","properties":{"z":{},"a":{}}}`, "HI", `{"content":"Hi","role":"user"}`).Replace
	const tools = `"tools":[{"type":"function","function":{"name":"f","parameters":SCHEMA}}]`
	const format = `"response_format":{"type":"json_schema","json_schema":{"name":"response","schema":SCHEMA}}`
	const choice = `"tool_choice":{"type":"function","function":{"name":"f"}}`
	for name, c := range map[string]struct{ sent, want string }{
		"chat": {
			`{"messages":[HI],"stream":true,"reasoning_effort":[],"api_key":"k","extra_body":{"min_p":0.1,"token":"k"},"seed":"9007199254740993",` + tools + `}`,
			`{"messages":[HI],"min_p":0.1,"seed":9007199254740993,` + tools + `} [extra_body.token] []`},
		"Anthropic": {
			`{"messages":[HI],"stop_sequences":["x"],"thinking":{"type":"adaptive"},"tool_choice":{"type":"any"},
			"output_config":{"effort":"low","format":{"type":"json_schema","schema":SCHEMA}},"tools":[{"name":"f","input_schema":SCHEMA}]}`,
			`{"messages":[HI],"reasoning_effort":"low",` + format + `,"stop":["x"],"tool_choice":"required",` + tools + `} [] [thinking]`},
		"Responses": {
			`{"input":"Hi","text":{"verbosity":"low"},"tool_choice":{"type":"function","name":"f"},
			"tools":[{"type":"mcp","authorization":"k"},{"type":"function","name":"f","parameters":SCHEMA}]}`,
			`{"messages":[HI],` + choice + `,` + tools + `,"verbosity":"low"} [] [tool mcp]`},
		"Gemini": {
			`{"contents":[{"role":"model","parts":[{"functionCall":{"name":"f"}}]},{"parts":[{"functionResponse":{"name":"f","response":"1"}}]}],
			"generationConfig":{"maxOutputTokens":9,"responseMimeType":"application/json","responseSchema":SCHEMA},
			"tools":[{"functionDeclarations":[{"name":"f","parameters":{"type":"OBJECT","properties":{"z":{},"a":{}}}}]}]}`,
			`{"max_tokens":9,"messages":[{"content":null,"role":"assistant","tool_calls":[{"function":{"arguments":"{}","name":"f"},
			"id":"call_0_0","type":"function"}]},{"content":"1","name":"f","role":"tool","tool_call_id":"call_0_0"}],` + format + `,` + tools + `} [] []`},
		"Bedrock": {
			`{"messages":[HI],"inferenceConfig":{"maxTokens":9},
			"toolConfig":{"toolChoice":{"tool":{"name":"f"}},"tools":[{"toolSpec":{"name":"f","inputSchema":{"json":SCHEMA}}}]}}`,
			`{"max_tokens":9,"messages":[HI],` + choice + `,` + tools + `} [] []`},
		"reference": {`{"input":[{"type":"item_reference","id":"1"}]}`, `a part of type "item_reference" has no equivalent in OpenAI chat`},
	} {
		r, err := ParseRequest(json.RawMessage(expand(c.sent)))
		if err != nil {
			t.Fatal(name, err)
		}
		body, dropped, err := r.Chat()
		got := fmt.Sprint(body, " ", r.Omitted, dropped)
		if err != nil {
			got = err.Error()
		}
		if got != expand(c.want) {
			t.Errorf("%s:\n got %s\nwant %s", name, got, expand(c.want))
		}
	}
}

func TestTheFormatAndToolChoiceOfAnInteractionAreTranslated(t *testing.T) {
	const schema = `{"type":"object","properties":{"z":{},"a":{}}}`
	const asJSON = `{"type":"text","mime_type":"application/json","schema":` + schema + `}`
	const translated = `{"type":"json_schema","json_schema":{"name":"response","schema":` + schema + `}}`
	const openAIs = `{"type":"allowed_tools","allowed_tools":{"mode":"auto","tools":[{"type":"function","function":{"name":"f"}}]}}`
	for _, c := range []struct{ setting, sent, want, dropped string }{
		{"response_format", asJSON, translated, ""},
		{"response_format", schema, translated, ""},
		{"response_format", `{"type":"text","schema":` + schema + `}`, translated, ""},
		{"response_format", `{"type":"text","mime_type":"application/json"}`, `{"type":"json_object"}`, ""},
		{"response_format", `{"type":"text","mime_type":"text/plain","schema":` + schema + `}`, `{"type":"text"}`, ""},
		{"response_format", `{"type":"text"}`, `{"type":"text"}`, ""},
		{"response_format", `{"type":"text","mime_type":"text/x.enum"}`, "", "response_format"},
		{"response_format", `{"type":"image","mime_type":"image/png"}`, "", "response_format"},
		{"response_format", `[` + asJSON + `]`, translated, ""},
		{"response_format", `[{"type":"audio"},` + asJSON + `,{"type":"text"}]`, translated, "response_format[0] response_format[2]"},
		{"response_format", `[{"type":"video"}]`, "", "response_format[0]"},
		{"tool_choice", `"any"`, `"required"`, ""},
		{"tool_choice", `"validated"`, "", "generation_config.tool_choice"},
		{"tool_choice", `{"allowed_tools":{"mode":"any","tools":["f"]}}`, `{"type":"function","function":{"name":"f"}}`, ""},
		{"tool_choice", `{"allowed_tools":{"mode":"any","tools":["f","g"]}}`, `"required"`, "allowed_tools"},
		{"tool_choice", `{"allowed_tools":{"tools":["f"]}}`, `"auto"`, "allowed_tools"},
		{"tool_choice", `{"allowed_tools":{"mode":"none"}}`, `"none"`, ""},
		{"tool_choice", openAIs, openAIs, ""},
	} {
		member := fmt.Sprintf("%q:%s", c.setting, c.sent)
		if c.setting == "tool_choice" {
			member = `"generation_config":{` + member + `}`
		}
		r, err := ParseRequest(json.RawMessage(`{"input":"Hi","tools":[{"type":"function","name":"f"}],` + member + `}`))
		if err != nil {
			t.Fatal(c.sent, err)
		}
		body, dropped, err := r.Chat()
		if err != nil {
			t.Fatal(c.sent, err)
		}
		chat, _ := asObject(json.RawMessage(body))
		got, _ := json.Marshal(chat[c.setting])
		if string(got) != cmp.Or(c.want, "null") || strings.Join(dropped, " ") != c.dropped {
			t.Errorf("%s gives %s without %q, want %s without %q", c.sent, got, dropped, c.want, c.dropped)
		}
	}
}

func TestAnOrderRestoresWhatWasSent(t *testing.T) {
	const sent = `[{"name":"f","properties":{"z":{"y":"secret","x":1},"a":{}}},{"name":"g","properties":{"a":{},"z":{}},"required":["z"]}]`
	var tools []any
	if err := json.Unmarshal([]byte(sent), &tools); err != nil {
		t.Fatal(err)
	}
	mask := strings.NewReplacer("secret", "[masked]").Replace
	stored := []byte(mask(JSONText(tools)))
	for _, order := range []Order{OrderOf(json.RawMessage(sent)), OrderOf(tools, ` {"tools": `+sent+`}`), OrderOf(tools, JSONText([]any{sent}))} {
		if got := string(order.Apply(stored)); got != mask(sent) {
			t.Errorf("order %v gives %s", order, got)
		}
	}
	for _, unknown := range []Order{OrderOf(tools), {9, 1}, {2, 7, 7}, {0xff}} {
		if got := string(unknown.Apply(stored)); len(got) != len(stored) || !strings.Contains(got, `{"z":{},"a":{}},"required"`) {
			t.Errorf("order %v gives %s, want the order of required", unknown, got)
		}
	}
}

func TestASortedOrderIsNeededOnlyAgainstRequired(t *testing.T) {
	for required, isDefault := range map[string]bool{"a": true, "z": false} {
		sent := `{"properties":{"a":{},"z":{}},"required":["` + required + `"]}`
		order := OrderOf(json.RawMessage(sent))
		if got := string(order.Apply([]byte(sent))); got != sent || order.IsDefault() != isDefault {
			t.Errorf("%s has the order %v, which gives %s", sent, order, got)
		}
	}
}
