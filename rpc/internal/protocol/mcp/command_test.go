//go:build unix

package mcp_test

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

// awaitExit returns when no local server runs in dir.
func awaitExit(t *testing.T, dir string) {
	t.Helper()
	f, err := os.Open(filepath.Join(dir, "server.lock"))
	check(t, err)
	defer f.Close()
	check(t, syscall.Flock(int(f.Fd()), syscall.LOCK_SH))
}

func serverPID(t *testing.T, dir string) int {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, "data", "LOCK"))
	check(t, err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(t, err)
	return pid
}

func TestAgentsShareALocalServerThatOutlivesEachOfThem(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "local")
	args := []string{"mcp", "--local-dir", dir, "--local-idle", "100ms"}
	t.Cleanup(func() { awaitExit(t, dir) })
	agents, commands := make([]agent, 3), make([]*exec.Cmd, 3)
	var wg sync.WaitGroup
	for i := range agents {
		commands[i] = exec.Command(binary, args...)
		commands[i].Env, commands[i].SysProcAttr = []string{"TLS_CERT_PATH=/meant/for/another/program"}, &syscall.SysProcAttr{Setpgid: true}
		wg.Go(func() { agents[i] = connect(t, &sdk.CommandTransport{Command: commands[i]}) })
	}
	if wg.Wait(); t.Failed() {
		return
	}
	agents[0].call("create_entities", person("Ada", "drinks oolong"))
	first := serverPID(t, dir)
	ready, err := os.ReadFile(filepath.Join(dir, "ready"))
	check(t, err)
	wantStatus(t, 401, strings.TrimPrefix(strings.Fields(string(ready))[1], "grpc=")+"/mcp", listTools)
	for _, path := range []string{dir, filepath.Join(dir, "key")} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s is not private: %v", path, err)
		}
	}

	for _, cmd := range commands[:2] {
		check(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
	}
	agents[2].call("add_observations", observe("Ada", "second"))
	if pid := serverPID(t, dir); pid != first {
		t.Errorf("the server changed from process %d to %d", first, pid)
	}
	check(t, syscall.Kill(first, syscall.SIGKILL))
	agents[2].call("add_observations", observe("Ada", "third"))
	agents[2].call("read_graph", obj{}, `["drinks oolong","second","third"]`)
	check(t, agents[2].Close())
	awaitExit(t, dir)

	hook := append([]string{"mcp", "hook"}, args[1:]...)
	wantCommand(t, 0, "drinks oolong", `{"session_id": "abc", "prompt": "Who drinks oolong?"}`, hook...)
}

func TestALocalServerGetsTheSettingsOfTheLocalModel(t *testing.T) {
	t.Parallel()
	asked := make(chan struct{})
	notice := sync.OnceFunc(func() { close(asked) })
	hub := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		notice()
		http.NotFound(w, r)
	}))
	defer hub.Close()
	dir := filepath.Join(t.TempDir(), "local")
	cmd := exec.Command(binary, "mcp", "--local-dir", dir, "--local-idle", "100ms", "--local-embeddings", "--local-embeddings-dir", "model")
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"HF_ENDPOINT=" + hub.URL}
	t.Cleanup(func() { awaitExit(t, dir) })
	connect(t, &sdk.CommandTransport{Command: cmd})
	select {
	case <-asked:
	case <-time.After(time.Minute):
		t.Fatal("the local server does not download the model")
	}
	_, err := os.Stat(filepath.Join(cmd.Dir, "model"))
	check(t, err)
}

func TestALocalServerThatCannotStartSaysWhy(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	check(t, os.Chmod(dir, 0o777))
	wantCommand(t, 1, "chmod 700", "", "mcp", "--local-dir", dir)
	check(t, os.Chmod(dir, 0o700))
	check(t, os.WriteFile(filepath.Join(dir, "config.yaml"), []byte("no-such-setting: 1\n"), 0o600))
	wantCommand(t, 1, "no-such-setting", "", "mcp", "--local-dir", dir)
}

func TestTheHookIsSilentOrFailsWithoutBlockingThePrompt(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	wantCommand(t, 0, "", "", "memory", "put", "Ada drinks oolong", "--address", address)
	for _, prompt := range []string{"", "?", "Rotate the certificate", strings.Repeat("é", 50_000)} {
		if out, code := runCommand(t, `{"prompt": "`+prompt+`"}`, "mcp", "hook", "--address", address); out != "" || code != 0 {
			t.Errorf("%.30q: got exit code %d and %q", prompt, code, out)
		}
	}
	wantCommand(t, 1, `"prompt"`, "oolong", "mcp", "hook", "--address", address)
	wantCommand(t, 1, "api-key-file", "{}", "mcp", "hook", "--address", address, "--api-key-file", filepath.Join(t.TempDir(), "absent"))
}

func TestImportMergesAValidFileAndNothingElse(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	command := []string{"mcp", "import", "-", "--address", address}
	const ada = `{"type":"entity","name":"Ada","entityType":"person","observations":["%s"]}`
	file := "\ufeff" + fmt.Sprintf(ada+"\r\n\r\n"+ada, "a", "b") + `{"type":"relation","from":"Ada","to":"Bob","relationType":"knows"}` + "\n"
	for _, bad := range []string{`{"type":"entity"`, `{"type":"note"}`, `{"type":"entity","name":"a","entityType":""}`, fmt.Sprintf(ada, "\xe9")} {
		wantCommand(t, 1, "line 4", file+bad, command...)
	}
	wantCommand(t, 0, "entities: 2 read, 1 created or extended; relations: 1 read, 1 created", file, command...)
	wantCommand(t, 0, "entities: 2 read, 0 created or extended; relations: 1 read, 0 created", file, command...)
	connectHTTP(t, address+"/mcp", nil).call("read_graph", obj{}, `"observations":["a","b"]`, `"to":"Bob"`)

	var large strings.Builder // more than one request or reply can hold
	for i := range 5 {
		fmt.Fprintf(&large, `{"type":"entity","name":"%d","entityType":"","observations":["%s"]}`, i, strings.Repeat(" ", 900_000))
	}
	wantCommand(t, 0, "5 read, 5 created", large.String(), command...)
	wantCommand(t, 0, "5 read, 0 created", large.String(), command...)

	var many strings.Builder // more than the result of a tool repeats
	for i := range 100 {
		fmt.Fprintf(&many, `{"type":"relation","from":"Ada","to":"%d","relationType":"knows"}`, i)
	}
	wantCommand(t, 0, "relations: 100 read, 100 created", many.String(), command...)
}

// Messages of a client on standard input.
const (
	handshake = `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"a","version":"1"}}}
{"jsonrpc":"2.0","method":"notifications/initialized"}`
	subscribe = `{"jsonrpc":"2.0","id":2,"method":"resources/subscribe","params":{"uri":"memory://knowledge-graph"}}`
	createAda = `{"jsonrpc":"2.0","id":3,"method":"tools/call","params":{"name":"create_entities","arguments":{"entities":[{"name":"Ada","entityType":"","observations":[]}]}}}`
)

func TestStdioSurvivesBadLinesAndAnswersBeforeItExits(t *testing.T) {
	t.Parallel()
	input := handshake + `

not JSON
` + strings.Repeat("x", 5<<20) + `
{"jsonrpc":"2.0","id":71,"method":"ping","params":{"a":"` + strings.Repeat("x", 5<<20) + `"}}
{"method":"ping","params":{"id":1,"a":"` + strings.Repeat("x", 5<<20) + `"},"jsonrpc":"2.0","id":"last"}
` + subscribe + "\n" + createAda
	out := wantCommand(t, 0, `"id":3,"result"`, input, "mcp", "--address", startServer(t))
	for line := range strings.Lines(out) {
		if decode[obj](t, line)["jsonrpc"] != "2.0" {
			t.Errorf("%q is no message", line)
		}
	}
	if strings.Count(out, "-32700") != 4 || !strings.Contains(out, `bytes"},"id":71`) || !strings.Contains(out, `bytes"},"id":"last"`) {
		t.Errorf("got %s", out)
	}
}

// Calls run concurrently, so a subscription covers only the writes that are sent after its answer.
func TestStdioNotifiesASubscriber(t *testing.T) {
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), binary, "mcp", "--address", startServer(t))
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	_, err = fmt.Fprintln(in, handshake+"\n"+subscribe)
	check(t, err)

	notifications := 0
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		message := decode[obj](t, lines.Text())
		switch {
		case message["id"] == 2.0:
			_, err = fmt.Fprintln(in, createAda)
			check(t, err)
			check(t, in.Close())
		case message["method"] == "notifications/resources/updated":
			notifications++
		}
	}
	check(t, lines.Err())
	check(t, cmd.Wait())
	if notifications != 1 {
		t.Errorf("got %d notifications, want 1", notifications)
	}
}
