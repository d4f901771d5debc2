package clitest

import (
	"fmt"
	"strings"
	"testing"
)

func startWithImport(t *testing.T, file string) func(command string) string {
	s := startDev(t, on(t.TempDir(), "--in-memory")...)
	if r := execute(t, file, "import", "-", "--address", s.api); r.code != exitOK {
		t.Fatal(r.out, r.err)
	}
	return func(command string) string { return s.must(t, strings.Fields(command)...) }
}

func TestAnImportedChatComesBackFromADataset(t *testing.T) {
	const chat = `{"messages":[{"content":"Be brief.","role":"system"},{"content":"Hello.","role":"assistant"},` +
		`{"content":"Rain?","role":"user"},{"content":"One moment.","role":"assistant"},{"content":"Well?","role":"user"},` +
		`{"content":null,"role":"assistant","tool_calls":[{"function":{"arguments":"{}","name":"sky"},"id":"t","type":"function"}]},` +
		`{"content":"sunny","role":"tool","tool_call_id":"t"},{"content":"No.","role":"assistant"}]}`
	run := startWithImport(t, chat)
	run("dataset collect d --expect-answers")
	for command, want := range map[string]string{
		"dataset export d --format chat": chat, "dataset items d -o json": `"inferred": true`, "cache -o json": `"cause": "first_call"`,
	} {
		if got := run(command); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s:\n%s", command, want, got)
		}
	}
}

func TestAnImportedAnswerSawOnlyItsBranch(t *testing.T) {
	var messages []string
	for _, id := range []string{"q", "q1", "q2", "q1q", "q2q", "q1q1", "q2q1"} {
		messages = append(messages, fmt.Sprintf(`{"messageId": %q, "parentMessageId": %q, "text": %[1]q, "isCreatedByUser": %[3]t}`,
			id, id[:len(id)-1], len(id)%2 == 1))
	}
	run := startWithImport(t, `{"conversationId": "c", "messages": [`+strings.Join(messages, ",")+`]}`)
	run("dataset collect d --expect-answers --skip-duplicates=false")
	texts := strings.NewReplacer(`{"content":"`, "", `","role":"user"}`, "", `","role":"assistant"}`, "").Replace(run("dataset export d --format chat"))
	for _, want := range []string{"[q,q1]", "[q,q2]", "[q,q1,q1q,q1q1]", "[q,q2,q2q,q2q1]"} {
		if !strings.Contains(texts, want) {
			t.Errorf("%s is missing in\n%s", want, texts)
		}
	}
}

func TestAnImportedLogHasCacheLosses(t *testing.T) {
	var messages []string
	// Each has the minute, the model, and the tokens that were read and written.
	for _, c := range [][4]int{{0, 1, 0, 5000}, {1, 1, 5000, 100}, {30, 1, 0, 5200}, {31, 1, 0, 5300}, {32, 2, 0, 5400}} {
		messages = append(messages, fmt.Sprintf(`{"role": "user", "content": "q"}, {"role": "assistant", "content": "a",
			"timestamp": "2025-01-01T10:%02d:00Z", "model": "m%d",
			"usage": {"input_tokens": 3, "cache_read_input_tokens": %d, "cache_creation_input_tokens": %d}}`, c[0], c[1], c[2], c[3]))
	}
	got := startWithImport(t, `{"messages": [`+strings.Join(messages, ",")+`]}`)("cache")
	for _, want := range []string{
		"first_call 1 5003 0 0", "hit 1 5103 5000 0", "expired 1 5203 0 5100", "unknown 1 5303 0 5200", "model_changed 1 5403 0 5300",
	} {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), want) {
			t.Errorf("%q is missing in\n%s", want, got)
		}
	}
}
