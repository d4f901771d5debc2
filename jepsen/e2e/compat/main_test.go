package compat

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
)

// The targets of .ci/compat.mk set these flags.
var (
	released       = flag.String("released", "", "path of the binary of the last release")
	writeBaselines = flag.Bool("write-baselines", false, "write what the release has to testdata/surface")
	writeFixtures  = flag.String("write-fixtures", "", "record testdata/stored/NAME with the released binary")
	python         = flag.String("python", "", "Python with LangGraph, for -write-fixtures")
	modelDir       = flag.String("model", "", "directory of the local embedding model, for -write-fixtures; the release downloads it there")
	sdkCheckout    = flag.String("sdk", "", "checkout with the SDKs; TestSDKNames needs make check-sdk to have run in it")
)

// current is the binary of the working tree. TestMain sets it.
var current program

// stepTimeout bounds one command or one wait, on a heavily loaded machine.
const stepTimeout = 2 * time.Minute

func TestMain(m *testing.M) {
	flag.Parse()
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) error {
	dir, err := os.MkdirTemp("", "compat")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if !*writeBaselines && *writeFixtures == "" && *sdkCheckout == "" {
		path, err := cluster.Binary(context.Background(), dir)
		if err != nil {
			return err
		}
		current = program{path: path}
	}
	m.Run() // the test binary exits with this result when TestMain returns
	return nil
}

// program is a memory-graph binary and the environment variables that it is run with. It inherits no settings.
type program struct {
	path string
	env  []string
}

func (p program) with(env ...string) program {
	return program{p.path, append(env, p.env...)}
}

// shortLived tunes the runtime for a command that spends most of its CPU time on starting.
func (p program) shortLived() program { return p.with("GOGC=off", "GOMAXPROCS=1") }

func (p program) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.path, args...)
	inherited := []string{"TMPDIR=" + os.TempDir(), "GOCOVERDIR=" + os.Getenv("GOCOVERDIR"), "GOGC=" + os.Getenv("GOGC")}
	cmd.Env = append(inherited, p.env...)
	return cmd
}

// try runs a command and returns its standard output. The error includes its standard error.
func (p program) try(t *testing.T, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	defer cancel()
	var stderr bytes.Buffer
	cmd := p.shortLived().command(ctx, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("memory-graph %s: %w: %s", strings.Join(args, " "), err, &stderr)
	}
	return string(out), err
}

// run runs a command that must succeed.
func (p program) run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := p.try(t, args...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// erase erases a subject, and keeps what the erasure lists: the users of a fixture say the same words at the same time.
func (p program) erase(t *testing.T, subject string, flags ...string) {
	t.Helper()
	out, err := p.try(t, append([]string{"erase", "subject", subject, "-o", "json"}, flags...)...)
	if err == nil {
		return
	}
	if !strings.Contains(err.Error(), "the erasure is incomplete") {
		t.Fatalf("%v\n%s", err, out)
	}
	p.run(t, "erase", "finish", field(values(t, out)[0], "erasure_id").(string), "--keep-all")
}

// retry runs a command until it succeeds, for those that an election or a plugin that is still loading can fail.
func (p program) retry(t *testing.T, args ...string) (out string) {
	t.Helper()
	var err error
	if !eventually(t, stepTimeout, func() bool { out, err = p.try(t, args...); return err == nil }) {
		t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// read runs a command of a transcript and decodes its output. "GET PATH" is an HTTP request to the client's node.
func (p program) read(t *testing.T, command string) []any {
	t.Helper()
	path, isRequest := strings.CutPrefix(command, "GET ")
	if !isRequest {
		return values(t, p.retry(t, strings.Fields(command)...))
	}
	variables := map[string]string{}
	for _, variable := range p.env {
		name, value, _ := strings.Cut(variable, "=")
		variables[name] = value
	}
	return []any{api{variables["MEMORY_GRAPH_ADDRESS"], variables["MEMORY_GRAPH_API_KEY"]}.retry(t, "GET", path, "")}
}

// at returns the program as a client of the given nodes.
func (p program) at(addresses ...string) program {
	return p.with("MEMORY_GRAPH_ADDRESS=" + strings.Join(addresses, ","))
}

// startNode starts a single-node server that is killed when the test ends.
func (p program) startNode(t *testing.T, dataDir string, args ...string) *cluster.Node {
	t.Helper()
	node := cluster.New(cluster.Options{Binary: p.path, DataDir: dataDir, Args: args})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(node.Logs())
		}
		must(t, node.Kill())
	})
	must(t, node.Start(t.Context()))
	return node
}

// newCluster prepares three nodes in dir/n1/data and so on. They are killed when the test ends.
func (p program) newCluster(t *testing.T, dir string, args ...string) *cluster.Cluster {
	t.Helper()
	c, err := cluster.NewCluster(cluster.Config{Binary: p.path, Dir: dir, Size: 3, Args: args})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.LastLogs(20))
		}
		must(t, c.Kill())
	})
	return c
}

// bounded returns a context for one wait.
func bounded(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), stepTimeout)
	t.Cleanup(cancel)
	return ctx
}

// eventually polls until the condition holds, and reports whether it did within the timeout.
func eventually(t *testing.T, timeout time.Duration, holds func() bool) bool {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	for !holds() {
		if workload.Pause(ctx, 100*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

// writeFile writes a file, creating its directory, and returns its path.
func writeFile(t *testing.T, path, text string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
