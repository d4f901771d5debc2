package chat

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A script is a transport that refuses its first requests with status 400, and gives one answer to the others.
type script struct {
	refusals, sent []string
	answer         string
}

func (s *script) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if len(s.sent) < len(s.refusals) {
		http.Error(w, s.refusals[len(s.sent)], http.StatusBadRequest)
	} else {
		http.Error(w, s.answer, http.StatusOK)
	}
	body, err := io.ReadAll(r.Body)
	s.sent = append(s.sent, string(body))
	return w.Result(), err
}

func (s *script) last() string { return s.sent[len(s.sent)-1] }

// open returns a function that makes calls with one client.
func (s *script) open(t *testing.T, r Request) func(body string) (Reply, error) {
	key, keyErr := outbound.NewKey("secret")
	c, err := New(outbound.Config{URL: "http://127.0.0.1", Key: key, Transport: s})
	if err := errors.Join(keyErr, err); err != nil {
		t.Fatal(err)
	}
	return func(body string) (Reply, error) {
		var members object
		if err := json.Unmarshal([]byte(body), &members); err != nil {
			t.Fatal(err)
		}
		r.Body = map[string]any{}
		for name, value := range members {
			r.Body[name] = value
		}
		return c.Complete(t.Context(), r)
	}
}

func TestOnlyTheRefusedSettingChanges(t *testing.T) {
	const sampled = `{"temperature":0,"top_p":1}`
	for _, c := range []struct{ body, refusal, want string }{
		{sampled, "`temperature` is deprecated", `{"top_p":1}`},
		{sampled, "temperature and top_p cannot both be set", `{"temperature":0}`},
		{sampled, strings.Repeat("a gateway's preamble ", 20) + `\ntopP is not supported`, `{"temperature":0}`},
		{sampled, `{"error": {"message": "Invalid text: What temperature?", "param": "messages"}}`, ""},
		{`{"reasoning_effort":"low"}`, "Unsupported parameter: 'reasoning.effort'", `{}`},
		{`{"max_tokens":9,"temperature":0}`, "Use 'max_completion_tokens'", `{"max_completion_tokens":9,"temperature":0}`},
		{`{"max_completion_tokens":9}`, "Unrecognized argument: max_completion_tokens", `{"max_tokens":9}`},
		{`{"max_tokens":9}`, "max_tokens is too large", ""},
		{`{"messages":[{"role":"user","content":[{"type":"input_audio"}]}]}`, "Use /v1/responses", ""},
	} {
		s := &script{refusals: []string{c.refusal}, answer: "{}"}
		complete := s.open(t, Request{Adapt: true, KeepTemperature: true})
		_, err := complete(c.body)
		if c.want == "" {
			if !IsBadRequest(err) || len(s.sent) != 1 {
				t.Errorf("%s: sent %q and got %v, want the refusal", c.refusal, s.sent, err)
			}
			continue
		}
		reply, again := complete(c.body)
		if err := errors.Join(err, again); err != nil || len(reply.Warnings) != 1 || !slices.Equal(s.sent, []string{c.body, c.want, c.want}) {
			t.Errorf("%s: sent %q, want %s twice; %q, %v", c.refusal, s.sent, c.want, reply.Warnings, err)
		}
	}
}

func TestAChangeIsRememberedForOneModelAndValue(t *testing.T) {
	s := &script{refusals: []string{"temperature is too high"}, answer: "{}"}
	complete := s.open(t, Request{Adapt: true})
	for i, body := range []string{`{"model":"a","temperature":9}`, `{"model":"a","temperature":0}`, `{"model":"b","temperature":9}`} {
		if _, err := complete(body); err != nil || (s.last() == body) != (i > 0) {
			t.Errorf("%s is sent as %s: %v", body, s.last(), err)
		}
	}
}

func TestOnlyAnOptionalFormatIsDropped(t *testing.T) {
	const with, without = `{"response_format":{"type":"json_schema"}}`, `{}`
	for _, c := range []struct {
		refusal                    string
		isOptional, acceptedBefore bool
		want                       []string
	}{
		{"This response_format type is unavailable now", true, false, []string{with, without, without}},
		{"不支持结构化输出", true, false, []string{with, without, without}},
		{"This response_format type is unavailable now", false, false, []string{with, with}},
		{"This response_format type is unavailable now", true, true, []string{with, without, without}},
		{"The input was flagged", true, true, []string{with, with}},
	} {
		s := &script{answer: "{}"}
		complete := s.open(t, Request{Adapt: true, OptionalFormat: c.isOptional})
		if c.acceptedBefore {
			if _, err := complete(with); err != nil {
				t.Fatal(err)
			}
		}
		s.sent, s.refusals = nil, []string{c.refusal}
		_, first := complete(with)
		_, second := complete(with)
		if second != nil || (first == nil) != (len(c.want) == 3) || !slices.Equal(s.sent, c.want) {
			t.Errorf("%+v: sent %q; %v, %v", c, s.sent, first, second)
		}
	}
}

func TestARequiredFormatIsSentAfterAnotherCallHasDroppedIts(t *testing.T) {
	var cache changeCache
	body := map[string]any{"model": "m", responseFormat: "schema"}
	cache.store(&adaptation{Request: Request{Body: body, OptionalFormat: true}, changes: []string{responseFormat}})
	replay := &adaptation{Request: Request{Body: body}}
	cache.load(replay)
	if sent, _ := replay.apply(); sent[responseFormat] == nil {
		t.Errorf("the request is sent as %v", sent)
	}
}

func TestTheLimitIsNeverDropped(t *testing.T) {
	for adapt, requests := range map[bool]int{false: 1, true: 2} {
		s := &script{refusals: slices.Repeat([]string{"max_tokens and max_completion_tokens are not supported"}, 9)}
		_, err := s.open(t, Request{Adapt: adapt})(`{"max_tokens":9}`)
		if !IsBadRequest(err) || len(s.sent) != requests || !strings.Contains(s.last(), `tokens":9`) {
			t.Errorf("with Adapt %t, it sent %q: %v", adapt, s.sent, err)
		}
	}
}

func TestAnErrorWithinASuccessHasItsStatusAndNoKey(t *testing.T) {
	for answer, want := range map[string]string{
		`{"error": {"code": 429, "message": "secret is busy"}}`:                            "status 429",
		`{"choices": [{"error": {"code": 502}}]}`:                                          "status 502",
		`{"error": {"code": "server_error", "message": "broken"}}`:                         "status 500",
		`{"error": {"code": 400, "message": "temperature"}, "usage": {"input_tokens": 5}}`: "status 400",
	} {
		s := &script{answer: answer}
		_, err := s.open(t, Request{Adapt: true})(`{"temperature":0}`)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") || len(s.sent) != 1 {
			t.Errorf("%s: got %v after %d requests", answer, err, len(s.sent))
		}
	}
}

// The two files responses_*.json follow the schemas CreateResponse and Response of github.com/openai/openai-openapi.
func TestResponsesAPI(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("testdata/" + name + ".json")
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	s := &script{refusals: []string{"Tools with reasoning_effort need /v1/responses"}, answer: read("responses_reply")}
	reply, err := s.open(t, Request{Adapt: true})(read("chat_request"))
	if want := strings.Join(strings.Fields(read("responses_request")), ""); err != nil || s.last() != want {
		t.Fatalf("%v after sending\n%s\nwant\n%s", err, s.last(), want)
	}
	got := message.JSONText([]any{reply.Model, reply.Text, reply.Refusal, reply.FinishReason, reply.Dropped, reply.ToolCalls})
	const want = `["m-1","By van.","No more.","length",["seed","web_search_options"],` +
		`[{"function":{"arguments":"{}","name":"f"},"id":"d","type":"function"}]]`
	if got != want || *reply.Tokens != (message.Usage{Prompt: 90, Cached: 40, Completion: 300, Reasoning: 280}) {
		t.Errorf("got %s with %+v, want %s", got, reply.Tokens, want)
	}
}
