package root

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

// A Group is a section of the top-level help.
type Group struct {
	Title    string
	Commands []*cobra.Command
}

// usageText returns the part of the help that follows the description. Unlike cobra's, it keeps the order of the
// commands within a group, and lists the connection flags and each group of settings separately.
func usageText(cmd *cobra.Command, groups []Group, width int) string {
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
	for _, group := range Subcommands(cmd, groups) {
		add(group.Title, wrapList(commandList(group.Commands), commandEntry, width))
	}
	own, connection := SplitFlags(cmd)
	addFlags := func(title string, flags *pflag.FlagSet) { add(title, wrapList(flags.FlagUsages(), flagEntry, width)) }
	if config.HasSettings(cmd) {
		for _, group := range config.GroupFlags(own) {
			addFlags(group.Title+" Flags", group.Flags)
		}
	} else {
		addFlags("Flags", own)
	}
	addFlags("Connection Flags", connection)
	addFlags("Global Flags", cmd.InheritedFlags())
	if cmd.HasAvailableSubCommands() {
		sections = append(sections, fmt.Sprintf(`Use "%s [command] --help" for more information about a command.`, cmd.CommandPath()))
	}
	return strings.Join(sections, "\n\n") + "\n"
}

// Subcommands returns the sections of cmd's subcommands. Only the root has several.
func Subcommands(cmd *cobra.Command, groups []Group) []Group {
	if cmd.HasParent() {
		return []Group{{"Available Commands", cmd.Commands()}}
	}
	rest := slices.Clone(cmd.Commands())
	for _, group := range groups {
		rest = slices.DeleteFunc(rest, func(c *cobra.Command) bool { return slices.Contains(group.Commands, c) })
	}
	return slices.Concat(groups, []Group{{"Other", rest}})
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

// SplitFlags separates the flags of cmd itself from those of its connection.
func SplitFlags(cmd *cobra.Command) (own, connection *pflag.FlagSet) {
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
