package clitest

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
)

// watcher is a webhook that keeps the events that it was sent, as they were written.
type watcher struct {
	*httptest.Server
	mu     sync.Mutex
	events []string // guarded by mu
}

func newWatcher(t *testing.T, faults inbound.Faults) *watcher {
	t.Helper()
	w := &watcher{}
	w.Server = httptest.NewServer(faults.Wrap(http.HandlerFunc(func(answer http.ResponseWriter, r *http.Request) {
		var told struct{ Events []json.RawMessage }
		if err := json.NewDecoder(r.Body).Decode(&told); err != nil {
			http.Error(answer, err.Error(), http.StatusInternalServerError)
			return
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, e := range told.Events {
			w.events = append(w.events, string(e))
		}
	})))
	t.Cleanup(w.Close)
	return w
}

// first are the events in the order in which each came for the first time, and how many came in all.
func (w *watcher) first() (events []string, all int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	seen := map[string]bool{}
	for _, e := range w.events {
		if !seen[e] {
			seen[e] = true
			events = append(events, e)
		}
	}
	return events, len(w.events)
}

// hears waits until the watcher has as many events as the server tells, and wants them to be the same.
func (w *watcher) hears(t *testing.T, address string, logs ...*devServer) {
	t.Helper()
	want := strings.Split(strings.TrimSpace(mustAt(t, address, "events", "-o", "json")), "\n")
	eventually(t, "all events arrive", func() bool { got, _ := w.first(); return len(got) >= len(want) }, logs...)
	if got, _ := w.first(); !slices.Equal(got, want) {
		t.Errorf("what arrives is not what happened (-happened +arrived):\n%s", cmp.Diff(want, got))
	}
}

// TestAWebhookHearsWhatEventsPrints, of what was while the server was down or had no such setting, too.
func TestAWebhookHearsWhatEventsPrints(t *testing.T) {
	w := newWatcher(t, inbound.Faults{})
	flags := []string{"--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0"}
	s := startDev(t, flags...)
	converse(t, s.api)
	s.stop(t)
	env := map[string]string{"OBSERVATORY_URL": w.URL, "OBSERVATORY_FORMAT": "webhook", config.ObservatoryKeyVariable: keyForTests}
	s = startDevWith(t, env, flags...)
	w.hears(t, s.api, s)
	s.must(t, "session", "create", "--metadata", "odd=<\u202e&\">")
	s.must(t, "memory", "put", "Prefers green tea")
	s.must(t, "prompt", "create", "greeting", "--text", "Hi", "--label", "production")
	s.must(t, "prompt", "create", "greeting", "--text", "Hello", "--label", "production")
	s.must(t, "prompt", "label", "greeting", "2", "production", "--remove")
	wantAll(t, s.must(t, "events"), "MEMORY_PUT", "greeting production: set on version 1",
		"greeting production: moved from version 1 to 2", "greeting production: removed from version 2")
	w.hears(t, s.api, s)
	_, page := get(t, s.metrics, "/metrics")
	for _, want := range []string{`memory_graph_observatory_requests_total{status="200"} `, "memory_graph_observatory_refused_events_total 0"} {
		if !strings.Contains(page, want) {
			t.Errorf("metrics do not tell %s", want)
		}
	}
	if out := s.must(t, "cluster", "jobs"); !strings.Contains(out, "observatory") {
		t.Errorf("jobs prints %s", out)
	}
	if strings.Contains(s.err.String()+s.out.String(), keyForTests) {
		t.Error("the key is in the log")
	}
}

// TestACollectorHearsOfSessions: by default, under the path that collectors have, with the id of the cluster.
func TestACollectorHearsOfSessions(t *testing.T) {
	heard := make(chan string, 100)
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the server has stopped meanwhile
		}
		heard <- r.URL.Path + " " + r.Header.Get("Authorization") + " " + string(body)
	}))
	t.Cleanup(collector.Close)
	s := startDevWith(t, map[string]string{config.ObservatoryKeyVariable: keyForTests}, on(t.TempDir(), "--observatory-url", collector.URL)...)
	id := converse(t, s.api)
	var all strings.Builder
	for !strings.Contains(all.String(), id) {
		all.WriteString(<-heard)
	}
	for _, want := range []string{"/v1/logs Bearer " + keyForTests, statusOf(t, s).ClusterID, "memory_graph.session_created", "memory_graph.tenant"} {
		if !strings.Contains(all.String(), want) {
			t.Errorf("the collector does not hear %s", want)
		}
	}
}

func TestObservatorySettingsAreChecked(t *testing.T) {
	for name, test := range map[string]struct {
		args []string
		env  map[string]string
		want string
	}{
		"no URL":    {[]string{"--observatory-url", "collector"}, nil, "--observatory-url"},
		"no format": {nil, map[string]string{"OBSERVATORY_FORMAT": "xml"}, "use otlp or webhook"},
		"key alone": {nil, map[string]string{config.ObservatoryKeyVariable: "x"}, "set --observatory-url"},
		"no file":   {[]string{"--observatory-url", "http://a", "--observatory-api-key-file", filepath.Join(t.TempDir(), "key")}, nil, "--observatory-api-key-file"},
	} {
		if r := serverRun(t, test.env, append(test.args, "--print-config")...); r.code == exitOK || !strings.Contains(r.err, test.want) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}
