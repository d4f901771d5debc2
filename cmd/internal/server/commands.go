package server

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// consoleCommands returns the code of the commands that the console runs.
func consoleCommands() rpc.Commands {
	return rpc.Commands{ImportItems: importItems, ExportList: exportList, Evaluate: evaluateForConsole}
}
