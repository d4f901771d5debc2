package clitest

import (
	"bytes"
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// The documented exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// testVersion is the version of the programs that run in this process.
const testVersion = "dev"

// run executes one command line as program.Main does, and returns its exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return root.Run(ctx, root.NewProgram(testVersion, stdin, stdout, stderr), args)
}

// result is what one command line gave.
type result struct {
	code     int
	out, err string
}

// execute runs a command line with text on standard input.
func execute(t *testing.T, stdin string, args ...string) result {
	t.Helper()
	var out, errs bytes.Buffer
	code := run(t.Context(), args, strings.NewReader(stdin), &out, &errs)
	return result{code, out.String(), errs.String()}
}

// must runs a command line that has to succeed, against the fake.
func (f *fakeServer) must(t *testing.T, args ...string) string {
	t.Helper()
	return f.mustRead(t, "", args...)
}

func (f *fakeServer) mustRead(t *testing.T, stdin string, args ...string) string {
	t.Helper()
	t.Setenv("MEMORY_GRAPH_ADDRESS", f.address)
	r := execute(t, stdin, args...)
	if r.code != exitOK {
		t.Fatalf("%q: exit code %d\n%s%s", args, r.code, r.out, r.err)
	}
	return r.out
}

// runWith runs a command line in an environment. It repeats a failure that took as long as the handshake deadline, which
// an overloaded machine can miss.
func runWith(t *testing.T, env map[string]string, args ...[]string) result {
	t.Helper()
	for attempt := 1; ; attempt++ {
		var out, errs bytes.Buffer
		p, start := surroundings(env, &out, &errs), time.Now()
		p.Now = time.Now
		code := root.Run(t.Context(), p, slices.Concat(args...))
		if code != exitFailed || time.Since(start) < client.DefaultConnectTimeout || attempt == 3 {
			return result{code, out.String(), errs.String()}
		}
		t.Logf("repeating %q, which timed out: %s", args, &errs)
	}
}

// serverRun runs `memory-graph server` to its end, which must come by itself.
func serverRun(t *testing.T, env map[string]string, args ...string) result {
	t.Helper()
	var out, errs bytes.Buffer
	code := root.Run(t.Context(), surroundings(env, &out, &errs), append([]string{"server"}, args...))
	return result{code, out.String(), errs.String()}
}

// asUTF16 encodes ASCII text as Windows PowerShell redirects it to a file.
func asUTF16(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(text, ""), "\x00") + "\x00"
}
