package privacy

// This file runs the server that several worlds share, and talks to it.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// waitTimeout bounds every wait. No verdict depends on how long a step takes.
const waitTimeout = 5 * time.Minute

const tenantHeader = "memory-graph-tenant"

// aborted is the panic that ends a world which cannot go on.
type aborted struct{ error }

func check(err error) {
	if err != nil {
		panic(aborted{err})
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

type object = map[string]any

func encode(value any) string { return string(must(json.Marshal(value))) }

func decode[T any](text string) (value T) {
	check(json.Unmarshal([]byte(text), &value))
	return value
}

type server struct {
	ctx         context.Context
	binary, dir string
	node        *cluster.Node
	http        *http.Client
	conn        *grpc.ClientConn
	model       *standIn
	modelURL    string
	// running counts the worlds that have neither ended nor reached their restart.
	running     sync.WaitGroup
	restartOnce func() error
}

func startServer(t *testing.T, binary string, worlds int) *server {
	s := &server{ctx: t.Context(), binary: binary, dir: t.TempDir(), model: &standIn{}}
	s.http = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: worlds}}
	endpoint := httptest.NewServer(s.model)
	t.Cleanup(endpoint.Close)
	s.modelURL = endpoint.URL
	s.node = cluster.New(cluster.Options{Binary: binary, DataDir: t.TempDir(), Args: []string{
		"--vault-url", "file://" + filepath.ToSlash(t.TempDir()), "--archive-key-file", s.file("key", strings.Repeat("5c", 32)),
		"--archive-after", "0",
		"--request-timeout", "1h", // so that the reply to a request to forget waits for her other chats
		"--extraction-url", s.modelURL, "--extraction-model", extractionModel,
		"--extraction-rules", "users/{user_id}", "--extraction-idle", "24h", // only a step extracts
	}})
	s.running.Add(worlds)
	s.restartOnce = sync.OnceValue(func() error {
		s.running.Wait()
		return errors.Join(s.kill(), s.start())
	})
	t.Cleanup(func() {
		if err := s.kill(); err != nil {
			t.Error(err)
		}
	})
	if err := s.start(); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *server) start() (err error) {
	if err := s.node.Start(s.ctx); err != nil {
		return err
	}
	s.conn, err = s.node.Dial()
	return err
}

func (s *server) kill() error {
	if s.conn != nil {
		s.conn.Close()
	}
	s.http.CloseIdleConnections()
	return s.node.Kill()
}

func (s *server) address() string {
	address := s.node.Address()
	if address == "" {
		check(cluster.ErrNotRunning)
	}
	return address
}

func (s *server) file(name, content string) string {
	path := filepath.Join(must(os.MkdirTemp(s.dir, "")), name)
	check(os.WriteFile(path, []byte(content), 0o600))
	return path
}

// await repeats an attempt until it succeeds.
func (s *server) await(attempt func() error) {
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	tick := time.NewTicker(250 * time.Millisecond)
	defer tick.Stop()
	for err := attempt(); err != nil; err = attempt() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			check(err)
		}
	}
}

// A client acts for one tenant.
type client struct {
	*server
	tenantName string
}

func (c client) grpcContext() context.Context {
	return metadata.AppendToOutgoingContext(c.ctx, tenantHeader, c.tenantName)
}

// request returns the first reply that does not ask for a retry. It sends a GET if body is nil.
func (c client) request(path string, body object) (status int, reply string) {
	method, content := http.MethodGet, ""
	if body != nil {
		method, content = http.MethodPost, encode(body)
	}
	c.await(func() error {
		req := must(http.NewRequestWithContext(c.ctx, method, "http://"+c.address()+path, strings.NewReader(content)))
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Accept", "application/json, text/event-stream")
		req.Header.Set(tenantHeader, c.tenantName)
		res := must(c.http.Do(req))
		defer res.Body.Close()
		status, reply = res.StatusCode, string(must(io.ReadAll(res.Body)))
		if status == http.StatusServiceUnavailable || res.Header.Get("Retry-After") != "" {
			return fmt.Errorf("%s %s: %d %s", method, path, status, reply)
		}
		return nil
	})
	return status, reply
}

// send is like request, but ends the world at a refusal.
func (c client) send(path string, body object) string {
	status, reply := c.request(path, body)
	if status != http.StatusOK {
		check(fmt.Errorf("%s: %d %s", path, status, reply))
	}
	return reply
}

// command runs a client command. The error is nil if its exit code is 0.
func (c client) command(args ...string) (output string, _ error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(c.ctx, c.binary, args...)
	cmd.Args = append(cmd.Args, "--address", c.address(), "--tenant", c.tenantName, "--timeout", waitTimeout.String())
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return string(out), fmt.Errorf("memory-graph %v: %w: %s", args, err, &stderr)
	}
	return string(out), nil
}
