// Package program implements memory-graph, the Memory Graph server and command-line client.
//
// Call [Main] to build it with plugins of your own. The command tree is in cmd/internal/root, and its tests are in
// cmd/internal/clitest.
package program

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/root"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Main runs the command line and exits the process. v is the version to report, and plugins are added to the bundled
// ones.
func Main(v string, plugins ...func() sdk.Plugin) {
	p := root.NewProgram(v, os.Stdin, os.Stdout, os.Stderr)
	p.Commit = currentCommit()
	p.CompiledIn = append(p.CompiledIn, plugins...)
	signals, release := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	ctx, stop := context.WithCancel(context.Background())
	// The first signal starts a graceful shutdown. The handler is removed before ctx is canceled, so that a second
	// signal always ends the process immediately.
	context.AfterFunc(signals, func() {
		release()
		stop()
	})
	os.Exit(root.Run(ctx, p, os.Args[1:]))
}
