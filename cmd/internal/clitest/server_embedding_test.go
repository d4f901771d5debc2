package clitest

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestDevEmbedsWithTheConfiguredEndpoint(t *testing.T) {
	// Every text has the same vector, so any query finds it.
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || r.URL.Path != "/v1/embeddings" || r.Header.Get("Authorization") != "Bearer k" || !strings.Contains(string(body), `"model":"m"`) {
			t.Errorf("unexpected request to %s: %s, %v", r.URL, body, err)
		}
		_, _ = io.WriteString(w, `{"data": [{"embedding": [0.5, 1]}]}`) // the server may have stopped
	}))
	t.Cleanup(endpoint.Close)
	env := map[string]string{"EMBEDDING_URL": endpoint.URL, "EMBEDDING_API_KEY": "k", "EMBEDDING_MODEL": "m", "EMBEDDING_BATCH_SIZE": "1"}
	s := startDevWith(t, env, on(t.TempDir(), "--in-memory")...)
	execute(t, `{"input": "my old dog", "output": "woof"}`, "record", "--address", s.api)
	finds := func(args ...string) bool {
		return strings.Contains(execute(t, "", append([]string{"search", "puppy", "--address", s.api}, args...)...).out, "my old dog")
	}
	eventually(t, "a hit by its vector", func() bool { return finds() }, s)
	if finds("--words-only") {
		t.Error("--words-only finds a node without the word")
	}
	endpoint.Close()
	if r := execute(t, "", "search", "dog", "--address", s.api); !strings.Contains(r.out, "my old dog") || !strings.Contains(r.err, "words only") {
		t.Errorf("without the endpoint: got %+v, want the hit and a warning", r)
	}
}
