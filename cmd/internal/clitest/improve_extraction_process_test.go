//go:build unix

package clitest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// extractionSurvivesALeaderKill kills the leader while its job waits for the model, between two batches that succeed.
func extractionSurvivesALeaderKill(t *testing.T, binary string) {
	const sessions, interrupted = 6, 3
	var calls atomic.Int32
	asked, killed := make(chan struct{}), make(chan struct{})
	model := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var request json.RawMessage
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		// Each answer has another text, so a batch that is committed twice cannot pass for a known fact.
		call, quote := calls.Add(1), regexp.MustCompile(`I own boat \d+`).Find(request)
		if call == interrupted {
			close(asked)
			select {
			case <-killed:
			case <-r.Context().Done():
			}
		}
		facts := fmt.Sprintf(`{"facts": [{"text": "Call %d: %s.", "quote": %q}, {"text": "Owns a yacht", "quote": "my yacht"}]}`, call, quote, quote)
		fmt.Fprintf(w, `{"choices": [{"message": {"content": %q}}]}`, facts)
	}))
	t.Cleanup(model.Close)
	c, err := cluster.NewCluster(cluster.Config{Binary: binary, Dir: t.TempDir(), Size: 3, Args: []string{
		"--extraction-url", model.URL, "--extraction-model", "m", "--extraction-rules", "users/{user}", "--extraction-idle", "200ms",
		"--raft-timing", "wan", // another election would repeat a model call
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Kill(); err != nil {
			t.Error(err)
		}
	})
	if err := c.Start(t.Context()); err != nil {
		t.Fatalf("%v\n%s", err, c.LastLogs(50))
	}
	all := strings.Join(c.Addresses(), ",")
	say := func(key string, boat int, metadata string) {
		call := fmt.Sprintf(`{"session_key": %q, "input": "I own boat %d", "output": "ok", "session_metadata": {%s}}`, key, boat, metadata)
		if r := execute(t, call, "record", "--address", all); r.code != exitOK {
			t.Fatal(r.err)
		}
	}
	for i := range sessions {
		say(fmt.Sprint("chat-", i), i, fmt.Sprintf(`"user": "u%d"`, i))
	}
	eventually(t, "the job calls the model", func() bool { return calls.Load() >= interrupted })
	<-asked
	if err := leaderOf(t, c).Kill(); err != nil {
		t.Fatal(err)
	}
	close(killed)
	list := func() string { return execute(t, "", "memory", "list", "--superseded", "--address", all).out }
	eventually(t, "the next leader has finished", func() bool { return strings.Count(list(), "I own boat") >= sessions })
	for i := range sessions {
		out := mustAt(t, all, "memory", "extract", fmt.Sprint("chat-", i))
		if got := strings.Count(list(), fmt.Sprintf("I own boat %d.", i)); got != 1 || !strings.Contains(out, "0 stored") {
			t.Errorf("session %d has %d facts, and a request says %q", i, got, out)
		}
	}
	if calls.Load() != sessions+1 {
		t.Errorf("%d model calls for %d sessions and one interruption\n%s", calls.Load(), sessions, c.LastLogs(30))
	}

	say("no rule", sessions, "")
	preview, out := mustAt(t, all, "memory", "extract", "no rule", "-n", "boats", "--dry-run"), mustAt(t, all, "memory", "extract", "no rule", "-n", "boats")
	if !strings.Contains(preview, "1 accepted for boats, 1 rejected; dry run") || !strings.Contains(out, "\n1 stored for boats") || !strings.Contains(out, "quote_not_found") {
		t.Errorf("on request:\n%s\n%s", preview, out)
	}
}
