package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

const repeatedCall = `{"type":"tool_use","id":"call_0123456789abcdef","name":"tide","input":{}}`

func repeatedCallResult(text string) string {
	return `{"role":"user","content":[{"type":"tool_result","tool_use_id":"call_0123456789abcdef","content":"` + text + `"}]}`
}

func TestALogThatRepeatsAToolCallStoresItOnce(t *testing.T) {
	const asked, calls = `{"role":"user","content":"Q"}`, `{"role":"assistant","content":[` + repeatedCall + `]}`
	for want, messages := range map[string][]string{
		"Q Q> tide:success=R Q>":                {asked, calls, calls, repeatedCallResult("R")},
		"Q Q> tide:success=R Q> tide:success=S": {asked, calls, repeatedCallResult("R"), calls, repeatedCallResult("S")},
	} {
		text := ""
		for i, m := range messages {
			text += fmt.Sprintf(`{"type":%q,"sessionId":"s","uuid":"u%d","message":%s}`+"\n",
				jsonvalue.FieldsIn(m).Value("role"), i, m)
		}
		got, reports := synopsis(t, "a.jsonl", text)
		if reports += warningsOf(t, "a.jsonl", text); got != want || reports != "" {
			t.Errorf("got %q, want %q\n%s", got, want, reports)
		}
	}
}

func TestAChatThatRepeatsAToolCallGetsAWarning(t *testing.T) {
	const calls = `{"role":"assistant","content":[` + repeatedCall + `]},`
	got := warningsOf(t, "a.json", `[{"role":"user","content":"Q"},`+calls+calls+repeatedCallResult("R")+`]`)
	if !strings.Contains(got, `tool call "call_0123456789abcdef" is stored twice`) {
		t.Errorf("got %q", got)
	}
}

func TestSpansThatReportOneCallGetAWarning(t *testing.T) {
	generation := func(id string, start, end int, members string) string {
		return fmt.Sprintf(`{"id":%q,"type":"GENERATION","startTime":"2025-03-01T10:00:0%dZ","endTime":"2025-03-01T10:00:0%dZ",`+
			`"input":"Q",%s}`, id, start, end, members)
	}
	inner := generation("inner", 2, 3, `"model":"m","output":"A","usage":{"input":7,"output":2}`)
	calls := func(id string) string {
		return `"model":"m","output":{"role":"assistant","tool_calls":[{"id":"` + id + `","name":"tide","args":{}}]}`
	}
	const doubled = "1 of 2 model calls may be stored twice: span outer repeats span inner"
	for _, c := range []struct{ name, other, inner, want string }{
		{"a second instrumentor", generation("outer", 1, 4, `"model":"m","output":"A"`), inner, doubled},
		{"a summary", generation("outer", 1, 4, `"output":"In short, A"`), inner, doubled},
		{"a tool call without its id", generation("outer", 1, 4, calls("")), generation("inner", 1, 4, calls("c")), "may be stored twice"},
		{"a parallel tool call", generation("outer", 1, 4, calls("b")), generation("inner", 2, 3, calls("c")), ""},
		{"a parallel call", generation("outer", 1, 4, `"model":"m","output":"B"`), inner, ""},
		{"a later call", generation("outer", 4, 5, `"model":"m","output":"A"`), inner, ""},
	} {
		got, text := "", `{"id":"t","timestamp":"2025-03-01T10:00:00Z","observations":[`+c.other+","+c.inner+"]}"
		options := Options{DryRun: true, Warning: func(p Problem) { got += p.Reason }}
		_, err := Import(t.Context(), nil, []Source{textSource("a.json", text)}, options)
		if err != nil || !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}
