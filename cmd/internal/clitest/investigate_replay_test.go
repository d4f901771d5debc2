package clitest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

const (
	wrongPage = "kb/it's $(old).md"
	// The schema's properties are not in sorted order.
	carrierSchema = `"properties":{"why":{"type":"string"},"carrier":{"type":"string"}}`
	replayedCalls = `
{"session_key": "a", "call_id": "bad", "model": "gpt-4o", "output": "By FedEx.", "template": {"name": "support", "version": "1", "variables": {"company": "Acme"}},
 "usage": {"prompt_tokens": 50, "completion_tokens": 5},
 "parameters": {"seed": 7, "response_format": {"type": "json_schema", "json_schema": {"name": "a", "schema": {` + carrierSchema + `}}}},
 "input": [{"role": "system", "content": "You work for Acme.\nOrders go by FedEx.\nWe ship with UPS."}, "Which carrier?"],
 "documents": [{"source": "` + wrongPage + `", "text": "Orders go by FedEx."}, {"source": "new.md", "text": "We ship with UPS."},
  {"source": "unused.md", "text": "Returns are free."}]}
{"session_key": "b", "call_id": "other", "output": "FedEx again.", "input": "Orders go by FedEx. Who delivers?",
 "documents": [{"source": "` + wrongPage + `", "text": "Orders go by FedEx."}]}
{"session_key": "c", "call_id": "tool", "model": "claude", "output": "FedEx.", "input": ["Who delivers?",
 {"role": "assistant", "content": [{"type": "tool_use", "id": "t", "name": "lookup", "input": {}}]},
 {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "t", "content": "FedEx"}]}]}
{"session_key": "d", "call_id": "echo", "model": "m", "output": "FedEx.", "documents": [{"source": "new.md", "text": "We ship with UPS."}],
 "input": ["Who?", {"role": "assistant", "content": "FedEx."}, "We ship with UPS. Are you sure?"]}`
)

// answerCarrier repeats FedEx if the request has it. As the model "judge", it looks for FedEx in the judged answer.
func answerCarrier(r spendtest.Request) spendtest.Reply {
	switch {
	case r.Model == "judge":
		return spendtest.Reply{Text: fmt.Sprintf(`{"reason": "r", "score": %d}`, strings.Count(r.Body, "FedEx it is"))}
	case strings.Contains(r.Body, "FedEx"):
		return spendtest.Reply{Text: "FedEx it is."}
	}
	return spendtest.Reply{Text: "UPS it is."}
}

type replayScript = func(spendtest.Request) spendtest.Reply

func replyWhen(condition func(spendtest.Request) bool, reply spendtest.Reply) replayScript {
	return func(r spendtest.Request) spendtest.Reply {
		if condition(r) {
			return reply
		}
		return answerCarrier(r)
	}
}

// A replayServer is the address of a server.
type replayServer string

func (s replayServer) must(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	r := execute(t, stdin, append(args, "--address", string(s))...)
	if r.code != exitOK {
		t.Fatalf("%q: %+v", args, r)
	}
	return r.out
}

func (s replayServer) against(t *testing.T, script replayScript, line string) (result, []spendtest.Request) {
	t.Helper()
	endpoint := spendtest.New(t, script)
	r := execute(t, "", append(strings.Fields(line), "--address", string(s), "--model-url", endpoint.URL)...)
	return r, endpoint.Requests()
}

func TestReplay(t *testing.T) {
	s := replayServer(startDev(t, on(t.TempDir(), "--in-memory")...).api)
	for _, text := range []string{"You work for {{company}}.", "Speak for {{company}}, briefly.", "Be {{tone}}."} {
		s.must(t, "", "prompt", "create", "support", "--text", text)
	}
	s.must(t, replayedCalls, "record")
	s.must(t, "", "price", "set", "gpt-4o", "1000", "1000") // a call of the endpoint costs 1
	traces := s.must(t, "", "traces", "-o", "json")

	t.Run("outcomes", s.testOutcomes)
	t.Run("requests", s.testRequests)
	t.Run("Retry-After", s.testRetryAfter)
	t.Run("interruption", s.testInterruption)
	if after := s.must(t, "", "traces", "-o", "json"); after != traces {
		t.Errorf("replays changed the traces from\n%s\nto\n%s", traces, after)
	}
	t.Run("quarantine", s.testQuarantineCommand)
	t.Run("references", s.testReferences)
}

// Neither a safety check nor an earlier replay is the answer of a trace or a session.
func (s replayServer) testReferences(t *testing.T) {
	const ids = `"session_key": "checked", "trace_id": "with-check", "model": "gpt-4o"`
	s.must(t, `{`+ids+`, "input": "When is the ferry?", "output": "It leaves at noon."}`, "record")
	s.must(t, `{`+ids+`, "input": "Safe? It leaves at noon.", "output": "SAFE"}`, "record")
	url := spendtest.New(t, answerCarrier).URL
	for _, ref := range []string{"with-check", "checked"} {
		if got := s.must(t, "", "replay", ref, "--model-url", url); !strings.Contains(got, "It leaves at noon.") {
			t.Errorf("replay %s: got %s", ref, got)
		}
	}
	if got := s.must(t, "", "context", "checked"); !strings.Contains(got, "SAFE") {
		t.Errorf("the last context of the session is %s", got)
	}
}

func (s replayServer) testOutcomes(t *testing.T) {
	type reply = spendtest.Reply
	always := func(r reply) replayScript { return func(spendtest.Request) reply { return r } }
	withoutNew := func(r spendtest.Request) bool { return !strings.Contains(r.Body, "UPS") }
	isJudge := func(r spendtest.Request) bool { return r.Model == "judge" }
	const test, judged = "why bad --test --bad-if FedEx", "why bad --test --judge same-claim --judge-model judge"
	s.must(t, "", "prompt", "create", "no-fedex", "--text", "{{check}}", "--config-json", `{"check": {"not_matches": "FedEx"}}`)
	for _, c := range []struct {
		line        string
		script      replayScript
		code, calls int
		want        string
	}{
		{"replay bad", answerCarrier, exitOK, 1, "By FedEx.|FedEx it is.|1000 tokens, cost 1.000000 USD"},
		{"replay bad -o json", answerCarrier, exitOK, 1, `"text": "FedEx it is."|"cost": 1`},
		{"replay bad --dry-run", nil, exitOK, 0, "dry run: 1 model call|estimated cost 0.0"},
		{"replay bad --max-calls 0", nil, exitFailed, 0, "--max-calls 0"},
		{"replay bad --max-cost 0.001", nil, exitFailed, 0, "--max-cost 0.001"},
		{"replay bad --model new --max-cost 5", nil, exitFailed, 0, `has none for the model "new"`},
		{"replay other", nil, exitUsage, 0, "name one with --model"},
		{"replay bad --prompt-version 3", nil, exitFailed, 0, "tone|--var"},
		{"replay bad", always(reply{Text: "\x1b[2J", CutOff: true}), exitOK, 1, `cut off|\x1b[2J`},
		{"replay bad", always(reply{Status: 500, Text: "broken"}), exitFailed, 3, "broken"},
		{"replay bad --max-calls 2", always(reply{Status: 429}), exitFailed, 2, "retrying in|--max-calls 2"},
		{"replay bad", always(reply{Status: 200, Text: "{}"}), exitFailed, 1, "no answer"},
		{"replay bad --model-timeout 20ms", always(reply{Stall: true}), exitFailed, -1, "within 20ms"},

		{test, answerCarrier, exitOK, 26, "bad in 10 of 10 replays, and in 0 of 10 without this document|UPS it is.|" +
			"responses 2, memories 0, sessions 2|FedEx again.|unused.md: its text was not found"},
		{judged, answerCarrier, exitOK, 28, "0 of 10 without this document"},
		{judged, replyWhen(isJudge, reply{Text: "yes"}), exitFailed, 12, "invalid reply|no source was tested"},
		{"why bad --test --judge no-fedex", answerCarrier, exitOK, 26, "0 of 10 without this document"},
		{"why bad --test --judge resolved", nil, exitUsage, 0, "scores whole sessions"},
		{judged + " --dry-run", nil, exitOK, 0, "dry run: 60 model calls"},
		{"why tool --test --bad-if FedEx", answerCarrier, exitOK, 20, "tool result lookup|0 of 10 without this tool result"},
		{"why echo --test --bad-if FedEx", answerCarrier, exitOK, 20, "test the first bad call|stays bad"},
		{"why bad --test --bad-if DHL", answerCarrier, exitOK, 10, "does not match|does not reproduce"},
		{test, replyWhen(withoutNew, reply{Text: "Fed", CutOff: true}), exitOK, 26, "not ruled out  document new.md|cut off"},
		{test, replyWhen(withoutNew, reply{Status: 500}), exitOK, 30, "not ruled out  document new.md|10 failed"},
		{test + " --only-source new.md", answerCarrier, exitOK, 20, "stays bad|it was not selected"},
		{test + " --only-source unused.md", nil, exitUsage, 0, "not the key of a source"},
		{test + " --model-timeout 20ms", always(reply{Stall: true}), exitFailed, -1, "within 20ms|estimated cost|no source was tested"},
		{test, always(reply{Status: 401}), exitFailed, 1, "MEMORY_GRAPH_MODEL_KEY"},
		{test + " --dry-run", nil, exitOK, 0, "dry run: 30 model calls"},
		{test + " --max-calls 12", answerCarrier, exitFailed, 12, "stopped early|0 of 2"},
		{test + " --max-cost 3.5", answerCarrier, exitFailed, 3, "stopped early|cost 3.000000"},
		{test + " --repeat 1", nil, exitUsage, 0, "use at least 4"},
		{"why bad --test --bad-if (", nil, exitUsage, 0, "pattern of a bad answer: error parsing"},
		{"why bad --test", nil, exitUsage, 0, "either --bad-if"},
		{"why bad", nil, exitUsage, 0, "--model-url needs --test"},
	} {
		r, requests := s.against(t, c.script, c.line)
		wrongCount := c.calls >= 0 && len(requests) != c.calls // a request that times out may never arrive
		if r.code != c.code || wrongCount {
			t.Errorf("%s makes %d calls, want %d and exit code %d: %+v", c.line, len(requests), c.calls, c.code, r)
		}
		for want := range strings.SplitSeq(c.want, "|") {
			if !strings.Contains(r.out+r.err, want) {
				t.Errorf("%s does not print %q: %+v", c.line, want, r)
			}
		}
	}
}

func (s replayServer) testRequests(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(keyFile, []byte("from-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("MEMORY_GRAPH_MODEL_KEY", "from-variable")
	for _, c := range []struct{ line, has, lacks string }{
		{"replay bad", carrierSchema, "temperature"},
		{"replay bad", `"seed":7`, "max_tokens"},
		{"replay bad --model mini", `"model":"mini"`, "gpt-4o"},
		{"replay bad", "Bearer from-variable", "from-file"},
		{"replay bad --model-key-file " + keyFile, "Bearer from-file", "from-variable"},
		{"replay bad --prompt-version 3 --var tone=kind", "Be kind.", "Acme"},
		{"replay bad --prompt support --prompt-version 2", `Speak for Acme, briefly.\nOrders go`, "You work"},
		{"replay tool --prompt support --prompt-version latest --var tone=kind", "Be kind.", "{{"},
		{"replay tool", `"tool_call_id":"t"`, "tool_use"},
		{"why bad --test --bad-if FedEx --max-calls 1", carrierSchema, "seed"},
	} {
		r, requests := s.against(t, answerCarrier, c.line)
		if sent := fmt.Sprint(requests); !strings.Contains(sent, c.has) || strings.Contains(sent, c.lacks) {
			t.Errorf("%s sends %s, want %s and no %s: %+v", c.line, sent, c.has, c.lacks, r)
		}
	}
}

func (s replayServer) testRetryAfter(t *testing.T) {
	began := time.Now()
	busy := spendtest.Reply{Status: http.StatusTooManyRequests, RetryAfter: "1"}
	r, requests := s.against(t, replyWhen(func(r spendtest.Request) bool { return r.Number == 1 }, busy), "replay bad")
	if took := time.Since(began); r.code != exitOK || len(requests) != 2 || took < time.Second {
		t.Errorf("%d requests in %s: %+v", len(requests), took, r)
	}
}

func (s replayServer) testInterruption(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	endpoint := spendtest.New(t, func(r spendtest.Request) spendtest.Reply {
		if r.Number < 3 {
			return answerCarrier(r)
		}
		interrupt()
		return spendtest.Reply{Stall: true}
	})
	var out bytes.Buffer
	args := strings.Fields("why bad --test --bad-if FedEx --model halted --address " + string(s) + " --model-url " + endpoint.URL)
	if code := run(ctx, args, nil, &out, &out); code != exitFailed || !strings.Contains(out.String(), "2 of 2") {
		t.Errorf("exit code %d after\n%s", code, &out)
	}
	usage := s.must(t, "", strings.Fields("usage --model halted --agent replay --environment experiment -o json")...)
	if !strings.Contains(strings.ReplaceAll(usage, `"`, ""), " calls: 3,") {
		t.Errorf("usage lacks the three calls:\n%s", usage)
	}
}

type testedCauses struct {
	Causes, Untested []string
	Findings         []struct {
		Command string `json:"quarantine_command"`
	}
}

func (s replayServer) testQuarantineCommand(t *testing.T) {
	r, _ := s.against(t, answerCarrier, "why bad --test --bad-if FedEx --repeat 4 -o json")
	var got testedCauses
	if err := json.Unmarshal([]byte(r.out), &got); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	if !slices.Equal(got.Causes, []string{wrongPage}) || !slices.Equal(got.Untested, []string{"unused.md"}) {
		t.Fatalf("got %+v", got)
	}
	words, err := exec.CommandContext(t.Context(), "sh", "-c", `printf '%s\n' `+got.Findings[0].Command).Output()
	if err != nil {
		t.Fatal(err)
	}
	args := strings.Split(strings.TrimSpace(string(words)), "\n")[1:]
	if out := s.must(t, "", args...); !strings.Contains(out, "responses 2") || !slices.Contains(args, string(s)) {
		t.Errorf("%q prints\n%s", args, out)
	}
}
