package deployment

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/conformance"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A service is a running cluster, as its clients see it.
type service struct {
	nodes []*container
	key   string
	// tls is nil for plaintext. Otherwise the metrics port uses it too.
	tls *tls.Config
}

func (s service) addresses(port string) (all []string) {
	for _, node := range s.nodes {
		all = append(all, node.ip+":"+port)
	}
	return all
}

// conform runs the conformance cases that share a server, each call through any node.
func (s service) conform(t *testing.T, except map[string]string) {
	target := conformance.Target{
		Addresses: s.addresses("50051"), MetricsAddresses: s.addresses("9090"), Size: len(s.nodes), Through: conformance.Random,
		Brief: true, Key: strings.TrimSpace(s.key), TLS: s.tls, Except: except,
	}
	t.Run("conformance", func(t *testing.T) { conformance.Run(t, target) })
}

// restartUnderLoad restarts the nodes one at a time, and waits only for each one's probe. No write may fail or be lost.
func (s service) restartUnderLoad(t *testing.T) {
	t.Helper()
	config := client.Config{TLS: s.tls, PlaintextAPIKey: true, APIKey: func() (string, error) { return strings.TrimSpace(s.key), nil }}
	c := must(config.Dial(s.addresses("50051")...))(t)
	defer func() { check(t, c.Close()) }()
	var written []string
	write := func() error {
		session, err := c.Graph().CreateSession(t.Context(), &graphpb.CreateSessionRequest{})
		written = append(written, session.GetId())
		return err
	}
	load, stop := context.WithCancel(t.Context())
	defer stop()
	failed := make(chan error, 1)
	go func() {
		err := write()
		for err == nil && workload.Pause(load, 20*time.Millisecond) == nil {
			err = write()
		}
		failed <- err
	}()
	for _, node := range slices.Backward(s.nodes) {
		node.stop(t)
		startAll(t, node)
	}
	stop()
	check(t, <-failed)
	for _, id := range written {
		must(c.Graph().GetSession(t.Context(), &graphpb.GetSessionRequest{SessionId: id}))(t)
	}
	t.Logf("%d writes during the restarts", len(written))
	s.nodes[0].awaitOutput(t, "cluster health", "")
	s.nodes[0].awaitOutput(t, "cluster digest", "")
}

// awaitOutput repeats a client command until it succeeds and prints want.
func (c *container) awaitOutput(t *testing.T, args, want string) {
	t.Helper()
	eventually(t, args, func() error {
		out, err := c.cli(t, args)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("no %q in:\n%s", want, out)
		}
		return err
	})
}

// doctorSeesTheNode requires that doctor, run in the container, finds the node from the container's settings. Its exit
// code also judges this machine's disk and clock, so it is ignored.
func (c *container) doctorSeesTheNode(t *testing.T) {
	t.Helper()
	out, _ := c.cli(t, "doctor")
	wantAll(t, out, "is running on "+c.ip, "3 voters are healthy", "the newest verified backup")
}

// recordCall records a model call, reads it back, and returns the id of its session.
func (c *container) recordCall(t *testing.T) string {
	t.Helper()
	cmd := c.exec(t.Context(), t, "/memory-graph", "record", "-o", "json")
	cmd.Stdin = strings.NewReader(`{"call_id": "call-1", "model": "m", "input": "Is it raining?", "output": "No.",
		"usage": {"prompt_tokens": 4711, "completion_tokens": 2}}`)
	recorded := decodeJSON[map[string]any](t, must(output(cmd))(t))
	c.awaitOutput(t, "context call-1", "Is it raining?")
	return fmt.Sprint(recorded["session_id"])
}

func (c *container) refusesCallsWithoutAKey(t *testing.T) {
	t.Helper()
	cmd := c.exec(t.Context(), t, "/memory-graph", "session", "list")
	cmd.Env = append(cmd.Env, "MEMORY_GRAPH_API_KEY_FILE=")
	if _, err := output(cmd); err == nil || !strings.Contains(err.Error(), "Missing authorization header") {
		t.Error(errors.Join(errors.New("a call without a key must be refused"), err))
	}
}

const pluginName = "word-guard"

// packedPlugin returns a small plugin as one file.
func packedPlugin(t *testing.T) string {
	dir := t.TempDir()
	writeFile(t, dir+"/plugin.wasm", readFile(t, repository, "rpc/plugin/module/testdata/rust/plugin.wasm"))
	writeFile(t, dir+"/plugin.json", `{"name": "`+pluginName+`", "version": "1.0.0", "api_version": "1.0.0", "hooks": ["before_create_node"]}`)
	must(tool(t, binary(t), "plugin", "build", dir, "--file", dir+"/packed.wasm"))(t)
	return readFile(t, dir, "packed.wasm")
}
