package compat

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A writeCase writes to an empty tenant and reads the result. It needs no assertions: every answer is compared.
type writeCase func(w *writer)

func writeCases(t *testing.T) map[string]writeCase {
	cases := maps.Clone(recordingCases)
	maps.Copy(cases, importCases)
	maps.Copy(cases, capturedCases(t))
	maps.Copy(cases, sampleCases(t))
	return cases
}

// compareWrites runs each case on a server of each binary, and compares the transcripts.
func compareWrites(t *testing.T, release program, cases map[string]writeCase, corrected map[string]corrections) {
	names := slices.Sorted(maps.Keys(cases))
	empty := createTenants(t, release, len(names))
	serve := func(p program) server {
		dir := t.TempDir()
		createVault(t, dir)
		s := p.serveCopy(t, empty, slices.Concat(vaultArgs(dir), extractionArgs(t), evaluationArgs(t), []string{"--log-level", "error"})...)
		s.client.retry(t, "cluster", "finalize")
		return s
	}
	releaseServer := serve(release)
	buildServer := serve(current)
	for i, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tenant := caseTenant(i)
			dir := t.TempDir()
			start := time.Now()
			want := releaseServer.runCase(t, cases[name], tenant, dir)
			got := buildServer.runCase(t, cases[name], tenant, dir)
			failWith(t, newMatcher(start, time.Now()).compare(name, want, got, corrected[name]))
			failWith(t, corrected[name].unused())
		})
	}
}

func caseTenant(i int) string { return fmt.Sprint("case-", i) }

// createTenants returns a data directory with empty tenants. Its copies share their secrets, so their digests are comparable.
func createTenants(t *testing.T, release program, count int) string {
	dir := t.TempDir()
	node := release.startNode(t, dir, timeless...)
	for i := range count {
		api{address: node.Address()}.post(t, "/v1/tenants", `{"name": %q}`, caseTenant(i))
	}
	must(t, node.Stop(t.Context()))
	return dir
}

// A writer is a case's client of one server. Its API is a proxy that selects the tenant and transcribes the answers.
type writer struct {
	shop
	server server
	dir    string

	mu         sync.Mutex
	transcript transcript
}

func (s server) runCase(t *testing.T, run writeCase, tenant, dir string) transcript {
	w := &writer{server: server{s.client.with("MEMORY_GRAPH_TENANT=" + tenant), s.address}, dir: dir}
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(&url.URL{Scheme: "http", Host: s.address})
			r.Out.Header.Set("Memory-Graph-Tenant", tenant)
			r.Out.Header.Set("Accept-Encoding", "identity")
		},
		ModifyResponse: w.transcribeResponse,
	})
	defer proxy.Close()
	w.shop = shop{t, api{address: proxy.Listener.Addr().String()}, "ada"}
	run(w)
	return w.transcript
}

func (w *writer) transcribeResponse(response *http.Response) error {
	original := response.Body
	body, err := io.ReadAll(original)
	if err != nil {
		return err
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	w.transcribe(response.Request.Method+" "+response.Request.URL.RequestURI(), answer{response.StatusCode, string(body)})
	return original.Close()
}

func (w *writer) transcribe(request string, a answer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.transcript.add(request, a)
}

// try sends a request that may be refused.
func (w *writer) try(method, path, body string) {
	w.api.exchange(w.t, method, w.expand(path), w.expand(body))
}

// read gets each of the paths, which white space separates.
func (w *writer) read(paths string) {
	w.t.Helper()
	for _, path := range strings.Fields(paths) {
		w.get(path)
	}
}

// readAll reads the tenant's records, the lists and totals that are derived from them, and the context of each call.
func (w *writer) readAll() {
	w.try("GET", "/v1/export", "")
	w.read(`/v1/session-summaries /v1/traces /v1/spans /v1/tool-invocations /v1/scores /v1/memories
		/v1/usage?group_by=model&group_by=user`)
	for _, call := range list(w.get("/v1/calls"), "calls") {
		w.try("GET", fmt.Sprint("/v1/responses/", field(call, "response_id"), "/context"), "")
	}
}

// importPath imports a file or a directory with the server's own binary. The import may fail.
func (w *writer) importPath(path string, flags ...string) answer {
	result := w.server.runCommand(w.t, append([]string{"import", path}, flags...))
	w.transcribe("$ import "+filepath.Base(path), result)
	return result
}

// importText imports a file with the given name and text, which must succeed.
func (w *writer) importText(name, text string, flags ...string) {
	w.t.Helper()
	if result := w.importPath(writeFile(w.t, filepath.Join(w.dir, name), text), flags...); result.failed() {
		w.t.Errorf("%s: the import of %s exits with %d: %s", w.server.client.path, name, result.status, result.text)
	}
}

// eraseUser previews an erasure, runs it and waits for its end. The receipt is specific to the server, and not compared.
func (w *writer) eraseUser(user string) {
	w.post("/v1/erasure-preview", `{"erasure": {"user": %q}}`, user)
	w.server.client.run(w.t, "erase", "--user", user)
}
