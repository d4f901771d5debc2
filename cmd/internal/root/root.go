// Package root is the command tree of memory-graph.
//
// It assembles the command groups of cmd/internal/command. Every command has help with an example. Results go to
// standard output and everything else to standard error. Stored text is escaped, so it cannot control the terminal. The
// exit code is 0 for success, 1 for failure and 2 for a usage error. The package contains no graph logic.
package root

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/administer"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/graphcmd"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/improve"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/investigate"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/operate"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/other"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/start"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples"
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// Groups returns the top-level commands by task.
func Groups(p *cli.Program) []Group {
	return []Group{
		{Title: "Start", Commands: start.Commands(p)},
		{Title: "Cluster", Commands: operate.ClusterCommands(p)},
		{Title: "Investigate", Commands: investigate.Commands(p)},
		{Title: "Improve", Commands: improve.Commands(p)},
		{Title: "Graph", Commands: graphcmd.Commands(p), Brief: true},
		{Title: "Administer", Commands: administer.Commands(p), Brief: true},
		{Title: "Operate", Commands: operate.Commands(p), Brief: true},
	}
}

// NewProgram returns a program with the given streams, the environment of this process and the bundled plugins.
func NewProgram(version string, stdin io.Reader, stdout, stderr io.Writer) *cli.Program {
	return &cli.Program{
		Version: version, CompiledIn: examples.All(),
		Stdin: stdin, Stdout: stdout, Stderr: stderr, Getenv: os.Getenv, Self: os.Args[0], Now: time.Now,
	}
}

// New returns the root command with all its subcommands.
func New(p *cli.Program) *cobra.Command {
	p.LocalServer = cli.LocalServer{Flags: config.ContainerServerFlags, Address: config.LocalAddress, Key: config.ContainerServerKey}
	root := &cobra.Command{
		Use:   "memory-graph",
		Short: "A durable graph of what LLM applications said, saw and did",
		Long: `memory-graph records the model calls, tool calls and traces of LLM applications. It shows what a model saw, what
that cost and what failed, and gives agents a memory. It runs as a Raft cluster with a gRPC and HTTP API, or as a
single node.

The same program is both server and client. Client commands connect to --address, or MEMORY_GRAPH_ADDRESS, or
by default to ` + cli.DefaultAddress + `.
Exit codes: 0 success, 1 failure, 2 usage error.`,
		Example: `  memory-graph dev --sample
  memory-graph cluster status
  memory-graph import chats/*.jsonl
  memory-graph session list
  memory-graph usage --by model --after 7d`,
		Version:       p.Version,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		RunE:          p.ChooseSubcommand,
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			if cmd.Name() == cobra.ShellCompRequestCmd {
				setting.RegisterChoices(cmd.Root())
			}
		},
	}
	root.SetVersionTemplate("memory-graph {{.Version}}\n")
	root.Flags().Bool("version", false, "print the version")
	root.SetIn(p.Stdin)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	groups := Groups(p)
	for _, group := range groups {
		root.AddCommand(group.Commands...)
	}
	root.AddCommand(other.Commands(p)...)
	root.AddCommand(newVersionCommand(p))
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		_, err := fmt.Fprint(cmd.OutOrStderr(), usageText(cmd, groups, helpWidth(p, cmd)))
		return err
	})
	root.SetHelpFunc(func(cmd *cobra.Command, _ []string) {
		description := strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short))
		fmt.Fprintf(cmd.OutOrStdout(), "%s\n\n%s", wrapProse(description, helpWidth(p, cmd)), cmd.UsageString())
	})
	p.NormalizeInput(root)
	return root
}

// Run executes one command line and returns its exit code.
func Run(ctx context.Context, p *cli.Program, args []string) int {
	root := New(p)
	root.SetArgs(append([]string{}, args...)) // cobra takes nil for the arguments of the process
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		if err := checkHelpTopic(cmd); err != nil {
			fmt.Fprintf(p.Stderr, "memory-graph: %s\n", err)
			return exitUsage
		}
		return exitOK
	}
	if _, wrong := errors.AsType[cli.UsageError](err); wrong || !p.Started {
		fmt.Fprintf(p.Stderr, "memory-graph: %s\nsee: %s --help\n", explainMistake(cmd, args, cli.WithoutURL(err)), cmd.CommandPath())
		return exitUsage
	}
	fmt.Fprintf(p.Stderr, "memory-graph: %s\n", cli.Explain(err))
	return exitFailed
}
