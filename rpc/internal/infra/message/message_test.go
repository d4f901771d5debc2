package message

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func decode(t testing.TB, text string) (v any) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return v
}

func chat(messages []Message) (list []any) {
	for _, m := range messages {
		list = append(list, m.Chat())
	}
	return list
}

const story = `[{"role":"system","content":"Be brief."},
	{"role":"user","content":[{"type":"text","text":"Where?"},{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]},
	{"role":"assistant","content":"Looking.","reasoning_content":"Hm.","tool_calls":[
		{"id":"c1","type":"function","function":{"name":"find","arguments":"{\"q\":1}"}},
		{"id":"c2","type":"function","function":{"name":"map","arguments":"{}"}}]},
	{"role":"tool","tool_call_id":"c1","content":"{\"at\":\"B\"}"},{"role":"tool","tool_call_id":"c2","content":"none"},
	{"role":"user","content":"Thanks"}]`

var storyForms = map[string]string{
	"chat": story,
	"responses": `{"instructions":"Be brief.","input":[
		{"role":"user","content":[{"type":"input_text","text":"Where?"},{"type":"input_image","image_url":"data:image/png;base64,AAAA"}]},
		{"type":"reasoning","id":"rs_1","summary":[{"type":"summary_text","text":"Hm."}],"encrypted_content":"x"},
		{"type":"message","role":"assistant","content":[{"type":"output_text","text":"Looking.","annotations":[]}]},
		{"type":"function_call","id":"fc_1","call_id":"c1","name":"find","arguments":"{\"q\":1}"},
		{"type":"function_call","id":"fc_2","call_id":"c2","name":"map","arguments":"{}"},
		{"type":"function_call_output","call_id":"c1","output":"{\"at\":\"B\"}"},{"type":"function_call_output","call_id":"c2","output":"none"},
		{"role":"user","content":"Thanks"}]}`,
	"anthropic": `{"system":[{"type":"text","text":"Be brief.","cache_control":{"type":"ephemeral"}}],"messages":[
		{"role":"user","content":[{"type":"text","text":"Where?"},{"type":"image","source":{"type":"base64","media_type":"image/png","data":"AAAA"}}]},
		{"role":"assistant","content":[{"type":"thinking","thinking":"Hm.","signature":"x"},{"type":"text","text":"Looking."},
			{"type":"tool_use","id":"c1","name":"find","input":{"q":1}},{"type":"tool_use","id":"c2","name":"map","input":{}}]},
		{"role":"user","content":[{"type":"tool_result","tool_use_id":"c1","content":"{\"at\":\"B\"}"},
			{"type":"tool_result","tool_use_id":"c2","content":[{"type":"text","text":"none"}]},{"type":"text","text":"Thanks"}]}]}`,
	"gemini": `{"systemInstruction":{"parts":[{"text":"Be brief."}]},"contents":[
		{"parts":[{"text":"Where?"},{"inlineData":{"mimeType":"image/png","data":"AAAA"}}]},
		{"role":"model","parts":[{"text":"Hm.","thought":true},{"text":"Looking."},
			{"functionCall":{"id":"c1","name":"find","args":{"q":1}}},{"function_call":{"id":"c2","name":"map","args":{}},"text":null}]},
		{"role":"user","parts":[{"functionResponse":{"id":"c1","response":{"at":"B"}}},{"functionResponse":{"id":"c2","response":"none"}}]},
		{"role":"user","parts":[{"text":"Thanks"}]}]}`,
	"genai": `[{"role":"system","parts":[{"type":"text","content":"Be brief."}]},
		{"role":"user","parts":[{"type":"text","content":"Where?"},{"type":"blob","modality":"image","mime_type":"image/png","content":"AAAA"}]},
		{"role":"assistant","parts":[{"type":"reasoning","content":"Hm."},{"type":"text","content":"Looking."},
			{"type":"tool_call","id":"c1","name":"find","arguments":{"q":1}},{"type":"tool_call","id":"c2","name":"map","arguments":"{}"}]},
		{"role":"tool","parts":[{"type":"tool_call_response","id":"c1","response":{"at":"B"}}]},
		{"role":"user","parts":[{"type":"tool_call_response","id":"c2","result":"none"}]},{"role":"user","parts":[{"type":"text","content":"Thanks"}]}]`,
	"vercel": `[{"role":"system","content":"Be brief."},
		{"role":"user","content":[{"type":"text","text":"Where?"},{"type":"file","mediaType":"image/png","data":"AAAA"}]},
		{"role":"assistant","content":[{"type":"reasoning","text":"Hm."},{"type":"text","text":"Looking."},
			{"type":"tool-call","toolCallId":"c1","toolName":"find","input":{"q":1}},{"type":"tool-call","toolCallId":"c2","toolName":"map","input":{}}]},
		{"role":"tool","content":[{"type":"tool-result","toolCallId":"c1","output":{"type":"json","value":{"at":"B"}}},
			{"type":"tool-result","toolCallId":"c2","output":{"type":"text","value":"none"}}]},{"role":"user","content":"Thanks"}]`,
}

func TestEveryFormGivesTheSameMessages(t *testing.T) {
	for name, text := range storyForms {
		r, err := ParseRequest(decode(t, text))
		if diff := cmp.Diff(decode(t, story), any(chat(r.Messages))); err != nil || diff != "" {
			t.Errorf("%s: error %v, (-want +got):\n%s", name, err, diff)
		}
	}
}

func TestChatFormSurvivesParsing(t *testing.T) {
	want := decode(t, `[{"role":"developer","content":""},
		{"role":"user","name":"ada","content":[{"type":"input_audio","input_audio":{"data":"AAAA","format":"wav"}},
			{"type":"image_url","image_url":{"url":"https://example.com/a.png","detail":"low"}},{"type":"hologram","depth":3},
			{"type":"file","file":{"file_data":"data:application/pdf;base64,AAAA","filename":"a.pdf"}},{"type":"file","file":{"file_id":"f1"}}]},
		{"role":"assistant","content":null,"refusal":"No."},{"role":"tool","tool_call_id":"c","content":"boom","is_error":true},
		{"role":"assistant","content":"one"},{"role":"assistant","content":"two"}]`)
	messages, err := Parse(want, "")
	if diff := cmp.Diff(want, any(chat(messages))); err != nil || diff != "" {
		t.Errorf("error %v, (-want +got):\n%s", err, diff)
	}
}

func TestToolDataIsNotTakenForParts(t *testing.T) {
	const rows = `[{"id":1,"text":"a"},{"id":2,"text":"b"}]`
	messages, err := Parse(decode(t, `{"role":"tool","content":`+rows+`}`), "")
	if err != nil || messages[0].Text() != rows {
		t.Errorf("got %+v, %v; want the text %s", messages, err, rows)
	}
}

func TestResponseBodies(t *testing.T) {
	for text, usage := range map[string]Usage{
		`{"id":"r","model":"m","choices":[{"message":{"role":"assistant","content":"No."},"finish_reason":"length"}],"usage":{"prompt_tokens":9,
			"completion_tokens":5,"prompt_tokens_details":{"cached_tokens":4},"completion_tokens_details":{"reasoning_tokens":3}}}`: {9, 5, 4, 0, 3},
		`{"id":"r","model":"m","output":[{"type":"message","role":"assistant","content":[{"type":"output_text","text":"No."}]}],
			"incomplete_details":{"reason":"max_output_tokens"},"usage":{"input_tokens":9,"output_tokens":5,"input_tokens_details":{"cached_tokens":4}}}`: {9, 5, 4, 0, 0},
		`{"id":"r","model":"m","type":"message","role":"assistant","content":[{"type":"text","text":"No."}],"stop_reason":"max_tokens",
			"usage":{"input_tokens":3,"output_tokens":5,"cache_read_input_tokens":100,"cache_creation_input_tokens":20}}`: {123, 5, 100, 20, 0},
		`{"responseId":"r","modelVersion":"m","candidates":[{"content":{"role":"model","parts":[{"text":"No."}]},"finishReason":"MAX_TOKENS"}],
			"usageMetadata":{"promptTokenCount":9,"candidatesTokenCount":5,"thoughtsTokenCount":30,"cachedContentTokenCount":4}}`: {9, 35, 4, 0, 30},
		`{"id":"r","model":"m","choices":[{"message":{"content":"No."},"finish_reason":"length"}],
			"usage":{"prompt_tokens":"123","completion_tokens":5,"cache_read_input_tokens":100}}`: {123, 5, 100, 0, 0},
	} {
		want := Response{ID: "r", Model: "m", Usage: &usage, Messages: []Message{{Role: Assistant, Parts: []Part{{Kind: Text, Text: "No."}}, FinishReason: "length"}}}
		got, err := ParseResponse(decode(t, text))
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Errorf("%s: error %v, (-want +got):\n%s", text, err, diff)
		}
	}
}

func TestErrorBodies(t *testing.T) {
	for _, text := range []string{
		`{"type":"error","error":{"type":"overloaded_error","message":"Overloaded"}}`,
		`{"error":{"code":503,"message":"Overloaded"}}`,
		`{"error":"Overloaded"}`,
		`{"status":"failed","output":[],"error":{"message":"Overloaded"}}`,
	} {
		if got, err := ParseResponse(decode(t, text)); err != nil || got.Error != "Overloaded" || len(got.Messages) != 0 {
			t.Errorf("%s: got %+v, %v", text, got, err)
		}
	}
}

func TestErrorsNameThePlace(t *testing.T) {
	for text, want := range map[string]string{
		`[{"role":"robot"}]`:               `[0].role: "robot" is not a role; use system, developer, user, assistant or tool`,
		`["a",7]`:                          "[1]: must be a message object, or a string",
		`[{"role":"user","contnet":"hi"}]`: `[0]: has no content, and its member "contnet" is unknown: put the text in content`,
		`{"messages":[{"role":"user","content":[true]}]}`: ".messages[0].content[0]: must be a string, a part or a list of parts",
		`[{"role":"assistant","tool_calls":[{}]}]`:        "[0].tool_calls[0]: is a tool call without a name",
		`{"question":"?"}`: "is not a message: it has no role",
	} {
		if _, err := ParseRequest(decode(t, text)); err == nil || err.Error() != want {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
	if _, err := ParseUsage(map[string]any{"input_tokens": -1.0}); err == nil {
		t.Error("a negative count was accepted")
	}
}

// FuzzParse checks that no JSON makes the parser panic, and that what it reads renders as JSON.
func FuzzParse(f *testing.F) {
	for _, text := range storyForms {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var v any
		if json.Unmarshal([]byte(text), &v) != nil {
			return
		}
		request, _ := ParseRequest(v)
		response, _ := ParseResponse(v)
		if _, err := json.Marshal(chat(append(request.Messages, response.Messages...))); err != nil {
			t.Error(err)
		}
	})
}

func TestAResponseWithAnErrorIsAFailure(t *testing.T) {
	for members, want := range map[string]bool{
		`"response":{"error":"配送業者が応答しません"}`:                   true,
		`"response":{"error":""}`:                              true,
		`"response":{"error":{"code":503},"output":null}`:      true,
		`"response":{"status":"error","error_message":"down"}`: true,
		`"response":{"result":"Error: in a quoted log"}`:       false,
		`"response":{"result":{"error":"of a measurement"}}`:   false,
		`"response":{"result":"in Ghent","error":null}`:        false,
		`"response":{"result":"in Ghent","error":""}`:          false,
		`"response":{"error":false}`:                           false,
		`"response":{"error":"expected"},"is_error":false`:     false,
	} {
		for _, part := range []string{`{"functionResponse":{"name":"f",` + members + `}}`, `{"type":"tool_call_response",` + members + `}`} {
			got, err := Parse(decode(t, `{"role":"user","parts":[`+part+`]}`), User)
			if err != nil || len(got) != 1 || got[0].IsError != want {
				t.Errorf("%s: got %+v, %v, want a failure: %t", part, got, err, want)
			}
		}
	}
}
