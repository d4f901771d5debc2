package importer

import (
	"slices"
	"strings"
	"testing"
)

// claudeTurn has the types and members of a session of Claude Code 2.1, with shorter values.
const claudeTurn = `{"type":"api-request-route","provider":"customEndpoint","credential":"key","sessionId":"s"}
{"type":"call-started","sessionId":"s","toolUseId":"t","name":"track","input":{"parcel":"the one from last week"}}
{"type":"user","uuid":"u","parentUuid":null,"sessionId":"s","message":{"role":"user","content":"Q"}}
{"type":"attachment","uuid":"v","parentUuid":"u","sessionId":"s","rendered":[{"content":"The working directory is not a repository of Git."}]}
{"type":"atis-latch","atis":"","sessionId":"s"}
{"type":"api-request-shape","sessionId":"s","shape":{"system":[{"type":"text","text":"You are an agent that answers about parcels."}]}}
{"type":"api-request-blob","sessionId":"s","message":{"role":"user","content":[{"type":"text","text":"A reminder comes before the question. Q"}]}}
{"type":"api-request","sessionId":"s","params":{"model":"m","max_tokens":32000}}
{"type":"tools-used","tools":["track"],"sessionId":"s"}
{"type":"assistant","uuid":"w","parentUuid":"v","sessionId":"s","message":{"role":"assistant","content":"A","usage":{"input_tokens":5,"output_tokens":1}}}
{"type":"cost-state","sessionId":"s","modelUsage":{"m":{"inputTokens":500,"outputTokens":50}}}
`

func TestClaudeCodesOwnLinesAreNoProblem(t *testing.T) {
	parallelCalls := strings.Repeat(`{"type":"call-started","sessionId":"s"}`+"\n", 20)
	for _, text := range []string{claudeTurn, parallelCalls + claudeTurn, claudeTurn + `{"type":"next-release","sessionId":"s","state":{"on":true}}`} {
		got, reports := synopsis(t, "s.jsonl", text)
		if warnings := warningsOf(t, "s.jsonl", text); got != "Q Q>A[5+1]" || strings.Contains(reports, "!") || warnings != "" {
			t.Errorf("got %q\n%s%s", got, reports, warnings)
		}
	}
}

func TestAnUnknownLineOfClaudeCodeWithContentIsAProblem(t *testing.T) {
	const empty = `{"type":"new","sessionId":"s"}` + "\n"
	for _, member := range []string{`"uuid":"x"`, `"message":{"role":"user","content":"Yes"}`, `"prompt":"Yes"`, `"a":[{"b":"Two words"}]`, `"a":"渡轮"`} {
		_, reports := synopsis(t, "s.jsonl", claudeTurn+empty+`{"type":"new",`+member+"}\n"+empty)
		if !strings.Contains(reports, `!3 lines of type "new" may be a part of the conversation`) {
			t.Errorf("%s: %s", member, reports)
		}
	}
}

func TestTheDescriptionOfASubagentIsNotRead(t *testing.T) {
	wanted, _ := selectFiles([]string{"s/subagents/agent-a.jsonl", "s/subagents/agent-a.meta.json", "s/run.meta.json"})
	if want := []string{"s/subagents/agent-a.jsonl", "s/run.meta.json"}; !slices.Equal(wanted, want) {
		t.Errorf("got %q, want %q", wanted, want)
	}
}
