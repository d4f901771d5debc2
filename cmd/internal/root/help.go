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
	// Brief means that only `help all` describes the commands. Other help names them on one line.
	Brief bool
}

// asksForAll reports whether the command line is `help all`.
func asksForAll(cmd *cobra.Command) bool {
	help, _, err := cmd.Root().Find([]string{"help"})
	return err == nil && slices.Equal(help.Flags().Args(), []string{"all"})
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
	var more strings.Builder
	for _, group := range Subcommands(cmd, groups) {
		if group.Brief && !asksForAll(cmd) {
			fmt.Fprintf(&more, "  %-*s %s\n", group.Commands[0].NamePadding(), group.Title, commandNames(group.Commands))
		} else {
			add(group.Title, wrapList(commandList(group.Commands), commandEntry, width))
		}
	}
	add(`More commands, which "memory-graph help all" describes`, wrapList(more.String(), commandEntry, width))
	own, connection := SplitFlags(cmd)
	addFlags := func(title string, flags *pflag.FlagSet) { add(title, wrapList(flagList(flags), flagEntry, width)) }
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
		return []Group{{Title: "Available Commands", Commands: cmd.Commands()}}
	}
	rest := slices.Clone(cmd.Commands())
	for _, group := range groups {
		rest = slices.DeleteFunc(rest, func(c *cobra.Command) bool { return slices.Contains(group.Commands, c) })
	}
	return slices.Concat(groups, []Group{{Title: "Other", Commands: rest, Brief: true}})
}

func commandList(commands []*cobra.Command) string {
	var b strings.Builder
	for _, c := range commands {
		if isListed(c) {
			fmt.Fprintf(&b, "  %-*s %s\n", c.NamePadding(), c.Name(), c.Short)
		}
	}
	return b.String()
}

func commandNames(commands []*cobra.Command) string {
	var names []string
	for _, c := range commands {
		if isListed(c) {
			names = append(names, c.Name())
		}
	}
	return strings.Join(names, ", ")
}

// flagList is FlagUsages without the "[=true|false]" that pflag appends to each boolean flag.
func flagList(flags *pflag.FlagSet) string {
	listed := pflag.NewFlagSet("listed", pflag.ContinueOnError)
	listed.SortFlags = flags.SortFlags
	flags.VisitAll(func(f *pflag.Flag) {
		plain := *f
		if f.Value.Type() == "bool" {
			plain.Value = struct{ pflag.Value }{f.Value} // hides IsBoolFlag, by which pflag decides
		}
		listed.AddFlag(&plain)
	})
	return listed.FlagUsages()
}

func isListed(c *cobra.Command) bool { return c.IsAvailableCommand() || c.Name() == "help" }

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
