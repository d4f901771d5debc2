package story

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// stepTimeout bounds every wait. No result depends on how long a step takes.
const stepTimeout = 3 * time.Minute

// aborted is the panic that ends a story which cannot go on. play recovers it, so that such a story shrinks too.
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

// object is a JSON object. Its accessors take a dotted path, and return the zero value for an absent member.
type object map[string]any

func encode(value any) string { return string(must(json.Marshal(value))) }

func decode(text string) (o object) {
	check(json.Unmarshal([]byte(text), &o))
	return o
}

func (o object) at(path string) any {
	var value any = map[string]any(o)
	for name := range strings.SplitSeq(path, ".") {
		parent, _ := value.(map[string]any)
		value = parent[name]
	}
	return value
}

func (o object) text(path string) string {
	if value := o.at(path); value != nil {
		return fmt.Sprint(value)
	}
	return ""
}

func (o object) number(path string) float64 {
	if o.at(path) == nil {
		return 0
	}
	return must(strconv.ParseFloat(o.text(path), 64))
}

func (o object) list(path string) (items []object) {
	values, _ := o.at(path).([]any)
	for _, value := range values {
		item, _ := value.(map[string]any)
		items = append(items, item)
	}
	return items
}

// server is the deployment under test: a cluster of three, or one node.
type server struct {
	ctx                context.Context
	binary, dir, vault string
	client             *http.Client
	cluster            *cluster.Cluster // nil for one node
	nodes              []*cluster.Node
	// requests counts the requests, which go to the nodes in turn.
	requests int
	// tenant is empty for the default tenant.
	tenant string
	// evaluationURL and extractionURL are empty for no such endpoint.
	evaluationURL, extractionURL string
	// isProtobuf is true while the bodies of requests are not JSON.
	isProtobuf bool
	// acceptsErased is true while a request may be refused because of an erasure.
	acceptsErased bool
	// onReply, if not nil, receives each successful reply.
	onReply func(string)
}

func (s *server) tempDir() string { return must(os.MkdirTemp(s.dir, "")) }

func (s *server) tempFile(name, content string) string {
	path := filepath.Join(s.tempDir(), name)
	check(os.WriteFile(path, []byte(content), 0o600))
	return path
}

func (s *server) flags() []string {
	flags := []string{
		"--vault-url", "file://" + filepath.ToSlash(s.vault), "--archive-key-file", s.tempFile("key", strings.Repeat("5c", 32)),
		"--archive-after", "0", "--archive-interval", "1s", "--plugin-timeout", "1m", "--request-timeout", stepTimeout.String(),
		"--alerts", "--alert-interval", "3s",
	}
	if s.evaluationURL != "" {
		flags = append(flags, "--evaluation-url", s.evaluationURL, "--evaluation-models", experimentModel)
	}
	if s.extractionURL != "" {
		flags = append(flags, "--extraction-url", s.extractionURL, "--extraction-model", "extractor")
	}
	return flags
}

func (s *server) startCluster() {
	flags := append(s.flags(), "--raft-timing", "wan") // a busy machine must not cause elections
	s.cluster = must(cluster.NewCluster(cluster.Config{Binary: s.binary, Dir: s.tempDir(), Size: 3, Args: flags}))
	s.nodes = s.cluster.Nodes
	check(s.cluster.Found(s.ctx))
}

// startNode replaces the deployment by one node.
func (s *server) startNode(dataDir string, flags ...string) {
	s.kill()
	node := cluster.New(cluster.Options{Binary: s.binary, DataDir: dataDir, Args: append(s.flags(), flags...)})
	s.cluster = nil
	s.nodes = []*cluster.Node{node}
	check(node.Start(s.ctx))
}

func (s *server) kill() {
	for _, node := range s.nodes {
		check(node.Kill())
	}
	s.client.CloseIdleConnections()
}

func (s *server) address() string {
	s.requests++
	address := s.nodes[s.requests%len(s.nodes)].Address()
	if address == "" {
		check(cluster.ErrNotRunning)
	}
	return address
}

// await repeats an attempt until it succeeds.
func (s *server) await(attempt func() error) {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for err := attempt(); err != nil; err = attempt() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			check(err)
		}
	}
}

// request returns the first reply that does not ask for a retry. Every write of a story is safe to repeat.
func (s *server) request(method, path, body string) (status int, reply string) {
	retryable := []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusGatewayTimeout}
	s.await(func() error {
		req := must(http.NewRequestWithContext(s.ctx, method, "http://"+s.address()+path, strings.NewReader(body)))
		req.Header.Set("Content-Type", "application/json")
		if s.isProtobuf {
			req.Header.Set("Content-Type", "application/x-protobuf")
		}
		if s.tenant != "" {
			req.Header.Set("memory-graph-tenant", s.tenant)
		}
		res, err := s.client.Do(req)
		if err != nil {
			return err
		}
		defer res.Body.Close()
		text, err := io.ReadAll(res.Body)
		status = res.StatusCode
		reply = string(text)
		if slices.Contains(retryable, status) || res.Header.Get("Retry-After") != "" {
			return fmt.Errorf("%s %s: %d %s", method, path, status, reply)
		}
		return err
	})
	return status, reply
}

func (s *server) call(method, path, body string) string {
	status, reply := s.request(method, path, body)
	isExpected := s.acceptsErased && strings.Contains(reply, "SESSION_ERASED")
	if status >= http.StatusMultipleChoices && !isExpected {
		check(fmt.Errorf("%s %s: %d %s", method, path, status, reply))
	}
	if s.onReply != nil {
		s.onReply(reply)
	}
	return reply
}

func (s *server) get(path string) object { return decode(s.call("GET", path, "")) }

func (s *server) post(path string, body any) object {
	return decode(s.call("POST", path, encode(body)))
}

// pages returns all items of a list, from pages that are small enough to need several. path must have a "?".
func (s *server) pages(path, member string) (items []object) {
	next := ""
	for range 100 {
		page := s.get(path + "&limit=23" + next)
		items = append(items, page.list(member)...)
		switch {
		case page.text("next_page_token") != "":
			next = "&page_token=" + url.QueryEscape(page.text("next_page_token"))
		case page.number("meta.page") < page.number("meta.totalPages"):
			next = fmt.Sprint("&page=", page.number("meta.page")+1)
		default:
			return items
		}
	}
	panic(aborted{fmt.Errorf("GET %s: the pages do not end", path)})
}

// command runs a client command and returns its output.
func (s *server) command(args ...string) string { return s.run(s.withConnection(args...)...) }

func (s *server) withConnection(args ...string) []string {
	if s.tenant != "" {
		args = append(args, "--tenant", s.tenant)
	}
	return slices.Concat(args, []string{"--address", s.address(), "--timeout", stepTimeout.String()})
}

func (s *server) run(args ...string) string {
	output, _ := s.runWithWarnings(args...)
	return output
}

func (s *server) runWithWarnings(args ...string) (output, warnings string) {
	output, warnings, err := s.attempt(args...)
	check(err)
	return output, warnings
}

func (s *server) attempt(args ...string) (output, warnings string, err error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(s.ctx, s.binary, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("memory-graph %v: %w: %s", args, err, &stderr)
	}
	return string(out), stderr.String(), err
}
