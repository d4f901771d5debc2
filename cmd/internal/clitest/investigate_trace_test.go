package clitest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

func TestTraceAndDocuments(t *testing.T) {
	const id, lone = "4bf92f3577b34da6a3ce929d0e0e4736", "5bf92f3577b34da6a3ce929d0e0e4736"
	span := func(n, parent int, name, more string, attributes ...string) string {
		var pairs []string
		for i := 0; i < len(attributes); i += 2 {
			pairs = append(pairs, fmt.Sprintf(`{"key": %q, "value": {"stringValue": %q}}`, attributes[i], attributes[i+1]))
		}
		return fmt.Sprintf(`{"traceId": %q, "spanId": "%016d", "parentSpanId": "%016d", "name": "%s", %s
			"startTimeUnixNano": "170000000%d000000000", "endTimeUnixNano": "170000000%[6]d500000000", "attributes": [%s]}`,
			id, n, parent, name, more, n, strings.Join(pairs, ","))
	}
	const kind = "openinference.span.kind"
	body := `{"resourceSpans": [{"scopeSpans": [{"spans": [` + strings.Join([]string{
		span(1, 0, `answer\u001b[2J`, `"status": {"code": 2, "message": "timed out"},`, kind, "CHAIN", "input.value", "a question", "note", "kept"),
		span(2, 1, "find", "", kind, "RETRIEVER", "retrieval.documents.0.document.content", "five days"),
		span(3, 1, "chat", "", "gen_ai.operation.name", "chat", "long", strings.Repeat("word ", 200_000),
			"gen_ai.input.messages", `[{"role": "user", "content": "In five days?"}]`, "gen_ai.output.messages", `[{"role": "assistant", "content": "Yes."}]`),
		strings.Replace(span(4, 0, "find", "", kind, "RETRIEVER", "retrieval.documents.0.document.id", "kb7",
			"retrieval.documents.1.document.metadata", `{"source": "docs/handbook.pdf"}`), id, lone, 1),
	}, ",") + `]}]}]}`
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	reply, err := http.Post("http://"+s.api+"/v1/traces", "application/json", strings.NewReader(body))
	if err != nil || reply.Body.Close() != nil || reply.StatusCode != http.StatusOK {
		t.Fatalf("export: %v, %v", reply, err)
	}
	const call = `{"call_id": "c", "model": "gpt-4o", "usage": {"prompt_tokens": 9, "completion_tokens": 1},
		"input": "q", "output": "zebra", "documents": [{"source": "a.pdf", "text": "zebra", "score": 0.5}]}`
	for _, c := range []struct{ args, want string }{
		{"trace " + id, "\nchain answer\\x1b[2J  +0s  500ms  [0000000000000001]\n│  error: timed out\n" +
			"├─ retriever find  +1s  500ms  [0000000000000002]\n└─ llm chat  +2s  500ms  [0000000000000003]\n      warning: cut_by_server"},
		{"trace " + id + " --span 0000000000000001", "input       a question\n"},
		{"trace " + id + " --span 0000000000000001", "note=kept"},
		{"trace " + id + " -o json", `"input": "a question"`},
		{"trace " + id, " bytes of long\n"},
		{"trace none", "kept only once it has an AI span"},
		{"trace " + id + " --span 9", "Span not found"},
		{"why " + strings.ToUpper(lone), "has no model call"},
		{"context " + lone, "see its spans with: memory-graph trace ID"},
		{"search kb7 --type document", "2023-11-14"},
		{"search handbook --type document", "document (docs/handbook.pdf)"},
		{"context " + id, "[document 1] (in context)\n    five days\n"},
		{"context " + id, "cut_by_server: "},
		{"why " + id, "retrieved document  five days"},
		{"search " + id, "Yes."},
		{"record --environment staging --release 7 --tag a,b", "response"},
		{"context c", "[document 1] (not in context, score 0.5) a.pdf\n"},
		{"search zebra --type document --environment staging --release 7 --tag a,b", "document (a.pdf)"},
		{"search zebra --tag a", "no matches"},
		{"price remove gpt-4o", "only your own prices can be removed"},
		{"price set m 1 1", "apply to every model"},
		{"price defaults off", "do not apply"},
		{"usage", "memory-graph price defaults on"},
		{"price defaults on", "apply to every model"},
		{"price currency EUR", "first run: memory-graph price defaults off"},
	} {
		r := execute(t, call, append(strings.Fields(c.args), "--address", s.api)...)
		if !strings.Contains(r.out+r.err, c.want) {
			t.Errorf("%s prints\n%.2000s\nwant %s", c.args, r.out+r.err, c.want)
		}
	}
}
