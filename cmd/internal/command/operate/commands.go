// Package operate holds the commands that run and maintain a cluster: server, cluster, backup, health, stats, doctor,
// check, tls, secrets and encryption.
package operate

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// Commands returns the top-level commands of this group.
func Commands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{
		NewServerCommand(p),
		newTLSCommand(p),
		newSecretsCommand(p),
		newClusterCommand(p),
		newDoctorCommand(p),
		newCheckCommand(p),
		newEncryptionCommand(p),
		newBackupCommand(p),
		newStatsCommand(p),
		newHealthCommand(p),
	}
}
