//go:build unix

package clitest

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/administer"
	server "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	vitals "github.com/globalbusinessadvisors/llm-memory-graph/jepsen/hostile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// wildHook does what its text asks for. What it reaches outside its sandbox it tells by a refusal.
const wildHook = `func (g *guard) Hook(_ context.Context, c *sdk.Call) error {
	switch c.Value("content") {
	case "loop":
		for {
			runs++
		}
	case "crash":
		panic("on purpose")
	case "recursion":
		return deeper(1)
	case "memory":
		for {
			held = append(held, make([]byte, 1<<20))
		}
	case "noise":
		for range 10_000 {
			c.Set("content", "\xff")
		}
	case "output":
		c.Set("content", strings.Repeat("x", 9<<20))
	case "host calls":
		for {
			write(1, 0, 1<<32-1, 0)
		}
	case "escape":
		for _, file := range []string{"/etc/passwd", "/proc/self/environ", "plugin.json", "../../meta.json"} {
			if text, err := os.ReadFile(file); err == nil {
				return sdk.Refuse("content", "has read "+file+string(text))
			}
		}
		if err := os.WriteFile("/tmp/escaped", nil, 0o600); err == nil || len(os.Environ()) > 0 {
			return sdk.Refuse("content", "has written a file, or sees the environment")
		}
	}
	c.Set("metadata.custom.version", version)
	return nil
}

// write writes lists of texts that lie anywhere.
//
//go:wasmimport wasi_snapshot_preview1 fd_write
func write(file, lists, length, written uint32) uint32

const version = "one"

var (
	runs int
	held [][]byte
)

// deeper has a large frame, because copying a stack of a million small ones can outlast the timeout.
func deeper(n int) error {
	var frame [512]int
	frame[n%len(frame)] = n
	if err := deeper(n + 1); err != nil {
		return err
	}
	runs += frame[runs%len(frame)]
	return nil
}
`

// wildPlugins runs a plugin on a server that works, and has it do the worst it can, and then another version take its place: nobody else notices.
func wildPlugins(t *testing.T, binary string) {
	if testing.Short() {
		t.Skip("slow: make test-long runs it")
	}
	// A hook may take long here, so that none of the others is cut off on a busy machine.
	// The other clients' writes fill the store's caches, which by default are larger than the leak that this test allows.
	args := []string{"--plugin-timeout", "5s", "--memory", "256MiB"}
	n := startProcess(t, server.Options{Binary: binary, DataDir: t.TempDir(), Args: args})
	folder := filepath.Join(t.TempDir(), "wild")
	if err := administer.WriteStarter(folder, "wild"); err != nil {
		t.Fatal(err)
	}
	rewrite(t, filepath.Join(folder, "main.go"), func(program string) string {
		from := strings.Index(program, "func (g *guard) Hook(")
		to := strings.Index(program, "func (*guard) Shutdown(")
		return strings.Replace(program[:from], `"strconv"`, `"os"`, 1) + wildHook + program[to:]
	})
	install := func() { mustAt(t, n.Address(), "plugin", "install", folder, "--timeout", "5m") }
	install()
	eventually(t, "wild is enabled", func() bool {
		return execute(t, "", "plugin", "enable", "wild", "--timeout", "5m", "--address", n.Address()).code == exitOK
	})
	graph := graphgrpc.NewMemoryGraphServiceClient(connect(t, n.Address()))
	session, err := graph.CreateSession(t.Context(), &pb.CreateSessionRequest{})
	if err != nil {
		t.Fatal(err)
	}
	say := func(content string) (version string, err error) {
		for range 5 { // a machine that stands still makes a plugin late that does nothing wrong
			p, err := graph.AddPrompt(t.Context(), &pb.AddPromptRequest{SessionId: session.Id, Content: content})
			if version = p.GetMetadata().GetCustom()["version"]; failureOf(err) != "timeout" || content == "loop" || content == "host calls" {
				return version, err
			}
		}
		return "", errors.New("the plugin is late again and again")
	}
	hello := func() {
		if _, err := say("hello"); err != nil {
			t.Fatal(err)
		}
	}
	hello()
	before, err := vitals.ReadVitals(t.Context(), n.MetricsAddress())
	if err != nil {
		t.Fatal(err)
	}
	others := gather(t, say)
	for text, want := range map[string]string{
		"loop": "timeout", "crash": "trap", "recursion": "memory", "memory": "memory", "noise": "malformed", "output": "malformed", "host calls": "timeout",
	} {
		others.keeps(text, hello, func() {
			if _, err := say(text); status.Code(err) != codes.FailedPrecondition || failureOf(err) != want {
				t.Fatalf("%s: got %v, want %s", text, err, want)
			}
			hello() // a plugin that only fails would be left alone
		})
	}
	if _, err := say("escape"); err != nil {
		t.Errorf("the plugin has left its sandbox: %v", err)
	}
	rewrite(t, filepath.Join(folder, "main.go"), func(program string) string { return strings.Replace(program, `version = "one"`, `version = "two"`, 1) })
	install()
	eventually(t, "the new version runs", func() bool {
		version, err := say("hello")
		return err == nil && version == "two"
	})
	others.end()
	// Instances are held for the calls that may come: as many as the machine has processors, of up to 32 MiB each.
	const spare = 256 << 20
	eventually(t, "memory returns", func() bool {
		now, err := vitals.ReadVitals(t.Context(), n.MetricsAddress())
		return err == nil && now.Resident < before.Resident+spare
	})
}

// failureOf is how a plugin has failed, as its caller is told.
func failureOf(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok && info.GetReason() == "PLUGIN_FAILED" {
			return info.GetMetadata()["error_type"]
		}
	}
	return ""
}

// A crowd is clients who ask for nothing bad. All they ask for must succeed.
type crowd struct {
	t *testing.T
	// end sends them home.
	end func()

	mu   sync.Mutex
	took []time.Duration // guarded by mu
}

func gather(t *testing.T, say func(string) (string, error)) *crowd {
	const clients = 4
	ctx, stop := context.WithCancel(t.Context())
	var working sync.WaitGroup
	c := &crowd{t: t, end: func() { stop(); working.Wait() }}
	t.Cleanup(c.end)
	for range clients {
		working.Go(func() {
			for ctx.Err() == nil {
				start := time.Now()
				if _, err := say("hello"); err != nil {
					if ctx.Err() == nil {
						t.Errorf("somebody else's call: %v", err)
					}
					return
				}
				c.mu.Lock()
				c.took = append(c.took, time.Since(start))
				c.mu.Unlock()
			}
		})
	}
	return c
}

// median is what half of the calls of the crowd take at the most while something is done, again and again until there are enough of them.
func (c *crowd) median(do func()) time.Duration {
	const enough = 50
	c.mu.Lock()
	c.took = nil
	c.mu.Unlock()
	for {
		if do(); c.t.Failed() {
			c.t.FailNow()
		}
		c.mu.Lock()
		took := slices.Clone(c.took)
		c.mu.Unlock()
		if len(took) >= enough {
			slices.Sort(took)
			return took[len(took)/2]
		}
	}
}

// keeps wants the crowd to keep its pace while harm is done. The machine has much else to do: so it is compared with the pace of a moment ago, and
// one good try of several is enough.
func (c *crowd) keeps(what string, calm, harm func()) {
	const times, tries = 10, 5
	for range tries {
		before, during := c.median(calm), c.median(harm)
		c.t.Logf("%s: half of the calls of others took %v, and %v before", what, during, before)
		if during <= times*before {
			return
		}
	}
	c.t.Errorf("%s: others wait more than %d times as long", what, times)
}

func rewrite(t *testing.T, file string, change func(string) string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeFile(t, file, change(string(text)))
}
