package clitest

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// sendLocal sends an HTTP request that asks for local consistency, in a header unless the path does, and returns the reply.
func sendLocal(t *testing.T, s *devServer, method, path, body string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "http://"+s.api+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	if !strings.Contains(path, "consistency=") {
		req.Header.Set("memory-graph-consistency", "local")
	}
	req.Close = true
	reply, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer reply.Body.Close()
	text, err := io.ReadAll(reply.Body)
	if err != nil {
		t.Fatal(err)
	}
	return reply.Status + " " + string(text)
}

// debugBundleText runs `cluster debug`, and returns the names and contents of the files, the profiles decompressed.
func debugBundleText(t *testing.T, s *devServer, cpuProfile string) string {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	unzip := func(r io.Reader) io.Reader {
		plain, err := gzip.NewReader(r)
		check(err)
		return plain
	}
	path := filepath.Join(t.TempDir(), "bundle.tar.gz")
	s.must(t, "cluster", "debug", path, "--cpu-profile", cpuProfile)
	wantAllIn(t, execute(t, "", "cluster", "debug", path, "--address", s.api).err, "exists")
	file, err := os.Open(path)
	check(err)
	defer file.Close()
	var all strings.Builder
	for archive := tar.NewReader(unzip(file)); ; {
		header, err := archive.Next()
		if err == io.EOF {
			return all.String()
		}
		check(err)
		var content io.Reader = archive
		if strings.HasSuffix(header.Name, ".pprof") {
			content = unzip(archive)
		}
		all.WriteString(header.Name + "\n")
		_, err = io.Copy(&all, content)
		check(err)
	}
}

func wantAllIn(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("got %.600q, want %q in it", got, part)
		}
	}
}

func TestDiagnosticsAndLocalReadsNeedNoQuorum(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	writeFile(t, secret, goodSecret+"-canary\n")
	n1 := startHere(t, nil, "server", nodeFlags(t, "n1", secret, "--bootstrap-expect", "1", "--dead-voter-delay", "7m",
		"--backup-to", "file://"+t.TempDir(), "--redoc-url", "https://127.0.0.1/canary/redoc.js")...)
	n2 := startHere(t, nil, "server", nodeFlags(t, "n2", secret, "--join", n1.gossip)...)
	n2.must(t, "cluster", "promote", "n2")
	n1.must(t, "tenant", "create", "canary")
	for path, body := range map[string]string{
		"/v1/prompts":  `{"name":"waiter","text":"Offer canary tea.","labels":["production"]}`,
		"/v1/memories": `{"key":"drink","text":"Likes canary tea"}`,
		"/v1/calls":    `{"session_key":"canary","model":"canary","input":"Some canary tea?","output":"Yes."}`,
	} {
		wantAllIn(t, sendLocal(t, n2, "POST", path, body), "200 OK")
	}
	eventually(t, "the health report names the missing setting", func() bool {
		return strings.Contains(execute(t, "", "cluster", "health", "--address", n1.api).out, "set --backup-to")
	}, n1, n2)
	wantAllIn(t, sendLocal(t, n2, "GET", "/v1/ready", ""), "204")
	members := statusOf(t, n2).Members
	whole := debugBundleText(t, n2, "0")
	wantAllIn(t, whole, members[0].ID+"/heap.pprof", members[1].ID+"/goroutines.txt", "dead-voter-delay: 7m",
		`memory_graph_health_check{check="jobs"} 0`, `tenant="redacted-`)
	_, metrics := get(t, n2.metrics, "/metrics")
	wantAllIn(t, metrics, `tenant="canary"`)

	n1.stop(t)
	eventually(t, "the probe fails", func() bool { return strings.HasPrefix(sendLocal(t, n2, "GET", "/v1/ready", ""), "503") }, n2)
	wantAllIn(t, sendLocal(t, n2, "GET", "/v1/ready?unready=403", ""), "403")
	partial := debugBundleText(t, n2, "1s")
	wantAllIn(t, partial, "missing.txt\n"+members[0].ID, members[1].ID+"/cpu.pprof", `memory_graph_health_check{check="read"} 0`)
	for line := range strings.Lines(whole + partial) {
		if strings.Contains(line, "canary") {
			t.Errorf("the bundle holds %.300q", line)
		}
	}
	wantLocalReads(t, n2)
}

func wantLocalReads(t *testing.T, s *devServer) {
	toolCall := func(name, arguments string) string {
		return `{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"` + name + `","arguments":` + arguments + "}}\n"
	}
	const initialize = `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18"}}` + "\n"
	run := func(stdin string, args ...string) string {
		r := execute(t, stdin, append(args, "--consistency", "local", "--address", s.api)...)
		return r.out + r.err
	}
	for _, call := range []string{
		toolCall("recall", `{"query":"canary"}`), toolCall("list_memories", `{}`), toolCall("get_session", `{"session":"canary"}`),
	} {
		wantAllIn(t, sendLocal(t, s, "POST", "/mcp", call), "canary tea")
		wantAllIn(t, sendLocal(t, s, "POST", "/mcp?consistency=local", call), "canary tea")
		wantAllIn(t, run(initialize+call, "mcp"), "canary tea")
	}
	wantAllIn(t, sendLocal(t, s, "POST", "/mcp?consistency=locl", initialize), "400", "locl")
	wantAllIn(t, sendLocal(t, s, "GET", "/v1/prompts/waiter", ""), "canary tea")
	wantAllIn(t, sendLocal(t, s, "GET", "/api/public/v2/prompts/waiter", ""), "canary tea")
	wantAllIn(t, run("", "prompt", "get", "waiter"), "canary tea")
	wantAllIn(t, run(`{"prompt":"canary"}`, "mcp", "hook"), "canary tea")
	// With a local read, this tool would find nothing to delete and report success.
	wantAllIn(t, sendLocal(t, s, "POST", "/mcp", toolCall("delete_entities", `{"entityNames":["Ada"]}`)), "no leader")
}
