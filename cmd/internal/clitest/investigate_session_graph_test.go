package clitest

import (
	"fmt"
	"strings"
	"testing"
)

func TestSessionShowPrintsDiagrams(t *testing.T) {
	var history strings.Builder
	for i := range 260 {
		fmt.Fprintf(&history, `"q%d", {"role": "assistant", "content": "a%[1]d"}, `, i)
	}
	calls := `{"session_key": "k", "input": "\"]; <b>\nx", "error": "down", "documents": [{"source": "bad.md", "text": "wrong"}]}
{"session_key": "long", "agent": "helper", "output": "No.", "input": [` + history.String() + `"Rain?"]}`
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	if r := execute(t, calls, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("record: %+v", r)
	}
	if r := execute(t, "", "quarantine", "add", "--source", "bad.md", "--reason", "wrong", "--address", s.api); r.code != exitOK {
		t.Fatalf("quarantine: %+v", r)
	}
	want := `digraph session {
  rankdir=RL;
  node [shape=box];
  n0 [label="prompt\n\"]; <b> x"];
  n1 [label="response (failed)\ndown\n(quarantined)"];
  n1 [color=red];
  n2 [label="document bad.md\nwrong\n(quarantined)"];
  n2 [color=red];
  n1 -> n0 [label="RESPONDS_TO"];
  n1 -> n2 [label="retrieved", style=dotted];
}
`
	if got := execute(t, "", "session", "show", "k", "-o", "dot", "--address", s.api); got.out != want {
		t.Errorf("got %+v, want\n%s", got, want)
	}
	long := execute(t, "", "session", "show", "long", "-o", "mermaid", "--address", s.api)
	for text, want := range map[string]int{`["prompt<br>`: 261, `-->|"RESPONDS_TO"|`: 261, `-->|"FOLLOWS"|`: 260, "helper": 1, "more edges": 0} {
		if got := strings.Count(long.out, text); got != want {
			t.Errorf("the diagram of three pages has %s %d times, want %d", text, got, want)
		}
	}
	if !strings.Contains(long.err, "at most 500 edges") {
		t.Errorf("got the warnings %q", long.err)
	}
}
