package mcp_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// binary is the program under test. The comparisons with other implementations are in jepsen/e2e/mcp.
var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "mcp")
	if err == nil {
		binary, err = cluster.Binary(context.Background(), dir)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

type obj = map[string]any

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startServer returns the address of a new server.
func startServer(t *testing.T, args ...string) string {
	t.Helper()
	n := cluster.New(cluster.Options{Binary: binary, InMemory: true, Args: args})
	check(t, n.Start(t.Context()))
	t.Cleanup(func() { check(t, n.Stop(context.WithoutCancel(t.Context()))) }) // a killed server writes no coverage counters
	return n.Address()
}

// runCommand returns the output of a command line, standard error included, and its exit code.
func runCommand(t *testing.T, stdin string, args ...string) (string, int) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), binary, args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

func wantCommand(t *testing.T, code int, part, stdin string, args ...string) string {
	t.Helper()
	out, got := runCommand(t, stdin, args...)
	if got != code || !strings.Contains(out, part) {
		t.Fatalf("%v: got exit code %d and %q, want %d and %q", args, got, out, code, part)
	}
	return out
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

type agent struct {
	t *testing.T
	*sdk.ClientSession
}

func connect(t *testing.T, transport sdk.Transport) agent {
	t.Helper()
	session, err := sdk.NewClient(&sdk.Implementation{Name: "test"}, nil).Connect(t.Context(), transport, nil)
	check(t, err)
	t.Cleanup(func() { _ = session.Close() }) // the test may have killed its peer
	return agent{t, session}
}

// connectHTTP lets edit change each request.
func connectHTTP(t *testing.T, url string, edit func(*http.Request)) agent {
	t.Helper()
	return connect(t, &sdk.StreamableClientTransport{Endpoint: "http://" + url, HTTPClient: &http.Client{
		Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
			if r = r.Clone(r.Context()); edit != nil {
				edit(r)
			}
			return http.DefaultTransport.RoundTrip(r)
		}),
	}})
}

// try returns the text of a tool's result.
func (a agent) try(tool string, arguments obj) (string, error) {
	result, err := a.CallTool(a.t.Context(), &sdk.CallToolParams{Name: tool, Arguments: arguments})
	if err != nil {
		return "", err
	}
	text := result.Content[0].(*sdk.TextContent).Text
	if result.IsError {
		return "", fmt.Errorf("%s: %s", tool, text)
	}
	return text, nil
}

// call requires a result with all the parts, and returns it without indentation.
func (a agent) call(tool string, arguments obj, parts ...string) string {
	a.t.Helper()
	text, err := a.try(tool, arguments)
	check(a.t, err)
	if compact := new(bytes.Buffer); json.Compact(compact, []byte(text)) == nil {
		text = compact.String()
	}
	for _, part := range parts {
		if !strings.Contains(text, part) {
			a.t.Errorf("%s: got %.2000s, want it to have %s", tool, text, part)
		}
	}
	return text
}

func (a agent) refused(tool string, arguments obj, part string) {
	a.t.Helper()
	if _, err := a.try(tool, arguments); err == nil || !strings.Contains(err.Error(), part) {
		a.t.Errorf("%s: got %v, want an error with %q", tool, err, part)
	}
}

func decode[T any](t *testing.T, text string) (value T) {
	t.Helper()
	check(t, json.Unmarshal([]byte(text), &value))
	return value
}

type graph struct {
	Entities []struct {
		Name         string
		Observations []string
	}
	Relations  []obj
	Truncated  string
	NextOffset int
}

func person(name string, observations ...string) obj {
	return obj{"entities": []obj{{"name": name, "entityType": "person", "observations": append([]string{}, observations...)}}}
}

func observe(name string, contents ...string) obj {
	return obj{"observations": []obj{{"entityName": name, "contents": contents}}}
}
