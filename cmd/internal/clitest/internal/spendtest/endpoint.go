// Package spendtest is a scripted chat endpoint, for the tests of the commands that call a model. It runs no model.
package spendtest

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
)

// The usage that every answer reports.
const (
	InputTokens  = 900
	OutputTokens = 100
)

// A Request is a call that an [Endpoint] has received.
type Request struct {
	// Number counts from 1.
	Number                     int
	Model, Body, Authorization string
}

// A Reply says how to answer a request.
type Reply struct {
	// Text is the answer or, with a Status, the whole body.
	Text       string
	Status     int
	RetryAfter string
	// CutOff ends the answer at the token limit. Stall sends nothing until the client has gone.
	CutOff, Stall bool
}

// An Endpoint answers as its script says.
type Endpoint struct {
	// URL is the value for --model-url.
	URL    string
	script func(Request) Reply

	mu       sync.Mutex
	requests []Request
}

// New starts an endpoint, which stops with the test.
func New(t testing.TB, script func(Request) Reply) *Endpoint {
	e := &Endpoint{script: script}
	server := httptest.NewServer(http.HandlerFunc(e.serve))
	t.Cleanup(server.Close)
	e.URL = server.URL + "/v1"
	return e
}

// Requests returns the calls so far.
func (e *Endpoint) Requests() []Request {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.requests)
}

func (e *Endpoint) serve(w http.ResponseWriter, r *http.Request) {
	var request Request
	body, err := io.ReadAll(r.Body)
	if cmp.Or(err, json.Unmarshal(body, &request)) != nil || r.URL.Path != "/v1/chat/completions" {
		http.Error(w, "not a chat request", http.StatusNotFound)
		return
	}
	request.Body = string(body)
	request.Authorization = r.Header.Get("Authorization")
	e.mu.Lock()
	request.Number = len(e.requests) + 1
	e.requests = append(e.requests, request)
	e.mu.Unlock()

	reply := e.script(request)
	finish := "stop"
	switch {
	case reply.Stall:
		<-r.Context().Done()
		return
	case reply.Status != 0:
		w.Header().Set("Retry-After", reply.RetryAfter)
		http.Error(w, reply.Text, reply.Status)
		return
	case reply.CutOff:
		finish = "length"
	}
	_ = json.NewEncoder(w).Encode(map[string]any{ // the client may be gone
		"id": "chatcmpl-1", "model": request.Model,
		"choices": []any{map[string]any{"finish_reason": finish, "message": map[string]any{"role": "assistant", "content": reply.Text}}},
		"usage":   map[string]int{"prompt_tokens": InputTokens, "completion_tokens": OutputTokens},
	})
}
