package clitest

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/clitest/internal/spendtest"
)

// A providerRequest is the URL of a request, followed by its body.
type providerRequest string

func (r providerRequest) has(text string) bool { return strings.Contains(string(r), text) }

// providerRules imitate what a provider documents, or its users report. They run no model.
type providerRules func(providerRequest) (status int, body string)

func providerError(status int, message string) (int, string) {
	return status, fmt.Sprintf(`{"error": {"code": %d, "message": %q}}`, status, message)
}

// anyProvider answers judges, extraction and the question about the carrier, through both APIs.
func anyProvider(r providerRequest) (int, string) {
	text := "UPS it is."
	switch {
	case r.has("user_messages"):
		text = "```json\n" + `{"facts": [{"text": "Rows daily", "quote": "I row", "supersedes": null, "pinned": false}]}` + "\n```"
	case r.has(`"verdict"`):
		text = "```json\n" + `{"reason": "fine", "score": 1}` + "\n```"
	case r.has("FedEx"):
		text = "FedEx it is."
	}
	if r.has("/responses") {
		return 200, fmt.Sprintf(`{"status": "completed", "error": null, "usage": {"input_tokens": 900, "output_tokens": 100},
			"output": [{"type": "message", "content": [{"type": "output_text", "text": %q}]}]}`, text)
	}
	return 200, fmt.Sprintf(`{"choices": [{"finish_reason": "stop", "message": {"content": %q}}],
		"usage": {"prompt_tokens": 900, "completion_tokens": 100, "total_tokens": 1000}}`, text)
}

func openAIRules(r providerRequest) (int, string) {
	switch {
	case r.has(`"max_tokens"`):
		return providerError(400, "Use 'max_completion_tokens' in place of 'max_tokens'.")
	case r.has(`"temperature"`):
		return providerError(400, "Unsupported value: 'temperature'.")
	case r.has(`"stop"`):
		return providerError(400, "Unsupported parameter: 'stop'.")
	case r.has("/chat/") && r.has(`"tools"`):
		return providerError(400, "Tools with reasoning_effort need /v1/responses.")
	case r.has("/responses") && (r.has(`"messages"`) || !r.has(`"store":false`)):
		return providerError(400, "Malformed.")
	case r.has(`"max_completion_tokens":1024`):
		return 200, `{"choices": [{"finish_reason": "length", "message": {"content": ""}}]}`
	}
	return anyProvider(r)
}

func responsesOnlyRules(r providerRequest) (int, string) {
	if r.has("/chat/") {
		return providerError(404, "This model is only supported in v1/responses.")
	}
	return openAIRules(r)
}

func azureRules(r providerRequest) (int, string) {
	isResponses := r.has("/openai/responses?api-version=1") && r.has(`"model":"mine"`)
	if !isResponses && !r.has("/openai/deployments/mine/chat/completions?api-version=1") {
		return providerError(404, "Resource not found")
	}
	return openAIRules(r)
}

func anthropicRules(r providerRequest) (int, string) {
	if r.has(`"temperature"`) {
		return providerError(400, "`temperature` is deprecated.")
	}
	return anyProvider(r)
}

func geminiRules(r providerRequest) (int, string) {
	if r.has(`"tool_calls"`) && !r.has(`"extra_content":{"google":{"thought_signature":"skip_thought_signature_validator"}}`) {
		return 400, `[{"error": {"code": 400, "message": "A function call lacks its thought_signature."}}]`
	}
	status, body := anyProvider(r)
	return status, strings.Replace(body, `"completion_tokens": 100`, `"completion_tokens": 10`, 1)
}

// localRules are those of Ollama, vLLM and llama.cpp, which take a request as it is.
func localRules(r providerRequest) (int, string) {
	if r.has("max_completion_tokens") || r.has("extra_content") || r.has("REFUSED") {
		return providerError(400, "The request exceeds the context size.")
	}
	return anyProvider(r)
}

func openRouterRules(r providerRequest) (int, string) {
	if r.has("REFUSED") {
		return providerError(403, "The input was flagged.")
	}
	_, body := anthropicRules(r)
	return 200, body
}

const agentCall = `{"session_key": "agent", "call_id": "agent", "model": "m", "output": "FedEx.", "input": {
 "temperature": 0, "max_tokens": 300, "stop": ["END"], "tools": [{"type": "function", "function": {"name": "lookup"}}],
 "messages": [{"role": "user", "content": "I row. Who delivers?"},
  {"role": "assistant", "tool_calls": [{"id": "t", "type": "function", "function": {"name": "lookup", "arguments": "{}"}}]},
  {"role": "tool", "tool_call_id": "t", "content": "FedEx"}]}}`

// startProvider starts a mock, and a server with an agent's call. A call of the model m costs 1.
func startProvider(t *testing.T, rules providerRules, path string) *evaluation {
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent, _ := io.ReadAll(r.Body) // the command may have been interrupted
		status, body := rules(providerRequest(r.URL.String() + " " + string(sent)))
		http.Error(w, body, status)
	}))
	t.Cleanup(mock.Close)
	t.Setenv("MEMORY_GRAPH_MODEL_URL", mock.URL+path)
	e := &evaluation{t: t, server: startDev(t, on(t.TempDir(), "--in-memory", "--extraction-url", mock.URL+path, "--extraction-model", "m")...)}
	e.must("record -", agentCall)
	e.must("price set m 1000 1000", "")
	return e
}

func (e *evaluation) prints(line string, code int, wants ...string) {
	e.t.Helper()
	r := execute(e.t, "", e.args(line)...)
	for _, want := range wants {
		if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.out+r.err), " "), want) {
			e.t.Errorf("%s: got %+v, want exit code %d and %q", line, r, code, want)
		}
	}
}

func TestEveryCallerFollowsEachProvidersRules(t *testing.T) {
	for name, c := range map[string]struct {
		rules            providerRules
		path, warning    string
		takesTemperature bool
	}{
		"OpenAI":         {rules: openAIRules, warning: "Responses API"},
		"Responses only": {rules: responsesOnlyRules, warning: "setting stop"},
		"Azure":          {rules: azureRules, path: "/openai/deployments/mine?api-version=1", warning: "Responses API"},
		"Anthropic":      {rules: anthropicRules, warning: "setting temperature"},
		"OpenRouter":     {rules: openRouterRules, warning: "setting temperature"},
		"Gemini":         {rules: geminiRules, warning: "thought signatures", takesTemperature: true},
		"local":          {rules: localRules, takesTemperature: true},
	} {
		t.Run(name, func(t *testing.T) {
			e := startProvider(t, c.rules, c.path)
			e.prints("replay agent", exitOK, "FedEx it is.", "1 model call, 1000 tokens, cost 1.000000", c.warning)
			e.prints("usage --environment experiment -o json", exitOK, `"completion_tokens": "100"`)
			if got := e.must("replay agent -o json", ""); !strings.Contains(got, c.warning) {
				t.Errorf("the JSON lacks the warning: %s", got)
			}
			const test = "why agent --test --bad-if FedEx --repeat "
			e.prints(test+"3", exitOK, "0 of 3 without this tool result")
			if c.takesTemperature {
				e.prints(test+"1", exitOK, "0 of 1 without this tool result")
			} else {
				e.prints(test+"1", exitFailed, "refuses temperature 0; use at least 3")
			}
			e.prints("score run relevance --model m", exitOK, "scored 1")
			e.must("dataset create d", "")
			e.must("dataset add d --input Why?", "")
			e.must(`prompt create p --text {{question}} --label production --config-json {"temperature":0.5,"max_tokens":99}`, "")
			e.prints("dataset run d --prompt p --model m --judge relevance", exitOK, "mean 1.00")
			e.prints("memory extract agent -n users", exitOK, "Rows daily")
		})
	}
}

func TestARefusedInputBlocksNoOtherTrace(t *testing.T) {
	for _, rules := range []providerRules{openRouterRules, localRules} {
		e := startProvider(t, rules, "")
		e.record("REFUSED-1", "a", "REFUSED-2")
		e.prints("score run relevance --model m", exitFailed, "scored 2", "failed 2")
	}
}

func TestOnlyTheDefaultLimitOfAJudgeRisesForReasoning(t *testing.T) {
	e := startProvider(t, openAIRules, "")
	e.record("a", "b")
	e.prints("score run relevance --model m", exitOK, "scored 3", "4 model calls", "now 8192")
	e.must(`prompt create mine --text {{answer}} --config-json {"max_tokens":1024}`, "")
	e.prints("score run mine --model m", exitFailed, "cut off", "3 model calls")
}

func TestAnErrorWithinAReplyIsChargedAndRetried(t *testing.T) {
	e := newEvaluation(t, nil, map[int]spendtest.Reply{
		1: {Status: http.StatusOK, Text: `{"error": {"code": 502, "message": "lost"}, "usage": {"prompt_tokens": 7}}`},
	})
	e.record("a")
	e.expect("replay a --model m", exitOK, 2, "lost", "1007 tokens")
}

func TestScoreRunFollowOutlastsAnOutageButNotAWrongKey(t *testing.T) {
	// The first and last 500 are those of calls, and the second that of a probe. The endpoint then works until the key is revoked.
	statuses := map[int32]int{2: 500, 3: 500, 4: 429, 5: 404, 6: 500}
	for _, revoked := range []int{http.StatusUnauthorized, http.StatusForbidden} {
		var requests atomic.Int32
		e := startProvider(t, func(r providerRequest) (int, string) {
			switch n := requests.Add(1); {
			case statuses[n] != 0:
				return providerError(statuses[n], "down")
			case n > 8:
				return providerError(revoked, "revoked")
			}
			return anyProvider(r)
		}, "")
		e.record("a", "b")
		e.prints("score run relevance --model m --follow --settle 0s", exitFailed, "waiting for the model endpoint", "scored 2", "check the key")
	}
}
