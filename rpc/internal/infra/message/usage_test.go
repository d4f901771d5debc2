package message

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestUsageAddsUp(t *testing.T) {
	for name, c := range map[string]struct {
		usage   string
		want    Usage
		problem string
	}{
		"OpenAI cache writes": {usage: `{"prompt_tokens":1000,"completion_tokens":100,"total_tokens":1100,
			"prompt_tokens_details":{"cached_tokens":100,"cache_write_tokens":800,"audio_tokens":7,"image_tokens":null}}`, want: Usage{1000, 100, 100, 800, 0}},
		"Responses cache writes": {usage: `{"input_tokens":1000,"output_tokens":100,"input_tokens_details":{"cached_tokens":100,
			"cache_write_tokens":800,"cache_write_tokens_details":{"ttl_30m_tokens":800}}}`, want: Usage{1000, 100, 100, 800, 0}},
		"reasoning beside, by the total": {usage: `{"prompt_tokens":1000,"completion_tokens":100,"total_tokens":1150,
			"completion_tokens_details":{"reasoning_tokens":50}}`, want: Usage{1000, 150, 0, 0, 50}},
		"reasoning beside, by its size": {usage: `{"prompt_tokens":9,"completion_tokens":1,"reasoning_tokens":50}`, want: Usage{9, 51, 0, 0, 50}},
		"thoughts inside, by the total": {usage: `{"promptTokenCount":9,"candidatesTokenCount":60,"thoughtsTokenCount":50,"totalTokenCount":69}`,
			want: Usage{9, 60, 0, 0, 50}},
		"audio beside, by the total": {usage: `{"prompt_tokens":9,"completion_tokens":1,"total_tokens":15,"prompt_tokens_details":{"audio_tokens":5}}`,
			want: Usage{14, 1, 0, 0, 0}},
		"Anthropic": {usage: `{"input_tokens":50,"output_tokens":5,"cache_read_input_tokens":10,"cache_creation_input_tokens":20,
			"cache_creation":{"ephemeral_5m_input_tokens":20,"ephemeral_1h_input_tokens":0},"output_tokens_details":{"thinking_tokens":2},
			"server_tool_use":{"web_search_requests":1},"service_tier":"standard"}`, want: Usage{80, 5, 10, 20, 2}},
		"a total without Anthropic's cache": {usage: `{"input_tokens":50,"output_tokens":5,"cache_read_input_tokens":10,"total_tokens":55}`,
			want: Usage{60, 5, 10, 0, 0}},
		"Bedrock": {usage: `{"inputTokens":5,"outputTokens":1,"cacheReadInputTokens":3,"cacheWriteInputTokens":2,"totalTokens":11}`, want: Usage{10, 1, 3, 2, 0}},
		"LangChain's tiers": {usage: `{"input_tokens":100,"output_tokens":9,"total_tokens":109,"input_token_details":{"flex":60,"flex_cache_read":40},
			"output_token_details":{"flex":5,"flex_reasoning":4}}`, want: Usage{100, 9, 40, 0, 4}},
		"LangChain's cache lifetimes": {usage: `{"input_tokens":100,"output_tokens":9,"input_token_details":{"cache_creation":0,
			"ephemeral_5m_input_tokens":30,"ephemeral_1h_input_tokens":20}}`, want: Usage{100, 9, 0, 50, 0}},
		"Langfuse's flex tier": {usage: `{"input":0,"output":0,"total":109,"input_flex":60,"input_flex_cache_read":40,"output_flex":5,
			"output_flex_reasoning":4}`, want: Usage{100, 9, 40, 0, 4}},
		"Langfuse's priority tier": {usage: `{"input":100,"output":9,"input_priority":60,"input_priority_cache_read":40,"output_priority":5,
			"output_priority_reasoning":4}`, want: Usage{100, 9, 40, 0, 4}},
		"Langfuse's other details": {usage: `{"input":1,"output":1,"input_audio":5,"input_modality_TEXT":3,"output_audio_tokens":2,"total":12}`,
			want: Usage{9, 3, 0, 0, 0}},
		"Vercel AI SDK 6": {usage: `{"inputTokens":{"total":9,"noCache":4,"cacheRead":3,"cacheWrite":2},"outputTokens":{"total":5,"text":1,"reasoning":4}}`,
			want: Usage{9, 5, 3, 2, 4}},
		"Cohere":                            {usage: `{"billed_units":{"input_tokens":3,"output_tokens":1},"tokens":{"input_tokens":9,"output_tokens":2}}`, want: Usage{9, 2, 0, 0, 0}},
		"the output follows from the total": {usage: `{"prompt_tokens":3,"total_tokens":10}`, want: Usage{3, 7, 0, 0, 0}},
		"thinking only in the total":        {usage: `{"prompt_tokens":3,"completion_tokens":1,"total_tokens":900}`, want: Usage{3, 897, 0, 0, 896}},
		"a total that is too large": {`{"input_tokens":3,"output_tokens":1,"total_tokens":900}`, Usage{3, 1, 0, 0, 0},
			"3 input and 1 output tokens do not add up to the stated total of 900"},
		"an unknown count": {`{"prompt_tokens":3,"completion_tokens":1,"citation_tokens":4,"queue_time":2,"cost":1}`, Usage{3, 1, 0, 0, 0},
			`the token counts ["citation_tokens"] are unknown`},
	} {
		got, err := ReadUsage(decode(t, c.usage).(map[string]any), false)
		if diff := cmp.Diff(&c.want, got.Usage); err != nil || diff != "" || got.Problem() != c.problem {
			t.Errorf("%s: error %v, problem %q, (-want +got):\n%s", name, err, got.Problem(), diff)
		}
	}
}

func TestHostedRuns(t *testing.T) {
	for parts, want := range map[string]string{
		`[{"type":"web_search_call","id":"w","status":"completed","action":{"query":"q"}},
			{"type":"file_search_call","id":"f","status":"completed","queries":["q"],"results":[{"text":"T"}]},
			{"type":"mcp_call","id":"m","name":"roll","arguments":"{}","error":"down"},
			{"type":"computer_call","id":"i","call_id":"c","status":"completed","action":{}}]`: `w web_search{"query":"q"}= f file_search["q"]=[{"text":"T"}] m roll{}=down! c computer{}`,
		`[{"type":"server_tool_use","id":"s","name":"web_search","input":{}},
			{"type":"web_search_tool_result","tool_use_id":"s","content":{"type":"web_search_tool_result_error"}}]`: `s web_search{}={"type":"web_search_tool_result_error"}!`,
		`[{"executableCode":{"code":"1"}},{"codeExecutionResult":{"outcome":"OUTCOME_OK","output":"T"}}]`: `code_execution{"code":"1"}=T`,
		`[{"type":"server_tool_call","id":"g","name":"run","server_tool_call":{}},
			{"type":"server_tool_call_response","id":"g","server_tool_call_response":"T"},{"type":"hologram"}]`: `g run{}=T`,
	} {
		messages, err := Parse(decode(t, `{"role":"assistant","content":`+parts+`}`), "")
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, run := range messages[0].HostedRuns() {
			got += fmt.Sprintf(" %s %s%s", run.ID, run.Name, run.Arguments)
			if run.Result != nil {
				got += "=" + *run.Result
			}
			if run.Failed {
				got += "!"
			}
		}
		if strings.TrimSpace(got) != want {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}

func TestChoicesStayApart(t *testing.T) {
	choice := `{"message":{"role":"assistant","tool_calls":[{"name":"f"}]}}`
	if r, err := ParseResponse(decode(t, `{"choices":[`+choice+","+choice+`]}`)); err != nil || len(r.Messages) != 2 {
		t.Errorf("got %+v, %v", r, err)
	}
}

func TestAStreamHasItsUsageWhereverTheProviderPutsIt(t *testing.T) {
	const usage = `"usage":{"prompt_tokens":9,"completion_tokens":2,"total_tokens":11,"queue_time":0.02}`
	for name, last := range map[string]string{
		"OpenAI": `{"choices":[],` + usage + `}`,
		"Kimi":   `{"choices":[{"delta":{},"finish_reason":"stop",` + usage + `}],"usage":null}`,
		"Groq":   `{"choices":[{"delta":{},"finish_reason":"stop"}],"x_groq":{"id":"req",` + usage + `}}`,
		"twice":  `{"choices":[{"delta":{},"usage":{"prompt_tokens":9,"completion_tokens":1}}],` + usage + `}`,
	} {
		r, _ := Assemble([]any{decode(t, `{"choices":[{"delta":{"content":"你好"}}],"x_groq":{"id":"req"}}`), decode(t, last)})
		if r.Usage == nil || *r.Usage != (Usage{Prompt: 9, Completion: 2}) {
			t.Errorf("%s: got %v, want 9 input and 2 output tokens", name, r.Usage)
		}
	}
}

func TestSearchInputIsFreeUnlessAnotherToolMayHaveSuppliedIt(t *testing.T) {
	for tools, want := range map[string]int64{
		`[]`: 70,
		`[{"google_search":{},"url_context":null},{"functionDeclarations":[{"name":"url_context"}]}]`: 70,
		`[{"googleSearch":{}},{"urlContext":{}}]`:                                                     0,
		`[{"type":"google_search"},{"type":"code_execution"}]`:                                        0,
	} {
		if got := SearchInput(70, new(int64(1)), decode(t, tools).([]any)); got != want {
			t.Errorf("%s: got %d, want %d", tools, got, want)
		}
	}
}
