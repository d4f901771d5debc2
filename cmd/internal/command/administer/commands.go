// Package administer holds the commands that manage data and access: export, erase, archive, audit, key, tenant, price,
// alias and plugin.
package administer

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{
		newPriceCommand(p),
		newAliasCommand(p),
		newExportCommand(p),
		newPluginCommand(p),
		newArchiveCommand(p),
		newEraseCommand(p),
		newAuditCommand(p),
		newTenantCommand(p),
		newKeyCommand(p),
	}
}
