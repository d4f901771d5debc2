package root

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
)

// argumentCount matches cobra's errors for a wrong number of arguments, which have no type.
var argumentCount = regexp.MustCompile(`^(accepts|requires) .* arg\(s\)`)

// explainMistake returns the text of a usage error, with the likely remedy.
func explainMistake(cmd *cobra.Command, args []string, err error) string {
	// Flags are parsed first, so those of a mistyped command are refused before its name is.
	if _, ok := errors.AsType[*pflag.NotExistError](err); ok && cmd.HasSubCommands() {
		_, rest, _ := cmd.Root().Find(args) // it has found cmd before
		cmd.Flags().ParseErrorsAllowlist.UnknownFlags = true
		_ = cmd.Flags().ParseAll(rest, func(*pflag.Flag, string) error { return nil }) // only to collect the arguments
		err = cmp.Or(cmd.ValidateArgs(cmd.Flags().Args()), err)
	}
	text := cli.ExplainUsage(err)
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return text + suggestFlag(cmd, unknown.GetSpecifiedName())
	}
	isUnknown := strings.HasPrefix(text, "unknown command")
	switch {
	case isUnknown && cmd.HasSubCommands():
		return text + suggestCommand(cmd, cmd.Flags().Arg(0))
	case isUnknown:
		return explainExtraArgument(cmd, cmd.Flags().Arg(0))
	case argumentCount.MatchString(text):
		return text + "\nusage: " + cmd.UseLine()
	}
	return text
}

// explainExtraArgument replaces cobra's error for a command without arguments, which calls each an unknown command.
func explainExtraArgument(cmd *cobra.Command, arg string) string {
	text := fmt.Sprintf("%s takes no arguments, but got %q", cmd.CommandPath(), arg)
	switch {
	case isFileFlag(cmd.Flags().Lookup("output")):
		return text + "; to name a file, use: -o " + render.QuoteValue(arg)
	case isFileFlag(cmd.Flags().Lookup("file")):
		return text + "; to name a file, use: --file " + render.QuoteValue(arg)
	}
	return text + "\nusage: " + cmd.UseLine()
}

// isFileFlag reports whether a flag exists and takes a file name. In most commands, --output takes a format.
func isFileFlag(f *pflag.Flag) bool {
	if f == nil {
		return false
	}
	_, isFile := f.Annotations[cobra.BashCompFilenameExt]
	return isFile
}

// checkHelpTopic refuses a request for the help of a mistyped command, which cobra answers with the help of its parent.
func checkHelpTopic(cmd *cobra.Command) error {
	if asksForAll(cmd) {
		return nil
	}
	words := cmd.Flags().Args()
	if cmd.Name() == "help" {
		cmd, words, _ = cmd.Root().Find(words) // an unknown command remains in words
	}
	if !cmd.HasSubCommands() || len(words) == 0 {
		return nil
	}
	if err := cmd.ValidateArgs(words); err != nil {
		return fmt.Errorf("%w%s", err, suggestCommand(cmd, words[0]))
	}
	return nil
}

// suggestCommand proposes the subcommands that resemble word, and those of that name one level further down.
func suggestCommand(cmd *cobra.Command, word string) string {
	names := nearest(cmd, word)
	for _, child := range cmd.Commands() {
		for _, grandchild := range child.Commands() {
			if grandchild.Name() == word && !grandchild.Hidden {
				names = append(names, child.Name()+" "+word)
			}
		}
	}
	return didYouMean(names)
}

func suggestFlag(cmd *cobra.Command, name string) string {
	if len(name) < 2 { // a shorthand resembles too much
		return ""
	}
	flags := &cobra.Command{} // cobra compares only the names of commands
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		flags.AddCommand(&cobra.Command{Use: "--" + f.Name, Hidden: f.Hidden, Run: func(*cobra.Command, []string) {}})
	})
	return didYouMean(nearest(flags, "--"+name))
}

// nearest returns the subcommands that begin with word or are one edit away from it, or else two edits.
func nearest(cmd *cobra.Command, word string) []string {
	cmd.SuggestionsMinimumDistance = 1
	if names := cmd.SuggestionsFor(word); len(names) > 0 {
		return names
	}
	cmd.SuggestionsMinimumDistance = 2
	return cmd.SuggestionsFor(word)
}

func didYouMean(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(names, " or ") + "?"
}
