//go:build unix

package workflow_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/client"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A stage is three nodes with a vault in a folder, and whatever else a workflow needs.
type stage struct {
	t       *testing.T
	binary  string
	dir     string
	cluster *cluster.Cluster
	calls   *client.Client
}

// key encrypts archives; it opens nothing outside of these tests.
const key = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f"

// within bounds what must happen, however busy the machine is.
const within = 5 * time.Minute

func newStage(t *testing.T, args ...string) *stage {
	t.Helper()
	s := &stage{t: t, dir: t.TempDir()}
	s.found(nil, args...)
	return s
}

// found starts the cluster. security may be nil.
func (s *stage) found(security *cluster.Security, args ...string) {
	t := s.t
	t.Helper()
	s.prepare()
	var err error
	s.cluster, err = cluster.NewCluster(cluster.Config{
		Binary: s.binary, Dir: s.path("nodes"), Size: 3, Args: append(s.archives(), args...), Security: security,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = s.cluster.Kill()
		if t.Failed() {
			t.Logf("nodes printed:\n%s", s.cluster.LastLogs(60))
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), within)
	defer cancel()
	if err := s.cluster.Found(ctx); err != nil {
		t.Fatal(err)
	}
	s.calls = client.New(client.Config{Addresses: s.cluster.Addresses, Dial: s.cluster.Dial, Attempt: time.Minute, Deadline: within})
	t.Cleanup(func() { _ = s.calls.Close() })
}

// prepare finds the program and makes what every node needs.
func (s *stage) prepare() {
	s.t.Helper()
	var err error
	if s.binary, err = cluster.Binary(s.t.Context(), s.t.TempDir()); err != nil {
		s.t.Fatal(err)
	}
	if err := errors.Join(os.MkdirAll(s.path("vault"), 0o700), os.WriteFile(s.path("archive.key"), []byte(key), 0o600)); err != nil {
		s.t.Fatal(err)
	}
}

// command runs a command of the program at a node that is alone.
func (s *stage) command(node *cluster.Node, args ...string) []byte {
	s.t.Helper()
	cmd := exec.CommandContext(s.t.Context(), s.binary, append(args, "--address", node.Address())...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%v: %v: %s", args, err, errs.Bytes())
	}
	return out
}

func (s *stage) path(name string) string { return filepath.Join(s.dir, name) }

// archives are the settings of the vault.
func (s *stage) archives() []string {
	return []string{"--vault-url", "file://" + s.path("vault"), "--archive-key-file", s.path("archive.key"), "--log-level", "info"}
}

// stored are the names of the archives in the vault.
func (s *stage) stored() (names []string) {
	s.t.Helper()
	found, err := filepath.Glob(filepath.Join(s.path("vault"), "archives", "things", "*", "*"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, f := range found {
		names = append(names, filepath.Base(f))
	}
	return names
}

// call makes a call at any node until one decides it.
func call[Q, A any](s *stage, method func(graphgrpc.MemoryGraphServiceClient, context.Context, Q, ...grpc.CallOption) (A, error), question Q) (answer A) {
	s.t.Helper()
	ctx := metadata.AppendToOutgoingContext(s.t.Context(), "idempotency-key", uuid.NewString())
	if _, err := s.calls.Call(ctx, func(ctx context.Context, g graphgrpc.MemoryGraphServiceClient) (err error) {
		answer, err = method(g, ctx, question)
		return err
	}); err != nil {
		s.t.Fatal(err)
	}
	return answer
}

// run runs a command of the program at a node that serves, and again while there is an election.
func (s *stage) run(args ...string) []byte {
	s.t.Helper()
	var last error
	for deadline := time.Now().Add(within); time.Now().Before(deadline); {
		out, err := s.cluster.Command(s.t.Context(), s.cluster.Nodes[0], args...)
		if err == nil {
			return out
		}
		if last = err; !strings.Contains(err.Error(), "Unavailable") {
			break
		}
	}
	s.t.Fatal(last)
	return nil
}

// until looks again and again until something is so.
func (s *stage) until(what string, is func() bool) {
	s.t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for end := time.After(within); !is(); {
		select {
		case <-tick.C:
		case <-end:
			s.t.Fatalf("waited in vain until %s", what)
		}
	}
}

// exported is what the graph has, as lines that do not depend on when it was exported.
func exported(out []byte) []string {
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	lines = slices.DeleteFunc(lines, func(l string) bool {
		return strings.Contains(l, "memory_graph_export") || strings.HasPrefix(l, `{"end":`)
	})
	slices.Sort(lines)
	return lines
}

// having are the files below a folder that have one of the texts.
func having(t *testing.T, folder string, texts ...string) (found []string) {
	t.Helper()
	err := filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		for _, text := range texts {
			if bytes.Contains(content, []byte(text)) {
				found = append(found, path+": "+text)
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// startSite starts one of the small HTTP servers of the program, and returns its address.
func (s *stage) startSite(name, variable, secret string) (url string) {
	s.t.Helper()
	cmd := exec.Command(s.binary, name, "--addr", "127.0.0.1:0", "--data-dir", s.path(name))
	cmd.Env = append(os.Environ(), variable+"="+secret)
	out, err := cmd.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	var text []byte
	for buf := make([]byte, 4096); !bytes.Contains(text, []byte("\n")); {
		n, err := out.Read(buf)
		if err != nil {
			s.t.Fatalf("%s printed %q: %v", name, text, err)
		}
		text = append(text, buf[:n]...)
	}
	for _, word := range strings.Fields(string(text)) {
		if at, ok := strings.CutPrefix(word, "http="); ok {
			return "http://" + at
		}
	}
	s.t.Fatalf("%s printed %q", name, text)
	return ""
}

// field reads a value of what a command has printed as JSON.
func field(t *testing.T, out []byte, name string) any {
	t.Helper()
	var all map[string]any
	if err := json.Unmarshal(out, &all); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return all[name]
}

// conversation opens a session of a user, with a question, an answer and a tool.
func (s *stage) conversation(user, text string) (sessionID, responseID string) {
	s.t.Helper()
	session := call(s, graphgrpc.MemoryGraphServiceClient.CreateSession, &pb.CreateSessionRequest{Metadata: map[string]string{"user": user, "model_id": "gpt-4"}})
	prompt := call(s, graphgrpc.MemoryGraphServiceClient.AddPrompt, &pb.AddPromptRequest{SessionId: session.Id, Content: "question " + text, Metadata: &pb.PromptMetadata{Model: "gpt-4"}})
	response := call(s, graphgrpc.MemoryGraphServiceClient.AddResponse, &pb.AddResponseRequest{
		PromptId: prompt.Id, Content: "answer " + text, TokenUsage: &pb.TokenUsage{PromptTokens: 12, CompletionTokens: 30, TotalTokens: 42},
	})
	call(s, graphgrpc.MemoryGraphServiceClient.AddToolInvocation, &pb.AddToolInvocationRequest{
		ToolInvocation: &pb.ToolInvocationNode{ResponseId: response.Id, ToolName: "search", Parameters: `{"q":"` + text + `"}`},
	})
	return session.Id, response.Id
}
