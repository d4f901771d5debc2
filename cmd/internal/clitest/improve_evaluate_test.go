package clitest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

// An evaluation is a server and a mock endpoint. As the model "judge", that fails a text with WRONG, and gives no verdict on one
// with GARBLED.
type evaluation struct {
	t        *testing.T
	server   *devServer
	endpoint *spendtest.Endpoint
}

// newEvaluation takes the replies that replace those to some requests, by their numbers.
func newEvaluation(t *testing.T, env map[string]string, faults map[int]spendtest.Reply) *evaluation {
	endpoint := spendtest.New(t, func(r spendtest.Request) spendtest.Reply {
		fault, isFault := faults[r.Number]
		switch {
		case isFault:
			return fault
		case r.Model != "judge" || strings.Contains(r.Body, "GARBLED"):
			return spendtest.Reply{Text: fmt.Sprint("reply-", r.Number)}
		case strings.Contains(r.Body, "WRONG"):
			return spendtest.Reply{Text: `{"reason": "unsupported", "score": 0}`}
		}
		return spendtest.Reply{Text: `{"reason": "supported", "score": 1}`}
	})
	t.Setenv("MEMORY_GRAPH_MODEL_URL", endpoint.URL)
	return &evaluation{t: t, server: startDevWith(t, env, on(t.TempDir(), "--in-memory")...), endpoint: endpoint}
}

func (e *evaluation) args(line string) []string {
	return append(strings.Fields(line), "--address", e.server.api)
}

// expect runs a command, and checks its exit code, its number of model calls, and its output without alignment.
func (e *evaluation) expect(line string, code, calls int, wants ...string) {
	e.t.Helper()
	before := len(e.endpoint.Requests())
	r := execute(e.t, "", e.args(line)...)
	if made := len(e.endpoint.Requests()) - before; r.code != code || made != calls {
		e.t.Fatalf("%s: %d calls and %+v, want %d calls and exit code %d", line, made, r, calls, code)
	}
	for _, want := range wants {
		if !strings.Contains(strings.Join(strings.Fields(r.out+r.err), " "), want) {
			e.t.Errorf("%s prints\n%s%s\nwant %s", line, r.out, r.err, want)
		}
	}
}

func (e *evaluation) must(line, stdin string) string {
	e.t.Helper()
	r := execute(e.t, stdin, e.args(line)...)
	if r.code != exitOK {
		e.t.Fatalf("%s: %+v", line, r)
	}
	return r.out
}

// record stores a call for each answer, which is also its call id and its session key.
func (e *evaluation) record(answers ...string) {
	e.t.Helper()
	for _, answer := range answers {
		e.must("record -", fmt.Sprintf(`{"call_id": %[1]q, "session_key": %[1]q, "input": "Why?", "output": %[1]q}`, answer))
	}
}

func (e *evaluation) requestsWith(text string) (count int) {
	for _, r := range e.endpoint.Requests() {
		if strings.Contains(r.Body, text) {
			count++
		}
	}
	return count
}

// start runs a command until the returned function interrupts it.
func (e *evaluation) start(line string) (interrupt func() result) {
	ctx, cancel := context.WithCancel(e.t.Context())
	done := make(chan result)
	go func() {
		var out, errs bytes.Buffer
		code := run(ctx, e.args(line), strings.NewReader(""), &out, &errs)
		done <- result{code: code, out: out.String(), err: errs.String()}
	}()
	interrupt = sync.OnceValue(func() result {
		cancel()
		return <-done
	})
	e.t.Cleanup(func() { interrupt() })
	return interrupt
}

// interruptAt interrupts a command when the endpoint has a number of requests.
func (e *evaluation) interruptAt(line string, requests int) {
	e.t.Helper()
	interrupt := e.start(line)
	eventually(e.t, "the stalled request", func() bool { return len(e.endpoint.Requests()) >= requests })
	if r := interrupt(); r.code == exitOK {
		e.t.Fatalf("%s succeeds although it was interrupted: %+v", line, r)
	}
}

func TestScoreRunPaysOnlyForMissingScores(t *testing.T) {
	e := newEvaluation(t, nil, map[int]spendtest.Reply{
		1: {Status: http.StatusGatewayTimeout},
		2: {Text: `{"reason": "r", "score": 1}`, CutOff: true},
		3: {Text: `{"reason": "r", "score": 7}`},
		4: {Status: http.StatusTooManyRequests},
		6: {Stall: true},
	})
	e.record("a", "b", "WRONG", "foreign")
	e.must("record -", `{"input": "q", "error": "down"} {"input": "x", "output": "y", "environment": "experiment"}`)
	e.must("score put faithfulness 1 --call-id foreign --source eval", "")
	e.must("score put faithfulness 0 --call-id a --source annotation", "")
	e.must("score put faithfulness false --call-id WRONG --source HUMAN", "")
	e.must("score put helpful true --call-id b --source user", "")
	const command = "score run faithfulness --model judge"
	e.expect(command+" --dry-run", exitOK, 0, "to score 3", "already scored 1", "without answer 1", "3 model calls")
	e.expect("prompt get faithfulness latest", exitFailed, 0)
	e.expect(command, exitFailed, 3, "scored 0", "failed 3", "cut off", "the score is 7")
	e.interruptAt(command, 6)
	e.expect(command+" --max-calls 1", exitFailed, 1, "start it again")
	e.expect(command, exitOK, 1, "agreement 1 of 2", "found 1 of the 2")
	e.expect(command+" --review-score helpful", exitOK, 0, "already scored 4", "agreement 1 of 1")
	e.expect(command+" --review-score helpful --review-source panel", exitOK, 0, "the agreement is unknown", "--review-source")
	e.expect("score list --source judge", exitOK, 0, "unsupported")
	e.expect("usage --environment experiment --by agent", exitOK, 0, "judge")
	e.expect("score definitions", exitOK, 0, "faithfulness")

	e.must("score put fix RIGHT --type correction --call-id a", "")
	e.expect("score run correctness --model judge", exitOK, 1, "skipped 3", "needs an expected output")
	if e.requestsWith("RIGHT") != 1 {
		t.Error("the judge did not get the correction")
	}
	e.expect("score run unknown --model judge", exitFailed, 0, "is unknown")
	e.expect(command+" --sample 10", exitUsage, 0, "--sample")
}

func TestScoreRunSamplesTheSameTraces(t *testing.T) {
	e := newEvaluation(t, nil, nil)
	const traces = 20
	for i := range traces {
		e.must("record -", fmt.Sprintf(`{"trace_id": "t%d", "input": "q%[1]d", "output": "a"}`, i))
	}
	const command = "score run relevance --model judge"
	e.must(command+" --sample 0.5", "")
	sampled := len(e.endpoint.Requests())
	if sampled < 5 || sampled > 15 {
		t.Fatalf("half of %d traces are %d", traces, sampled)
	}
	e.expect(command+" --sample 0.5", exitOK, 0)
	e.expect(command+" --sample 0.2", exitOK, 0)
	e.expect(command, exitOK, traces-sampled)
}

func TestScoreRunFollowsFinishedTraces(t *testing.T) {
	e := newEvaluation(t, nil, nil)
	const toolCall = `{"role": "assistant", "tool_calls": [{"id": "1", "type": "function", "function": {"name": "f", "arguments": "{}"}}]}`
	judged := func(answer string) {
		eventually(t, "a verdict on "+answer, func() bool { return e.requestsWith(answer) > 0 })
	}
	e.record("GARBLED")
	e.must("record -", `{"trace_id": "loop", "input": "LOOP", "output": `+toolCall+`}`)
	e.must("record -", `{"trace_id": "chain", "input": "Write.", "output": "This is a draft."}`)
	e.expect("score run relevance --model judge --settle 1h", exitOK, 0, "still running 3")
	interrupt := e.start("score run relevance --model judge --follow --settle 0s")
	judged("GARBLED")
	e.must("record -", `{"trace_id": "loop", "output": "DONE", "input": ["LOOP", `+toolCall+`, {"role": "tool", "tool_call_id": "1", "content": "ok"}]}`)
	e.must("record -", `{"trace_id": "chain", "input": "Improve.", "output": "This is the FINAL text."}`)
	judged("DONE")
	judged("FINAL")
	e.record("LAST")
	judged("LAST")
	r := interrupt()
	if r.code != exitOK || e.requestsWith("GARBLED") != 1 || e.requestsWith("LOOP") != 1 {
		t.Errorf("got %+v after the requests %+v", r, e.endpoint.Requests())
	}
	if got := e.must("score list --trace chain", ""); strings.Count(got, "relevance") != 1 {
		t.Errorf("a trace whose answer changed has the scores\n%s", got)
	}
}

func TestScoreRunKeepsTheUsersJudgeAndNeedsOnlyAWriter(t *testing.T) {
	e := newEvaluation(t, map[string]string{"API_KEYS": "operator-key"}, nil)
	t.Setenv(cli.APIKeyVariable, "operator-key")
	e.record("a")
	e.must("prompt create relevance --text MINE:{{answer}}", "")
	e.must("score define relevance --min 1 --max 5 --description mine", "")
	e.expect("score run relevance --model judge", exitOK, 1, "1 bad")
	e.expect("score definitions -o json", exitOK, 0, "mine")
	e.expect("prompt get relevance latest", exitOK, 0, "MINE")
	if e.requestsWith("MINE") != 1 {
		t.Error("the user's prompt was not sent")
	}
	become := func(role string) {
		var created struct{ Key string }
		t.Setenv(cli.APIKeyVariable, "operator-key")
		if err := json.Unmarshal([]byte(e.must("key create -o json --role "+role, "")), &created); err != nil {
			t.Fatal(err)
		}
		t.Setenv(cli.APIKeyVariable, created.Key)
	}
	become("reader")
	e.expect("score run faithfulness --model judge", exitFailed, 0, "no model was called")
	become("writer")
	e.expect("score run faithfulness --model judge", exitOK, 1, "scored 1")
}

func TestDatasetRunPaysOnlyForMissingResults(t *testing.T) {
	e := newEvaluation(t, nil, map[int]spendtest.Reply{
		2:  {Stall: true},
		4:  {Status: http.StatusGatewayTimeout},
		6:  {Text: "no verdict"},
		18: {Text: "Half an", CutOff: true},
	})
	e.must("dataset create d", "")
	e.must("dataset add d --id plain --input Why? --expected Because.", "")
	e.must(`dataset add d --id object --json --input {"question":"How?"} --expected "WRONG"`, "")
	e.must(`prompt create p --text Q:{{question}} --label production --config-json {"model":"m","seed":7,"top_p":0.25}`, "")
	const command = "dataset run d r --prompt p --repetitions 2 --judge correctness --judge-model judge"
	e.expect(command+" --dry-run", exitOK, 0, "8 model calls")
	e.expect("dataset runs d r", exitFailed, 0, "not found")
	e.interruptAt(command, 2)
	e.expect(command+" --max-calls 1", exitFailed, 1, "start it again")
	if e.requestsWith("reply-1") != 2 {
		t.Error("the stored answer was not judged")
	}
	e.expect(command, exitFailed, 5, "failed 2", "invalid reply")
	e.expect(command, exitOK, 3, "mean 0.50 over 4 results", "unsupported")
	e.expect(command, exitOK, 0, "4 already stored")
	if e.requestsWith("seed") != 0 || e.requestsWith(`"top_p":0.25`) != 5 || e.requestsWith(`"content":"Q:How?"`) != 2 {
		t.Errorf("the requests are %+v", e.endpoint.Requests())
	}
	e.expect(command+" --model other", exitFailed, 0, "choose another name")
	e.expect(command+" --judge-model other", exitFailed, 0, "choose another name")
	e.expect(command+" --var typo=1", exitUsage, 0, "no variable")
	e.must("dataset add d --id object --expected Thus.", "")
	e.expect(command, exitOK, 4, "mean 1.00 over 4 results")

	const second = "dataset run d --prompt p --judge correctness --judge-model judge"
	e.expect(second, exitFailed, 3, "cut off")
	e.expect(second, exitFailed, 0, "cut off")
	e.expect("dataset compare d r p-v1-m --check", exitFailed, 0, "1 crashed")
	e.expect("dataset run d --model m", exitFailed, 1, "item object: cannot send")

	const checked = "dataset run d r --prompt p --repetitions 2 --judge short"
	e.must(`prompt create short --text {{check}} --config-json {"check":{"max_length":3}}`, "")
	e.expect(checked, exitOK, 0, "short: mean 0.00 over 4 results", "at most 3")
	e.must(`prompt create short --text {{check}} --config-json {"check":{"max_length":30}}`, "")
	e.expect(checked, exitFailed, 0, "choose another name")
	e.expect("dataset run d --prompt p --judge resolved", exitUsage, 0, "scores whole sessions")
	t.Setenv("MEMORY_GRAPH_MODEL_URL", "")
	for _, line := range []string{"score run relevance", checked, "replay call"} {
		e.expect(line, exitUsage, 0, "--model-url", "serves only the console")
	}
}
