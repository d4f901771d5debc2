package importer

import (
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
)

func TestLogsOfAgentsAndApplications(t *testing.T) {
	const asked = `{"role":"user","content":"Q"}`
	item := func(payload string) string { return `{"type":"response_item","payload":` + payload + "}\n" }
	count := func(n int) string {
		return fmt.Sprintf(`{"type":"event_msg","payload":{"type":"token_count","info":{"last_token_usage":{"input_tokens":%d}}}}`+"\n", n)
	}
	call := item(`{"type":"function_call","call_id":"c","name":"f","arguments":"{}"}`)
	result, answer := item(`{"type":"function_call_output","call_id":"c","output":"R"}`), item(`{"role":"assistant","content":"A"}`)
	const counted, withCall = "Q Q>[50+0] f:success=R Q>A[70+0]", "Q Q>A f:success=R"
	for _, c := range []struct{ name, text, want string }{
		{"counts before items", item(asked) + count(50) + call + result + count(70) + answer, counted},
		{"counts after items", item(asked) + call + count(50) + result + answer + count(70), counted},
		{"counts of a compaction", item(asked) + call + result + count(50) + count(9) + answer + count(70), counted},
		{"envelopes", `{"responses":[{"response":{"sender":"human","message":"Q"}},{"response":{"sender":"bot","message":"A"}}]}`, "Q Q>A"},
		{"envelopes.jsonl", `{"n":1,"entry":` + asked + "}\n" + `{"n":2,"entry":{"role":"assistant","content":"A"}}`, "Q Q>A"},
		{"role outside", `[{"role":"user","message":{"content":[{"type":"text","value":"Q"}]}}]`, "Q"},
		{"system speaks.csv", "speaker,text\nUSER,Q\nSYSTEM,A\n", "Q Q>A"},
		{"system instructs", `[` + asked + `,{"role":"system","content":"S"}]`, "S Q"},
		{"header words.csv", "role,Content,Prompt Tokens,Completion Tokens\nuser,Q,,\nassistant,A,\"1,200\",2.345\n", "Q Q>A[1200+2345]"},
		{"pairs.csv", "prompt;answer;Input-Tokens;OUTPUT TOKENS\nQ;A;1 200;7,0\n", "Q Q>A[1200+7]"},
		{"Cline", `[` + asked + `,{"role":"assistant","content":"<f>x</f>"},{"role":"user","content":[
			{"type":"text","text":"[f for 'x'] Result:"},{"type":"text","text":"The user denied this operation."},
			{"type":"text","text":"<feedback>no</feedback>"}]}]`,
			"Q Q><f>x</f> f:failed=[f for 'x'] Result:\nThe user denied this operation. <feedback>no</feedback>"},
		{"a result that no call precedes", `[` + asked + `,{"role":"assistant","content":"A"},{"role":"user","content":"[x] Result: 1"}]`,
			"Q Q>A [x] Result: 1"},
		{"OpenCode", `{"messages":[{"info":{"role":"user"},"parts":[{"type":"text","text":"Q"}]},
			{"info":{"role":"assistant","tokens":{"input":2,"output":3,"cache":{"read":40}}},
			"parts":[{"type":"tool","tool":"f","callID":"c","state":{"status":"error","input":{},"error":"E"}}]}]}`, "Q Q>[42+3] f:failed=E"},
		{"ATIF", `{"steps":[{"step_id":1,"source":"user","message":"Q"},{"step_id":2,"source":"agent","message":"A",
			"tool_calls":[{"tool_call_id":"c","function_name":"f"}],"observation":{"results":[{"content":"R"}]}}]}`, withCall},
		{"output items", `[` + asked + `,{"role":"assistant","content":"A","output":[{"type":"function_call","call_id":"c","name":"f"},
			{"type":"function_call_output","call_id":"c","output":"R"}]}]`, withCall},
		{"ToolEval", `{"query":"Q","answer":{"final_answer":"A","answer_details":[
			{"role":"tool","message":{"name":"f","response":"R"},"next":[]}]}}`, "Q Q> f:success=R Q>A"},
		{"Copilot CLI", `{"type":"user.message","data":{"content":"Q"}}
			{"type":"assistant.message","data":{"content":"A","outputTokens":4,"toolRequests":[{"toolCallId":"c","name":"f"}]}}
			{"type":"tool.execution_complete","data":{"toolCallId":"c","success":false,"error":{"message":"E"}}}`, "Q Q>A[0+4] f:failed=E"},
		{"VS Code", `{"requests":[{"message":{"text":"Q"},"response":[{"value":"In "},
			{"kind":"inlineReference","inlineReference":{"path":"/x/a.go"}}]}]}`, "Q Q>In a.go"},
		{"VS Code's agent", `{"requests":[{"message":{"text":"Q"},"response":[],"result":{"metadata":{
			"toolCallRounds":[{"response":"A","toolCalls":[{"id":"c","name":"f"}]}],
			"toolCallResults":{"c":{"content":[{"value":{"node":{"children":[{"text":"R"}]}}}]}}}}}]}`, withCall},
	} {
		got, reports := synopsis(t, c.name, c.text)
		if warnings := warningsOf(t, c.name, c.text); got != c.want || strings.Contains(reports, "!") || warnings != "" {
			t.Errorf("%s: got %q, want %q\n%s%s", c.name, got, c.want, reports, warnings)
		}
	}
}

func TestAFailureIsStatedOnlyAtTheBeginningOfAnOutput(t *testing.T) {
	for output, want := range map[string]bool{
		"Chunk ID: 1\nWall time: 1 seconds\nProcess exited with code 2\nOutput:": true,
		"Exit code: 0\nOutput:\nExit code: 1":                                    false,
		"patch rejected: no hunks":                                               true,
		"log.txt: patch rejected":                                                false,
		`{"metadata":{"exit_code":-1}}`:                                          true,
		`{"exit_code":0}`:                                                        false,
	} {
		if got := conversation.StatesFailure(output); got != want {
			t.Errorf("%q: got %v, want %v", output, got, want)
		}
	}
}

func TestParquetInADirectoryIsRefusedWithTheCommandThatConvertsIt(t *testing.T) {
	file := textSource("logs/a.parquet", "PAR1\x15\x04\x15PAR1")
	file.listed = true
	_, err := Import(t.Context(), nil, []Source{file}, Options{DryRun: true})
	if err == nil || !strings.Contains(err.Error(), "Parquet file; convert it first: duckdb") {
		t.Errorf("got %v", err)
	}
}
