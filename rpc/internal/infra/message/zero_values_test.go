package message

import (
	"encoding/json"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// The structs are shortened from openai-go 3.111 and anthropic-sdk-go 1.84.
func TestGoStructsReadLikeTheProvidersBody(t *testing.T) {
	const (
		item    = `"role":"","server_label":"","content":null,"async":false,"max_output_length":0,"error":{"OfString":""}`
		block   = `"text":"","signature":"","thinking":"","citations":null`
		noError = `"error_code":"","type":"web_search_tool_result_error"`
	)
	for body, marshalled := range map[string]string{
		`{"role":"assistant","content":"Hi"}`: `{"role":"assistant","content":"Hi","refusal":"","tool_calls":null,
			"function_call":{"arguments":"","name":""},"audio":{"id":"","data":"","expires_at":0,"transcript":""}}`,
		`{"role":"assistant","tool_calls":[{"id":"c","custom":{"name":"sh","input":"ls"}}]}`: `{"role":"assistant",
			"tool_calls":[{"id":"c","function":{"arguments":"","name":""},"custom":{"name":"sh","input":"ls"}}]}`,
		`{"output":[{"type":"function_call","name":"f","arguments":"{}"}]}`: `{"error":{"code":"","misalignment":{"error_type":""}},
			"output":[{"type":"function_call","name":"f","input":"","arguments":{"OfString":"{}"},` + item + `}]}`,
		`{"type":"custom_tool_call","name":"sh","input":"ls"}`: `{"type":"custom_tool_call","name":"sh","input":"ls",
			"arguments":{"OfString":""},` + item + `}`,
		`{"type":"web_search_call","action":{"query":"q"}}`: `{"type":"web_search_call","action":{"query":"q","x":0},` + item + `}`,
		`{"type":"server_tool_use","input":{"n":0}}`: `{"type":"server_tool_use","input":{"n":0},"tool_use_id":"",
			"content":{"OfWebSearchResultBlockArray":null,` + noError + `},` + block + `}`,
		`{"type":"web_search_tool_result","tool_use_id":"s","content":[]}`: `{"type":"web_search_tool_result","tool_use_id":"s",
			"content":{"OfWebSearchResultBlockArray":[],` + noError + `},` + block + `}`,
	} {
		want, err := ParseResponse(decode(t, body))
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range []any{decode(t, marshalled), json.RawMessage(marshalled)} {
			got, err := ParseResponse(v)
			if diff := cmp.Diff(want, got); err != nil || diff != "" {
				t.Errorf("%s as %T: %v\n%s", body, v, err, diff)
			}
		}
	}
}
