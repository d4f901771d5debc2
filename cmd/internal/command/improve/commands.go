// Package improve holds the commands that change what an application knows or how it is evaluated: memory, recall,
// quarantine, score, dataset and prompt.
package improve

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{
		newScoreCommand(p),
		newQuarantineCommand(p),
		newMemoryCommand(p),
		newDatasetCommand(p),
		newRecallCommand(p),
		newPromptCommand(p),
	}
}
