package compat

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
)

// siteKey is the API key of the registry and vault servers.
const siteKey = "0123456789abcdef0123456789abcdef"

// nodeRoutes are those of the metrics port.
var nodeRoutes = []string{"GET /", "GET /metrics", "GET /health", "GET /ready", "GET /debug/pprof/"}

// apiRoutes are the routes of the API port that its OpenAPI document does not list.
var apiRoutes = []string{
	"GET /openapi.json", "GET /swagger", "GET /redoc", "POST /mcp",
	"POST /v1/traces", "POST /v1/logs", "POST /api/public/otel/v1/traces", "POST /api/public/otel/v1/logs",
	"GET /ui/", "GET /ui/signin", "GET /ui/sessions", "GET /ui/search", "GET /ui/memories", "GET /ui/usage",
	"GET /ui/cluster", "GET /ui/audit", "GET /ui/tenants", "GET /ui/t/default/sessions",
	"GET /ui/scores", "GET /ui/quarantines", "GET /ui/cache", "GET /ui/calls", "GET /ui/tool-calls", "GET /ui/prompts",
	"GET /ui/datasets", "GET /ui/dataset-runs", "GET /ui/health", "GET /ui/changes", "GET /ui/traces", "GET /ui/review",
	"GET /ui/senders", "POST /v1/metrics", "GET /ui/graph",
	"GET /ui/settings", "GET /ui/erasures", "GET /ui/download/calls?format=csv", "GET /ui/judge", "GET /ui/new-judge",
}

// langfuseRoutes are those below /api/public.
var langfuseRoutes = []string{
	"GET /health", "GET /projects", "POST /ingestion",
	"GET /traces", "GET /traces/ID", "GET /sessions", "GET /sessions/ID",
	"GET /observations", "GET /v2/observations", "GET /observations/ID",
	"POST /scores", "GET /scores", "GET /v2/scores", "GET /v3/scores", "GET /scores/ID", "GET /v2/scores/ID", "DELETE /scores/ID",
	"POST /score-configs", "GET /score-configs", "GET /score-configs/ID", "PATCH /score-configs/ID",
	"POST /prompts", "GET /prompts", "POST /v2/prompts", "GET /v2/prompts", "GET /v2/prompts/ID", "DELETE /v2/prompts/ID",
	"PATCH /v2/prompts/ID/versions/1",
	"POST /media", "GET /media/ID", "PATCH /media/ID", "PUT /media-content", "GET /media-content",
	"POST /datasets", "POST /v2/datasets", "GET /v2/datasets", "GET /v2/datasets/ID",
	"POST /dataset-items", "GET /dataset-items", "GET /dataset-items/ID", "DELETE /dataset-items/ID",
	"POST /dataset-run-items", "GET /dataset-run-items", "GET /experiments", "GET /experiment-items",
	"GET /datasets/ID/runs", "GET /datasets/ID/runs/ID", "DELETE /datasets/ID/runs/ID",
}

// sites are the HTTP servers that the program has besides the node, by command.
var sites = map[string]struct {
	keyVariable string
	routes      []string
}{
	"registry-server": {"REGISTRY_API_KEY", []string{
		"GET /health", "GET /metrics",
		"GET /api/v1/models", "POST /api/v1/models", "GET /api/v1/models/ID", "PUT /api/v1/models/ID",
		"GET /api/v1/sessions", "POST /api/v1/sessions", "GET /api/v1/sessions/ID", "DELETE /api/v1/sessions/ID",
		"PUT /api/v1/sessions/ID/status", "GET /api/v1/sessions/ID/usage",
		"GET /api/v1/usage", "POST /api/v1/usage", "GET /api/v1/usage/ID",
	}},
	"vault-server": {"VAULT_API_KEY", []string{
		"GET /health", "GET /metrics", "POST /api/v1/policies",
		"GET /api/v1/archive", "POST /api/v1/archive", "POST /api/v1/archive/batch", "GET /api/v1/archive/ID",
		"DELETE /api/v1/archive/ID", "PUT /api/v1/archive/ID/policy", "PUT /api/v1/archive/ID/manifest",
	}},
}

func observeRoutes(t *testing.T, p program) []string {
	node := p.startNode(t, t.TempDir(), append(evaluationArgs(t), "--in-memory", "--pprof")...)
	url := "http://" + node.Address()
	routes := slices.Clone(apiRoutes)
	for _, route := range langfuseRoutes {
		routes = append(routes, strings.Replace(route, " ", " /api/public", 1))
	}
	// Every documented route refuses an unknown parameter with 400, so these requests change and stream nothing.
	for route := range documentedRoutes(openAPI(t, url)) {
		routes = append(routes, route+"?unknown=1")
	}
	observed := slices.Concat(probeRoutes(t, "dev", "http://"+node.MetricsAddress(), nodeRoutes),
		probeRoutes(t, "api", url, routes), probeRecordPages(t, p, node.Address()))
	for command, s := range sites {
		observed = append(observed, probeRoutes(t, command, startSite(t, p, command), s.routes)...)
	}
	return observed
}

// probeRecordPages requests the console's pages of one record. Without a record they are 404, like an unknown page.
func probeRecordPages(t *testing.T, p program, address string) (observed []string) {
	a := api{address: address}
	call := a.post(t, "/v1/calls", `{"input": "Is it raining?", "output": "No."}`)
	response := field(call, "response_id")
	root := span{"page", rootSpan, ""}
	sendSpan(t, a, root, "gen_ai.operation.name", "chat", "gen_ai.prompt", "Is it cold?", "gen_ai.completion", "No.")
	create := func(path, body string) any { return field(a.post(t, path, "%s", body), "id") }
	dataset := create("/v1/datasets", `{"name": "cases"}`)
	item := create("/v1/dataset-items", `{"dataset": "cases", "input": "a"}`)
	run := a.post(t, "/v1/dataset-runs", `{"run": {"dataset": "cases", "name": "v1"}}`)
	ask(t, a, "chat", `{"user": "ines"}`, questions["ines"])
	ask(t, a, "title", `{}`, "Write a title for: "+questions["ines"])
	for page, id := range map[string]any{
		"/ui/sessions/ID":                 field(call, "session_id"),
		"/ui/sessions/ID/graph":           field(call, "session_id"),
		"/ui/nodes/ID":                    response,
		"/ui/context/ID":                  response,
		"/ui/context/ID/diff?with=ID":     response,
		"/ui/dataset-results?baseline=ID": field(run, "run", "id"),
		"/ui/try?call=ID":                 response,
		"/ui/cause?call=ID":               response,
		"/ui/why/ID":                      response,
		"/ui/traces/ID":                   root.traceID(),
		"/project/default/traces/ID":      root.traceID(),
		"/ui/memories/ID":                 create("/v1/memories", `{"namespace": ["a"], "text": "Prefers tea"}`),
		"/ui/quarantines/ID":              create("/v1/quarantines", fmt.Sprintf(`{"node_id": %q, "reason": "wrong"}`, response)),
		"/ui/erasures/ID":                 beginErasure(t, p.at(address), "ines"),
		"/ui/datasets/ID":                 dataset,
		"/ui/dataset-items/ID":            item,
		"/ui/dataset-items/ID/edit":       item,
		"/ui/datasets/ID/new-item":        dataset,
		"/ui/upload?dataset=ID":           "cases",
		"/ui/run?name=ID&version=1":       "greet",
		"/ui/prompt?name=ID":              field(a.post(t, "/v1/prompts", `{"name": "greet", "text": "Hello"}`), "name"),
	} {
		status, mediaType, _ := request(t, "GET", "http://"+address+strings.ReplaceAll(page, "ID", fmt.Sprint(id)), "")
		observed = append(observed, fmt.Sprintf("api GET %s: %d %s", page, status, mediaType))
	}
	return observed
}

// probeRoutes lists the status and media type with which each route answers an empty request. The media type
// distinguishes an unknown ID (404, JSON) from an unknown route (404, plain text). On the API port both are JSON, and
// the reason distinguishes them.
func probeRoutes(t *testing.T, server, url string, routes []string) (observed []string) {
	for _, route := range routes {
		method, path, _ := strings.Cut(route, " ")
		key := siteKey
		if server == "api" { // an open server refuses a key that it does not know
			key = ""
		}
		status, mediaType, body := request(t, method, url+path, key)
		if status == http.StatusNotFound && strings.Contains(body, "NO_ROUTE") {
			continue
		}
		observed = append(observed, strings.TrimSpace(fmt.Sprintf("%s %s: %d %s", server, route, status, mediaType)))
	}
	return observed
}

// startSite starts one of the sites with siteKey in its variable, and returns its URL.
func startSite(t *testing.T, p program, command string) string {
	p = p.with(sites[command].keyVariable + "=" + siteKey)
	cmd := p.command(bounded(t), command, "--addr", "127.0.0.1:0", "--data-dir", t.TempDir())
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test's context kills it
	var address string
	if _, err := fmt.Fscanf(bufio.NewReader(stdout), "ready http=%s", &address); err != nil {
		t.Fatalf("%s printed no ready line: %v", command, err)
	}
	return "http://" + address
}

func request(t *testing.T, method, url, key string) (status int, mediaType, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(bounded(t), method, url, nil)
	must(t, err)
	if key != "" {
		req.Header.Set("Authorization", "Bearer "+key)
	}
	reply, err := http.DefaultClient.Do(req)
	must(t, err)
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	must(t, err)
	mediaType, _, _ = strings.Cut(reply.Header.Get("Content-Type"), ";")
	return reply.StatusCode, mediaType, string(text)
}

func TestRouteGuardReportsRemovedRoutes(t *testing.T) {
	empty := httptest.NewServer(http.NewServeMux())
	defer empty.Close()
	want := baseline(t, "routes")
	var observed []string
	for _, line := range want {
		probe, _, _ := strings.Cut(line, ": ")
		server, route, _ := strings.Cut(probe, " ")
		observed = append(observed, probeRoutes(t, server, empty.URL, []string{route})...)
	}
	if !slices.Equal(missing(want, observed), want) {
		t.Errorf("a server without routes: got only %q reported, want %q", missing(want, observed), want)
	}
}

func TestRouteGuardDistinguishesUnknownRoutesFromUnknownIDs(t *testing.T) {
	url := "http://" + current.startNode(t, t.TempDir(), "--in-memory").Address()
	got := probeRoutes(t, "api", url, []string{"GET /api/public/scores/ID", "GET /api/public/absent/ID"})
	if want := []string{"api GET /api/public/scores/ID: 404 application/json"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
