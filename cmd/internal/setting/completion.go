package setting

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// choicesAnnotation is the flag annotation that holds the values which a shell offers.
const choicesAnnotation = "memory-graph-choices"

// SetChoices sets the values that shell completion offers for a flag of cmd.
func SetChoices(cmd *cobra.Command, flag string, values ...string) {
	_ = cmd.Flags().SetAnnotation(flag, choicesAnnotation, values)
}

// RegisterChoices passes the choices of cmd and its subcommands to cobra. Call it only for a completion request: cobra
// keeps them in a global map, so the command tree is never garbage-collected afterwards.
func RegisterChoices(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if values, ok := f.Annotations[choicesAnnotation]; ok {
			_ = cmd.RegisterFlagCompletionFunc(f.Name, cobra.FixedCompletions(values, cobra.ShellCompDirectiveNoFileComp))
		}
	})
	for _, sub := range cmd.Commands() {
		RegisterChoices(sub)
	}
}
