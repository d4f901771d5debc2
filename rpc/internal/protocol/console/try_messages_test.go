package console

import (
	"encoding/json"
	"strings"
	"testing"
)

const lookupCall = `[{"id":"1","type":"function","function":{"name":"lookup","arguments":"{\"order\":7}"}}]`

func TestTryRendersAnAnswer(t *testing.T) {
	render := func(text string) *entry {
		var value map[string]any
		if err := json.Unmarshal([]byte(text), &value); err != nil {
			t.Fatal(err)
		}
		return answerEntry(value)
	}
	e := render(`{"role":"assistant","content":"**Wait** <b>","refusal":"","tool_calls":` + lookupCall + `}`)
	if !strings.Contains(string(e.Body), "<strong>Wait</strong> &lt;b&gt;") || e.Error != "" {
		t.Errorf("got the body %q and the error %q, want only Markdown", e.Body, e.Error)
	}
	if len(e.Tools) != 1 || e.Tools[0].Summary != `{"order":7}` {
		t.Errorf("got the tools %+v, want one with its arguments unescaped", e.Tools)
	}
	if e := render(`{"role":"assistant","content":"","refusal":"No.","tool_calls":null}`); e.Error != "The model refused: No." {
		t.Errorf("got %q, want the refusal", e.Error)
	}
	for _, empty := range []string{`null`, `{}`, `{"role":"assistant","content":""}`} {
		if e := render(empty); e != nil {
			t.Errorf("%s: got %+v, want no entry", empty, e)
		}
	}
}

func TestTryPreviewsToolCallsAndImages(t *testing.T) {
	messages := newEditedMessages(`[
		{"role":"user","content":[{"type":"image_url","image_url":{"url":"data:image/png;base64,AAAA"}}]},
		{"role":"assistant","content":null,"tool_calls":` + lookupCall + `},
		{"role":"tool","tool_call_id":"1","content":"FedEx"},
		{"role":"user","content":"Thanks."}]`)
	messages = append(messages, editedMessage{Role: jsonChoice, Content: "{"})
	addPreviews(messages)
	if got := messages[0].Preview.Media[0].URL; got != "data:image/png;base64,AAAA" {
		t.Errorf("got the image %q", got)
	}
	if got := messages[1].Preview.Tools[0].Name; got != "lookup" {
		t.Errorf("got the tool %q", got)
	}
	if got := messages[2].Preview; got.Kind != kindTool || got.Summary != "FedEx" {
		t.Errorf("got the result %+v", got)
	}
	for _, m := range messages[3:] {
		if m.Preview != nil {
			t.Errorf("%q has a preview, want only its field", m.Content)
		}
	}
}
