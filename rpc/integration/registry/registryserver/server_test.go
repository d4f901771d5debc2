package registryserver

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func open(t testing.TB, folder string, keys inbound.Keys) *Server {
	t.Helper()
	s, err := Open(folder, keys, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// ask sends one request and returns the status and the text of the reply. Headers are given as name: value.
func ask(h http.Handler, method, path, body string, headers ...string) (int, string) {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Code, strings.TrimSpace(w.Body.String())
}

func TestRoutes(t *testing.T) {
	s := open(t, t.TempDir(), inbound.Keys{})
	for _, c := range []struct {
		method, path, body string
		status             int
		want               string // part of the reply
	}{
		{"GET", "/health", "", 200, `{"status":"healthy"}`},
		{"PUT", "/api/v1/models/meta%2Fllama", `{"version":"3","provider":"meta","parameters":{"temperature":0.7},"created_at":"2026-01-01T00:00:00Z"}`, 201, `"model_id":"meta/llama"`},
		{"POST", "/api/v1/models", `{"model_id":"meta/llama","version":"4","provider":"meta"}`, 200, `"version":"4"`},
		{"GET", "/api/v1/models/meta%2Fllama", "", 200, `{"model_id":"meta/llama","version":"4","provider":"meta","parameters":{},"created_at":"2026-01-01T00:00:00Z"}`},
		{"GET", "/api/v1/models/gpt", "", 404, `model \"gpt\" is not known`},
		{"PUT", "/api/v1/models/a", `{"model_id":"b"}`, 400, "model_id"},
		{"POST", "/api/v1/sessions", `{"session_id":"s1","model_id":"gpt","metadata":{"a":"b"},"more":1}`, 201, `"status":"active"`},
		{"POST", "/api/v1/sessions", `{"session_id":"s1","model_id":"other"}`, 200, `"model_id":"gpt","metadata":{"a":"b"}`},
		{"GET", "/api/v1/sessions/s1/usage", "", 200, `"total_tokens":0,"reports":0`},
		{"POST", "/api/v1/usage", `{"session_id":"s1","prompt_tokens":2,"completion_tokens":3}`, 201, `"total_tokens":5,"reports":1`},
		{"GET", "/api/v1/usage/s1", "", 200, `{"session_id":"s1","prompt_tokens":2,"completion_tokens":3,"total_tokens":5,"reports":1}`},
		{"GET", "/api/v1/usage/s2", "", 404, `session \"s2\"`},
		{"PUT", "/api/v1/sessions/s1/status", `{"status":"completed"}`, 200, `"status":"completed"`},
		{"PUT", "/api/v1/sessions/s2/status", `{"status":"completed"}`, 404, `session \"s2\"`},
		{"GET", "/api/v1/sessions/s1", "", 200, `"status":"completed"`},
		{"POST", "/api/v1/sessions", `{"session_id":"s0","model_id":"gpt"}`, 201, ""},
		{"GET", "/api/v1/sessions?limit=1", "", 200, `"next":"s0"`},
		{"GET", "/api/v1/sessions?limit=1&after=s0", "", 200, `"session_id":"s1"`},
		{"GET", "/api/v1/models", "", 200, `{"models":[{"model_id":"meta/llama"`},
		{"GET", "/api/v1/usage?after=s1", "", 200, `{"usage":[]}`},
		{"GET", "/api/v1/usage?limit=0", "", 400, "limit is"},
		{"DELETE", "/api/v1/sessions/s1", "", 200, `{"deleted":"s1"}`},
		{"DELETE", "/api/v1/sessions/s1", "", 200, `{"deleted":"s1"}`},
		{"GET", "/api/v1/sessions/s1", "", 404, `session \"s1\"`},
		{"GET", "/api/v1/usage/s1", "", 404, `session \"s1\"`},
		{"POST", "/api/v1/sessions", `{"model_id":"gpt"}`, 400, "session_id is required"},
		{"POST", "/api/v1/sessions", `{"session_id":"s3"}`, 400, "model_id is required"},
		{"POST", "/api/v1/sessions", `{"session_id":7}`, 400, "session_id is a number, want string"},
		{"POST", "/api/v1/sessions", `{"session_id":"a\u0000b"}`, 400, "control character"},
		{"POST", "/api/v1/usage", `{"session_id":"s1","prompt_tokens":-1}`, 400, "prompt_tokens is -1"},
		{"POST", "/api/v1/usage", `{"session_id":"s1","total_tokens":1e30}`, 400, "total_tokens is a number"},
		{"POST", "/api/v1/usage", `{`, 400, "no"},
		{"POST", "/api/v1/usage", strings.Repeat(" ", inbound.MaxBodyBytes+1), 413, "bytes"},
	} {
		status, text := ask(s, c.method, c.path, c.body)
		if status != c.status || !strings.Contains(text, c.want) && c.want != "no" {
			t.Errorf("%s %s %.80s: %d %s, want %d %s", c.method, c.path, c.body, status, text, c.status, c.want)
		}
	}
	if _, text := ask(s, "GET", "/metrics", ""); !strings.Contains(text, `registry_requests_total{route="GET /api/v1/usage/{id}",status="404"} 2`) {
		t.Errorf("metrics: %s", text)
	}
}

func TestAKeyIsAskedFor(t *testing.T) {
	keys, err := inbound.ParseKeys("the-first-key-0123\n\n the-second-key-0123\n")
	if err != nil {
		t.Fatal(err)
	}
	s := open(t, t.TempDir(), keys)
	for header, want := range map[string]int{
		"":                       401,
		"Authorization: Bearer ": 401,
		"Authorization: Bearer the-first-key-012":   401,
		"Authorization: Basic the-first-key-0123":   401,
		"Authorization: Bearer the-first-key-0123":  200,
		"Authorization: bearer the-second-key-0123": 200,
	} {
		for _, path := range []string{"/api/v1/models", "/api/v1/sessions", "/api/v1/usage", "/metrics"} {
			if status, text := ask(s, "GET", path, "", header); status != want {
				t.Errorf("%s with %q: %d %s, want %d", path, header, status, text, want)
			}
		}
	}
	if status, _ := ask(s, "GET", "/health", ""); status != 200 {
		t.Errorf("health: %d", status)
	}
}

// TestUsageIsCountedOncePerKey, also when reports of one session come together.
func TestUsageIsCountedOncePerKey(t *testing.T) {
	folder := t.TempDir()
	s := open(t, folder, inbound.Keys{})
	var callers sync.WaitGroup
	for i := range 40 {
		callers.Go(func() {
			ask(s, "POST", "/api/v1/usage", `{"session_id":"s","prompt_tokens":1}`, fmt.Sprintf("Idempotency-Key: %d", i%10))
		})
	}
	callers.Wait()
	var sum Usage
	if _, text := ask(s, "GET", "/api/v1/usage/s", ""); json.Unmarshal([]byte(text), &sum) != nil || sum.TotalTokens != 10 || sum.Reports != 10 {
		t.Errorf("40 reports with 10 keys: %s", text)
	}
	if _, err := Open(folder, inbound.Keys{}, hclog.NewNullLogger()); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("two servers in one folder: %v", err)
	}
}

// FuzzBodies: whatever comes, the answer is a success or names what is wrong, and is JSON.
func FuzzBodies(f *testing.F) {
	s := open(f, f.TempDir(), inbound.Keys{})
	s.store.db.NoSync = true // nothing here has to outlive the test
	paths := []string{"/api/v1/models", "/api/v1/sessions", "/api/v1/usage"}
	f.Add(uint8(0), `{"model_id":"m","parameters":{"top_p":1},"created_at":7}`)
	f.Add(uint8(1), `{"session_id":"s","model_id":"m","metadata":{"a":"b"}}`)
	f.Add(uint8(2), `{"session_id":"s","total_tokens":9}`)
	f.Fuzz(func(t *testing.T, route uint8, body string) {
		r := httptest.NewRequest("POST", paths[int(route)%len(paths)], strings.NewReader(body))
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		text, _ := io.ReadAll(w.Body)
		if w.Code >= 500 || !json.Valid(text) {
			t.Errorf("%s %q: %d %s", r.URL, body, w.Code, text)
		}
	})
}

func TestADeletedSessionLeavesNoBytes(t *testing.T) {
	folder := t.TempDir()
	s := open(t, folder, inbound.Keys{})
	for i := range 20 {
		note := strings.Repeat(fmt.Sprintf("note%d.", i), 100*i+1)
		ask(s, "POST", "/api/v1/sessions", fmt.Sprintf(`{"session_id":"s%d","model_id":"m","metadata":{"a":%q}}`, i, note))
	}
	for i := 0; i < 20; i += 2 {
		ask(s, "DELETE", fmt.Sprint("/api/v1/sessions/s", i), "")
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(filepath.Join(folder, fileName))
	if err != nil {
		t.Fatal(err)
	}
	s = open(t, folder, inbound.Keys{})
	for i := range 20 {
		_, reply := ask(s, "GET", fmt.Sprint("/api/v1/sessions/s", i), "")
		for where, text := range map[string]string{"file": string(file), "reply": reply} {
			if got := strings.Contains(text, fmt.Sprintf("note%d.", i)); got != (i%2 == 1) {
				t.Errorf("session %d is in the %s: %t", i, where, got)
			}
		}
	}
}
