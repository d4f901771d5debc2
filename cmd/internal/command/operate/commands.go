// Package operate holds the commands that run and maintain a cluster: server, cluster, backup, health, stats, doctor,
// check, tls, secrets and encryption.
package operate

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
)

// Commands returns the top-level commands of this group, in the order of the help.
func Commands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{
		newBackupCommand(p),
		newHealthCommand(p),
		newStatsCommand(p),
		newDoctorCommand(p),
		newCheckCommand(p),
		newTLSCommand(p),
		newSecretsCommand(p),
		newEncryptionCommand(p),
	}
}

// ClusterCommands returns the commands that start and manage a cluster, which have their own section of the help.
func ClusterCommands(p *cli.Program) []*cobra.Command {
	return []*cobra.Command{NewServerCommand(p), newClusterCommand(p)}
}
