// Package extracttest is a scripted chat endpoint, for the tests of extraction.
package extracttest

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
)

// TokensPerCall is the usage that a [Model] reports for every answer.
const TokensPerCall = 100

// CutOff ends the content of an answer that has reached the limit of the output.
const CutOff = "\x00cut off"

// A Request is a call that a [Model] has received.
type Request struct {
	// Body is the whole request. The other fields are read from its user message.
	Body     string
	Messages []struct {
		Date, Speaker, Text string
		PreviousAnswer      string `json:"previous_answer"`
	} `json:"user_messages"`
	Memories []struct{ ID, Date, Text, Until string }
}

// A Fact is one of an answer.
type Fact struct {
	Text       string `json:"text"`
	Quote      string `json:"quote"`
	Supersedes any    `json:"supersedes"`
	Pinned     bool   `json:"pinned"`
	Until      any    `json:"until,omitempty"`
	Cues       any    `json:"cues,omitempty"`
	Basic      any    `json:"basic,omitempty"`
}

// Facts returns the answer with some facts.
func Facts(facts ...Fact) string {
	text, _ := json.Marshal(map[string]any{"facts": append([]Fact{}, facts...)}) // strings always encode
	return string(text)
}

// Echo answers with a fact "Said LINE" for each line that begins with "I ".
func Echo(r Request) (status int, content string) {
	var facts []Fact
	for _, m := range r.Messages {
		for line := range strings.SplitSeq(m.Text, "\n") {
			if strings.HasPrefix(line, "I ") {
				facts = append(facts, Fact{Text: "Said " + line, Quote: line})
			}
		}
	}
	return http.StatusOK, Facts(facts...)
}

// A Model is an endpoint without a model: it ignores the instructions and the schema, and answers as its script says.
type Model struct {
	*httptest.Server

	mu       sync.Mutex
	script   func(Request) (status int, content string)
	requests []Request
}

// New starts a model with the script [Echo].
func New(t testing.TB) *Model {
	m := &Model{script: Echo}
	m.Server = httptest.NewServer(m)
	t.Cleanup(m.Close)
	return m
}

// Script sets what answers the next requests. With a status other than 200, content is the whole body.
func (m *Model) Script(script func(Request) (status int, content string)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.script = script
}

// Answer makes every next reply the same.
func (m *Model) Answer(status int, content string) {
	m.Script(func(Request) (int, string) { return status, content })
}

// Requests returns the calls so far.
func (m *Model) Requests() []Request {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.requests)
}

func (m *Model) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body json.RawMessage
	var chat struct{ Messages []struct{ Content string } }
	var request Request
	isChat := r.URL.Path == "/v1/chat/completions" &&
		json.NewDecoder(r.Body).Decode(&body) == nil && json.Unmarshal(body, &chat) == nil
	if !isChat || len(chat.Messages) != 2 || json.Unmarshal([]byte(chat.Messages[1].Content), &request) != nil {
		http.Error(w, "not a request of extraction", http.StatusTeapot)
		return
	}
	request.Body = string(body)
	m.mu.Lock()
	script := m.script
	m.requests = append(m.requests, request)
	m.mu.Unlock()
	status, content := script(request)
	if status != http.StatusOK {
		http.Error(w, content, status)
		return
	}
	finishReason := "stop"
	content, isCutOff := strings.CutSuffix(content, CutOff)
	if isCutOff {
		finishReason = "length"
	}
	_ = json.NewEncoder(w).Encode(map[string]any{ // the client may be gone
		"choices": []any{map[string]any{"finish_reason": finishReason, "message": map[string]any{"role": "assistant", "content": content}}},
		"usage":   map[string]int{"prompt_tokens": TokensPerCall - 10, "completion_tokens": 10},
	})
}
