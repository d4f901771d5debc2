package server

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
)

// consoleCommands returns the code of the commands that the console runs.
func consoleCommands() rpc.Commands {
	return rpc.Commands{
		ImportItems: itemUpload{}.store, ReplaceItems: itemUpload{replace: true}.store, ExportList: exportList,
	}
}
