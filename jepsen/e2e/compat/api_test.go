package compat

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// api is a client of a node's HTTP API. The key may be empty.
type api struct{ address, key string }

// exchange sends a JSON request.
func (a api) exchange(t *testing.T, method, path, body string) (status int, reply string) {
	t.Helper()
	req, err := http.NewRequestWithContext(bounded(t), method, "http://"+a.address+path, strings.NewReader(body))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	if strings.HasPrefix(path, "/mcp") {
		req.Header.Set("Accept", "application/json, text/event-stream")
	}
	if a.key != "" {
		req.Header.Set("Authorization", "Bearer "+a.key)
	}
	response, err := http.DefaultClient.Do(req)
	must(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	must(t, err)
	return response.StatusCode, string(text)
}

// try is exchange with a decoded reply.
func (a api) try(t *testing.T, method, path, body string) (status int, reply any) {
	t.Helper()
	status, text := a.exchange(t, method, path, body)
	all := values(t, text)
	if len(all) != 1 {
		t.Fatalf("%s %s: status %d, want one JSON value in %q", method, path, status, text)
	}
	return status, all[0]
}

func (a api) send(t *testing.T, method, path, body string) any {
	t.Helper()
	status, reply := a.try(t, method, path, body)
	if status != http.StatusOK {
		t.Fatalf("%s %s: status %d: %v", method, path, status, reply)
	}
	return reply
}

// retry repeats a request that an election or the rebuild of an index has failed.
func (a api) retry(t *testing.T, method, path, body string) (reply any) {
	t.Helper()
	var status int
	eventually(t, stepTimeout, func() bool {
		status, reply = a.try(t, method, path, body)
		return status != http.StatusServiceUnavailable && status != http.StatusGatewayTimeout
	})
	alreadyDeleted := method == "DELETE" && status == http.StatusNotFound
	if status != http.StatusOK && !alreadyDeleted {
		t.Fatalf("%s %s: status %d: %v", method, path, status, reply)
	}
	return reply
}

func (a api) get(t *testing.T, format string, args ...any) any {
	t.Helper()
	return a.send(t, "GET", fmt.Sprintf(format, args...), "")
}

func (a api) post(t *testing.T, path, format string, args ...any) any {
	t.Helper()
	return a.send(t, "POST", path, fmt.Sprintf(format, args...))
}

// mcp calls a JSON-RPC method at /mcp with the given query string, and returns its result.
func (a api) mcp(t *testing.T, query, method, params string) any {
	t.Helper()
	reply := a.post(t, "/mcp"+query, `{"jsonrpc": "2.0", "id": 1, "method": %q, "params": %s}`, method, params)
	if field(reply, "result") == nil || field(reply, "result", "isError") == true {
		t.Fatalf("MCP %s %s: %v", method, params, reply)
	}
	return field(reply, "result")
}

// list is field for an array, and object for an object. Both return nil for anything else.
func list(value any, path ...string) []any {
	items, _ := field(value, path...).([]any)
	return items
}

func object(value any, path ...string) map[string]any {
	members, _ := field(value, path...).(map[string]any)
	return members
}
