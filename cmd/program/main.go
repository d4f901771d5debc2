// Package program implements memory-graph, the Memory Graph server and command-line client.
//
// It assembles the command groups of cmd/internal/command. Every command has help with an example. Results go to
// standard output and everything else to standard error. Stored text is escaped, so it cannot control the terminal. The
// exit code is 0 for success, 1 for failure and 2 for a usage error. The package contains no graph logic.
package program

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Main sets these once, before any command runs.
var (
	version = "dev"
	// compiledIn holds the constructors of the built-in plugins.
	compiledIn = examples.All()
)

// Main runs the command line and exits the process. v is the version to report, and plugins are added to the bundled
// ones.
func Main(v string, plugins ...func() sdk.Plugin) {
	version = v
	compiledIn = append(compiledIn, plugins...)
	signals, release := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ctx, stop := context.WithCancel(context.Background())
	// The first signal starts a graceful shutdown. The handler is removed before ctx is canceled, so that a second
	// signal always ends the process immediately.
	context.AfterFunc(signals, func() {
		release()
		stop()
	})
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// run executes one command line and returns its exit code. Tests call it as main does.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	p := &cli.Program{
		Version: version, CompiledIn: compiledIn,
		Stdin: stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv, Self: os.Args[0], Now: time.Now,
	}
	return runProgram(ctx, p, args)
}
