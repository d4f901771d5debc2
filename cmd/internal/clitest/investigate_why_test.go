package clitest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestWhy(t *testing.T) {
	const calls = `
{"session_key": "k", "call_id": "c1", "input": "Rain?", "template": {"name": "ask", "text": "{{q}}?", "variables": {"q": "Rain"}},
 "output": {"role": "assistant", "tool_calls": [{"id": "t", "type": "function", "function": {"name": "weather", "arguments": "{}"}}]}}
{"session_key": "k", "call_id": "c2", "model": "gpt-4o", "agent": "helper", "output": "No.",
 "input": [{"role": "system", "content": "Be brief."}, "Rain?",
  {"role": "assistant", "tool_calls": [{"id": "t", "type": "function", "function": {"name": "weather", "arguments": "{}"}}]},
  {"role": "tool", "tool_call_id": "t", "content": "sunny"}]}
{"call_id": "c3", "output": "direction TB", "input": "\"]; a -> b\n\\N &lt; <b>#9829; %%{init}%% \u001b\\"}`
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	if r := execute(t, calls, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("record: %+v", r)
	}
	why := func(args ...string) string {
		r := execute(t, "", append([]string{"why", "--address", s.api}, args...)...)
		return r.out + r.err
	}
	want := `response (gpt-4o)  No.
├─ saw system  Be brief.
├─ answers prompt  Rain?
│  └─ rendered from template ask (1.0.0)  {{q}}?
│        template_version=1.0.0 variable_bindings={"q":"Rain"}
├─ saw response
├─ saw tool weather  {} → sunny
└─ handled by agent helper
`
	if diff := cmp.Diff(want, why("c2")); diff != "" {
		t.Errorf("tree (-want +got):\n%s", diff)
	}
	for _, c := range []struct{ args, want string }{
		{"c1 --downstream", "response\n├─ seen by response (gpt-4o)  No.\n└─ called tool weather  {} → sunny\n"},
		{"c2 --downstream", "└─ nothing downstream"},
		{"ask --downstream --edge-type instantiates,responds-to,invokes --type tool", "tool weather"},
		{"helper --direction both --filter status=failed", "agent helper\n└─ no match in either direction"},
		{"helper --filter status=faild", `"faild" is unknown`},
		{"helper --type memory --filter content=boots", "no node can match"},
		{"c2 --test --type tool", "takes no --edge-type"},
		{"c2 --direction both --edge-type handled-by", "No.\n└─ handled by agent helper\n"},
		{"c2 --downstream --direction both", "contradicts"},
		{"c2 --edge-type likes", "likes"},
		{"c2 --limit 2", "] [more]\ntruncated at"},
		{"c2 -o json", `"relation": "handled_by"`},
		{"c2 -o svg", "use table, json, yaml, dot or mermaid"},
		{"c2 --depth 101", "must be 1 to 100"},
		{"c3", `%%{init}%% \x1b\`},
		{"c3 -o dot", `  n1 [label="prompt\n\"]; a -> b \\N &amp;lt; <b>#9829; %%{init}%% \\x1b\\"];` + "\n"},
		{"c3 -o dot", `  n1 -> n0 [label="answered by"];`},
		{"c3 -o mermaid", `  n1["prompt<br>#34;#93;#59; a #45;#62; b #92;N #38;lt#59; #60;b#62;#35;9829#59; #37;#37;#123;init#125;#37;#37; #92;x1b#92;"]`},
		{"c3 -o mermaid", `  n1 -->|"answered by"| n0`},
		{"c3 -o mermaid", `direction#32;TB`},
	} {
		if got := why(strings.Fields(c.args)...); !strings.Contains(got, c.want) {
			t.Errorf("why %s prints\n%s\nwant %s", c.args, got, c.want)
		}
	}
}

func TestWhyLeadsWithSourcesAndFoldsALongHistory(t *testing.T) {
	var history strings.Builder
	for i := range 120 {
		fmt.Fprintf(&history, `"q%d", {"role": "assistant", "content": "a%[1]d"}, `, i)
	}
	calls := `{"session_key": "k", "input": "q0", "output": "a0", "documents": [{"source": "old.md", "text": "wrong"}]}
{"session_key": "k", "call_id": "c", "output": "No.", "input": [` + history.String() + `"Rain?",
 {"role": "assistant", "content": [{"type": "tool_use", "id": "t", "name": "weather", "input": {}}]},
 {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "t", "content": "timeout", "is_error": true}]}]}`
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	if r := execute(t, calls, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("record: %+v", r)
	}
	want := `response  No.
├─ saw tool weather (failed)  {} → timeout
├─ saw response  a0
│  └─ retrieved document old.md  wrong
├─ answers prompt  Rain?
├─ saw response
└─ saw 239 more messages (--history shows them)
`
	if diff := cmp.Diff(want, execute(t, "", "why", "c", "--address", s.api).out); diff != "" {
		t.Errorf("tree (-want +got):\n%s", diff)
	}
	if got := execute(t, "", "why", "c", "--history", "--address", s.api).out; strings.Count(got, "saw prompt") != 120 {
		t.Errorf("--history prints\n%s", got)
	}
}
