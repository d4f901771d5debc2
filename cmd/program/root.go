package program

import (
	"context"
	"errors"
	"fmt"
	"slices"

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
)

// Exit codes.
const (
	exitOK     = 0
	exitFailed = 1
	exitUsage  = 2
)

// commands lists every command; its help and completion come from cobra.
func commands(p *cli.Program) []*cobra.Command {
	return slices.Concat(
		start.Commands(p),
		investigate.Commands(p),
		improve.Commands(p),
		graphcmd.Commands(p),
		administer.Commands(p),
		operate.Commands(p),
		other.Commands(p),
		[]*cobra.Command{newVersionCommand(p)},
	)
}

func newRoot(p *cli.Program) *cobra.Command {
	root := &cobra.Command{
		Use:   "memory-graph",
		Short: "A durable graph of what LLM applications said, saw and did",
		Long: `memory-graph records sessions, prompts, responses, tool calls, agents and templates, and the edges between
them.

The same program is both server and client. Client commands connect to --address, or MEMORY_GRAPH_ADDRESS, or
by default to ` + cli.DefaultAddress + `.
Exit codes: 0 success, 1 failure, 2 usage error.`,
		Example: `  memory-graph dev
  memory-graph import chats/*.jsonl
  memory-graph session list
  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11`,
		Version:       version,
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		RunE:          p.ChooseSubcommand,
		PersistentPreRun: func(cmd *cobra.Command, _ []string) {
			if cmd.Name() == cobra.ShellCompRequestCmd {
				config.RegisterChoices(cmd.Root())
			}
		},
	}
	root.SetVersionTemplate("memory-graph {{.Version}}\n")
	root.Flags().Bool("version", false, "print the version")
	root.SetIn(p.Stdin)
	root.SetOut(p.Stdout)
	root.SetErr(p.Stderr)
	root.AddGroup(&cobra.Group{ID: cli.GroupServer, Title: "Server:"}, &cobra.Group{ID: cli.GroupClient, Title: "Client:"})
	root.AddCommand(commands(p)...)
	p.NormalizeInput(root)
	return root
}

func runProgram(ctx context.Context, p *cli.Program, args []string) int {
	root := newRoot(p)
	root.SetArgs(append([]string{}, args...)) // cobra takes nil for the arguments of the process
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitOK
	}
	if _, wrong := errors.AsType[cli.UsageError](err); wrong || !p.Started {
		fmt.Fprintf(p.Stderr, "memory-graph: %s\nsee: %s --help\n", cli.ExplainUsage(err), cmd.CommandPath())
		return exitUsage
	}
	fmt.Fprintf(p.Stderr, "memory-graph: %s\n", cli.Explain(err))
	return exitFailed
}
