package program

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// A commandGroup is a section of the top-level help.
type commandGroup struct {
	title    string
	commands []*cobra.Command
}

// usageText returns the part of the help that follows the description. Unlike cobra's, it keeps the order of the
// commands within a group, and lists the connection flags separately.
func usageText(cmd *cobra.Command, groups []commandGroup) string {
	var sections []string
	add := func(title, body string) {
		if body != "" {
			sections = append(sections, title+":\n"+strings.TrimRight(body, "\n"))
		}
	}
	usage := "  " + cmd.UseLine()
	if cmd.HasAvailableSubCommands() {
		usage += "\n  " + cmd.CommandPath() + " [command]"
	}
	add("Usage", usage)
	if len(cmd.Aliases) > 0 {
		add("Aliases", "  "+cmd.NameAndAliases())
	}
	add("Examples", cmd.Example)
	for _, group := range subcommands(cmd, groups) {
		add(group.title, commandList(group.commands))
	}
	own, connection := splitFlags(cmd)
	add("Flags", own.FlagUsages())
	add("Connection Flags", connection.FlagUsages())
	add("Global Flags", cmd.InheritedFlags().FlagUsages())
	if cmd.HasAvailableSubCommands() {
		sections = append(sections, fmt.Sprintf(`Use "%s [command] --help" for more information about a command.`, cmd.CommandPath()))
	}
	return strings.Join(sections, "\n\n") + "\n"
}

// subcommands returns the sections of cmd's subcommands. Only the root has several.
func subcommands(cmd *cobra.Command, groups []commandGroup) []commandGroup {
	if cmd.HasParent() {
		return []commandGroup{{"Available Commands", cmd.Commands()}}
	}
	rest := slices.Clone(cmd.Commands())
	for _, group := range groups {
		rest = slices.DeleteFunc(rest, func(c *cobra.Command) bool { return slices.Contains(group.commands, c) })
	}
	return slices.Concat(groups, []commandGroup{{"Other", rest}})
}

func commandList(commands []*cobra.Command) string {
	var b strings.Builder
	for _, c := range commands {
		if c.IsAvailableCommand() || c.Name() == "help" {
			fmt.Fprintf(&b, "  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
		}
	}
	return b.String()
}

func splitFlags(cmd *cobra.Command) (own, connection *pflag.FlagSet) {
	own = pflag.NewFlagSet("own", pflag.ContinueOnError)
	connection = pflag.NewFlagSet("connection", pflag.ContinueOnError)
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if cli.IsConnectionFlag(cmd, f.Name) {
			connection.AddFlag(f)
		} else {
			own.AddFlag(f)
		}
	})
	return own, connection
}
