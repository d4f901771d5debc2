package clitest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry/registryserver"
)

const keyForTests = "a-key-of-the-registry-0123456789"

// aRegistry is one that can be down.
type aRegistry struct {
	*httptest.Server
	down atomic.Bool
	// asked counts the requests that it got, also while it was down.
	asked atomic.Int64
	// held, when set, is called before a session is registered.
	held atomic.Pointer[func()]
}

func newRegistry(t *testing.T) *aRegistry {
	t.Helper()
	keys, err := inbound.ParseKeys(keyForTests)
	if err != nil {
		t.Fatal(err)
	}
	server, err := registryserver.Open(t.TempDir(), keys, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	r := &aRegistry{}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		r.asked.Add(1)
		if r.down.Load() {
			http.Error(w, "down", http.StatusServiceUnavailable)
			return
		}
		if held := r.held.Load(); held != nil && req.Method == http.MethodPost {
			(*held)()
		}
		server.ServeHTTP(w, req)
	}))
	t.Cleanup(func() {
		r.Close()
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// converse has a session ask once, with 15 and 25 tokens.
func converse(t *testing.T, api string) (sessionID string) {
	t.Helper()
	conn, err := grpc.NewClient(api, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	c := graphgrpc.NewMemoryGraphServiceClient(conn)
	s, err := c.CreateSession(t.Context(), &pb.CreateSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	p, err := c.AddPrompt(t.Context(), &pb.AddPromptRequest{SessionId: s.Id, Content: "why?", Metadata: &pb.PromptMetadata{Model: "gpt-4"}})
	if err != nil {
		t.Fatal(err)
	}
	_, err = c.AddResponse(t.Context(), &pb.AddResponseRequest{PromptId: p.Id, Content: "so", TokenUsage: &pb.TokenUsage{PromptTokens: 15, CompletionTokens: 25}})
	if err != nil {
		t.Fatal(err)
	}
	return s.Id
}

// TestTheRegistryHearsOfSessionsAndTokens, of those too that were while it or the server was down, and counts nothing twice.
func TestTheRegistryHearsOfSessionsAndTokens(t *testing.T) {
	r := newRegistry(t)
	env := map[string]string{"REGISTRY_URL": r.URL, config.RegistryKeyVariable: keyForTests}
	flags := []string{"--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0"}
	s := startDevWith(t, env, flags...)
	first := converse(t, s.api)
	counted := func(session string) func() bool {
		return func() bool {
			out := execute(t, "", "registry", "usage", session, "--address", s.api)
			return out.code == exitOK && strings.Contains(out.out, "total tokens       40")
		}
	}
	eventually(t, "the registry counts the first session", counted(first), s)
	if out := s.must(t, "registry", "status"); !strings.Contains(out, "registry  healthy") {
		t.Errorf("status prints %s", out)
	}

	r.down.Store(true)
	second := converse(t, s.api)
	asked := r.asked.Load()
	eventually(t, "the registry that is down is asked", func() bool { return r.asked.Load() > asked }, s)
	if out := s.must(t, "registry", "status"); strings.Contains(out, "registry  healthy") || !strings.Contains(out, "behind") {
		t.Errorf("status of a registry that is down prints %s", out)
	}
	if e := execute(t, "", "registry", "model", "gpt-4", "--address", s.api); e.code != exitFailed || !strings.Contains(e.err, "REGISTRY_UNAVAILABLE") {
		t.Errorf("a model of a registry that is down: %+v", e)
	}
	s.stop(t)
	r.down.Store(false)
	s = startDevWith(t, env, flags...)
	eventually(t, "the registry counts what was while it was down", counted(second), s)
	eventually(t, "nothing waits any more", func() bool { return strings.Contains(s.must(t, "registry", "status"), "0 events") }, s)
	if !counted(first)() {
		t.Errorf("after a restart the first session has %s", s.must(t, "registry", "usage", first))
	}
	if out := s.must(t, "cluster", "jobs"); !strings.Contains(out, "registry") || !strings.Contains(out, "follows events") {
		t.Errorf("jobs prints %s", out)
	}
	_, page := get(t, s.metrics, "/metrics")
	for _, want := range []string{`memory_graph_job_behind_events{name="registry"} 0`, `memory_graph_registry_calls_total{operation="report_usage",status="201"} 1`} {
		if !strings.Contains(page, want) {
			t.Errorf("metrics do not tell %s", want)
		}
	}
	s.must(t, "cluster", "jobs", "off", "registry")
	if _, page := get(t, s.metrics, "/metrics"); strings.Contains(page, "memory_graph_job_behind_events") {
		t.Error("events still wait for a job that is off")
	}
	if e := execute(t, "", "registry", "model", "gpt-5", "--address", s.api); e.code != exitFailed || !strings.Contains(e.err, `model "gpt-5" not found`) {
		t.Errorf("a model that nobody knows: %+v", e)
	}
	if strings.Contains(s.err.String()+s.out.String(), keyForTests) {
		t.Error("the key is in the log")
	}
}

// TestTheRegistryForgetsWhatItHearsLate: what was on its way to it when a session was erased arrives before it is told to forget.
func TestTheRegistryForgetsWhatItHearsLate(t *testing.T) {
	r := newRegistry(t)
	arrived, release := make(chan struct{}, 8), make(chan struct{})
	hold := func() {
		arrived <- struct{}{}
		<-release
	}
	r.held.Store(&hold)
	s := startDevWith(t, map[string]string{"REGISTRY_URL": r.URL, config.RegistryKeyVariable: keyForTests}, "--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	id := converse(t, s.api)
	<-arrived
	var erasure struct {
		ID      string `json:"erasure_id"`
		State   string
		Members []any
	}
	look := func(args ...string) {
		t.Helper()
		if err := json.Unmarshal([]byte(s.must(t, append(args, "-o", "json")...)), &erasure); err != nil {
			t.Fatal(err)
		}
	}
	look("erase", "session", id, "--wait=false")
	eventually(t, "the member has purged", func() bool { look("erase", "show", erasure.ID); return len(erasure.Members) > 0 }, s)
	for range 50 { // it would be done in no time
		if look("erase", "show", erasure.ID); erasure.State == "done" {
			t.Error("there is a receipt while the registry is being told of the session")
			break
		}
	}
	close(release)
	eventually(t, "the erasure is done", func() bool { look("erase", "show", erasure.ID); return erasure.State == "done" }, s)
	if out := execute(t, "", "registry", "usage", id, "--address", s.api); out.code == exitOK {
		t.Errorf("the registry knows the session: %s", out.out)
	}
}

func TestRegistrySettingsAreChecked(t *testing.T) {
	for name, test := range map[string]struct {
		args []string
		env  map[string]string
		want string
	}{
		"no URL":    {[]string{"--registry-url", "registry"}, nil, "--registry-url"},
		"key alone": {nil, map[string]string{config.RegistryKeyVariable: "x"}, "set --registry-url"},
		"no file":   {[]string{"--registry-url", "http://a", "--registry-api-key-file", filepath.Join(t.TempDir(), "key")}, nil, "--registry-api-key-file"},
	} {
		if r := serverRun(t, test.env, append(test.args, "--print-config")...); r.code == exitOK || !strings.Contains(r.err, test.want) {
			t.Errorf("%s: %+v", name, r)
		}
	}
}

func TestTheRegistryCountsLateTokensOnce(t *testing.T) {
	env := map[string]string{"REGISTRY_URL": newRegistry(t).URL, config.RegistryKeyVariable: keyForTests}
	s := startDevWith(t, env, "--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	session := converse(t, s.api)
	const second = `{"role":"user","content":"q1"},{"role":"assistant","content":"a1"},{"role":"user","content":"q2"}`
	const third = second + `,{"role":"assistant","content":"a2"},{"role":"user","content":"q3"}`
	for _, step := range []struct{ call, total string }{
		{`"call_id":"3","input":[` + third + `],"output":"a3","usage":{"prompt_tokens":100}`, "140"},
		{`"call_id":"1","input":"q1","output":"a1","usage":{"prompt_tokens":10}`, "150"},
		{`"call_id":"2","usage":{"prompt_tokens":20}`, "170"},
		{`"call_id":"2","input":[` + second + `],"output":"a2"`, "170"},
	} {
		if out := execute(t, `{"session_id":"`+session+`",`+step.call+`}`, "record", "--address", s.api); out.code != exitOK {
			t.Fatalf("%+v", out)
		}
		eventually(t, "the registry has "+step.total+" tokens", func() bool {
			return strings.Contains(s.must(t, "registry", "status"), " 0 events") &&
				strings.Contains(execute(t, "", "registry", "usage", session, "--address", s.api).out, "total tokens       "+step.total)
		}, s)
	}
}

// totals returns the number of reports and their tokens, over all sessions.
func (r *aRegistry) totals(t *testing.T) (reports, tokens int64) {
	t.Helper()
	req := httptest.NewRequest(http.MethodGet, "/api/v1/usage", nil)
	req.Header.Set("Authorization", "Bearer "+keyForTests)
	reply := httptest.NewRecorder()
	r.Config.Handler.ServeHTTP(reply, req)
	var list struct{ Usage []registryserver.Usage }
	if err := json.Unmarshal(reply.Body.Bytes(), &list); err != nil {
		t.Fatal(err)
	}
	for _, u := range list.Usage {
		reports += u.Reports
		tokens += u.TotalTokens
	}
	return reports, tokens
}

func TestTheRegistryGetsEveryCallAndCountsAMovedOneOnce(t *testing.T) {
	r := newRegistry(t)
	env := map[string]string{"REGISTRY_URL": r.URL, config.RegistryKeyVariable: keyForTests}
	s := startDevWith(t, env, "--data-dir", t.TempDir(), "--grpc-port", "0", "--metrics-port", "0")
	const (
		call = `"spanId":"2222222222222222","parentSpanId":"1111111111111111","attributes":[
			{"key":"gen_ai.operation.name","value":{"stringValue":"chat"}},{"key":"gen_ai.request.model","value":{"stringValue":"m"}}`
		usage = `,{"key":"gen_ai.usage.input_tokens","value":{"intValue":20}}`
		// A root moves the call of its trace to the session k.
		root = `"spanId":"1111111111111111","attributes":[{"key":"session.id","value":{"stringValue":"k"}}`
	)
	for _, step := range []struct {
		trace           int
		span            string
		reports, tokens int64
	}{
		{1, call, 1, 0},
		{1, root, 1, 0},
		{2, call + usage, 2, 20},
		{2, root, 2, 20},
		{3, call, 3, 20},
		{3, call + usage, 4, 40},
		{3, root, 4, 40},
		{4, call, 5, 40},
	} {
		body := fmt.Sprintf(`{"resourceSpans":[{"scopeSpans":[{"spans":[{"traceId":"%032d",%s]}]}]}]}`, step.trace, step.span)
		reply, err := r.Client().Post("http://"+s.api+"/v1/traces", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		_ = reply.Body.Close()
		if reply.StatusCode != http.StatusOK {
			t.Fatalf("%+v: %s", step, reply.Status)
		}
		eventually(t, fmt.Sprintf("the registry has %+v", step), func() bool {
			reports, tokens := r.totals(t)
			return reports == step.reports && tokens == step.tokens
		}, s)
	}
}
