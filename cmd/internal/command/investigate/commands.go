// Package investigate holds the commands that show what was recorded: session, calls, tool-calls, traces, trace,
// context, files, why, replay, search, usage and cache.
package investigate

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// Commands returns the top-level commands of this group, in the order of the help.
func Commands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{
		newSessionCommand(p),
		newCallsCommand(p),
		newToolCallsCommand(p),
		newTracesCommand(p),
		newTraceCommand(p),
		newContextCommand(p),
		newFilesCommand(p),
		newWhyCommand(p),
		newReplayCommand(p),
		newSearchCommand(p),
		newUsageCommand(p),
		newCacheCommand(p),
		newChangesCommand(p),
		newAlertsCommand(p),
		newSendersCommand(p),
	}
}
