// Package cli holds what all commands share: the program's environment, the connection to a server, common flags, and
// the advice printed with an error.
//
// It imports no command, and has no mutable package variable: a [Program] carries the state of one run.
package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Clock returns the current time, from Now if that is set.
func (p *Program) Clock() time.Time {
	if p.Now == nil {
		return time.Now()
	}
	return p.Now()
}

// A Program is one run of memory-graph, with its streams and environment.
type Program struct {
	Version string
	// Commit is the source revision, or "" if it is unknown.
	Commit string
	// CompiledIn are the plugins that come with the program.
	CompiledIn []func() sdk.Plugin

	Stdin          io.Reader
	Stdout, Stderr io.Writer
	Getenv         func(string) string
	// Self is how this program was called.
	Self   string
	Now    func() time.Time
	APIKey ClientKey
	// Started is set when a command's own work begins. Earlier errors are usage errors.
	Started bool
	// TLS holds the TLS settings of a command that connects.
	TLS  clientTLS
	zone zoneFlag
	// LocalServer is set by the root command.
	LocalServer LocalServer
}

// ChooseSubcommand is the action of a command that only has subcommands. It shows the help, and fails because nothing
// was done.
func (p *Program) ChooseSubcommand(cmd *cobra.Command, _ []string) error {
	cmd.SetOut(p.Stderr)
	if err := cmd.Help(); err != nil {
		return err
	}
	return UsageError{errors.New("choose one of the commands above")}
}

// Group returns a command that only has subcommands.
func (p *Program) Group(use, short, example string, verbs ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Example: example, Args: cobra.NoArgs, RunE: p.ChooseSubcommand}
	cmd.AddCommand(verbs...)
	return cmd
}

// A UsageError is a mistake in the command line that only shows when the command runs.
type UsageError struct{ Err error }

func (e UsageError) Error() string { return e.Err.Error() }
func (e UsageError) Unwrap() error { return e.Err }

// Usagef formats a [UsageError].
func Usagef(format string, args ...any) error { return UsageError{fmt.Errorf(format, args...)} }

// TerminalWidth returns the width of standard output in columns, or 0 if it is not a terminal.
func (p *Program) TerminalWidth() int {
	f, ok := p.Stdout.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// ProgressOnTerminal reports whether standard error is a terminal, and so can show a progress bar.
func (p *Program) ProgressOnTerminal() bool {
	f, ok := p.Stderr.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
