package start

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

// NewDevCommand returns the command `dev`.
func NewDevCommand(p *cli.Program) *cobra.Command { return newDevCommand(p, devConfig(p)) }

func devConfig(p *cli.Program) *config.Config {
	return &config.Config{Version: p.Version, Dev: true, AutoFinalize: true, Peers: config.Peers{NodeID: "dev"}}
}

func newDevCommand(p *cli.Program, cfg *config.Config) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Start a single-node server",
		Long: `dev starts a durable single-node server. It uses the same write path as a cluster: every write is synced to
the Raft log before it is acknowledged. Its data directory can later become the first node of a cluster; see
memory-graph server.

By default it listens on loopback, without authentication or encryption. Once it is serving, it prints a line
that starts with "ready" and lists its addresses. An interrupt stops it gracefully, after calls in progress have
finished. A second interrupt stops it immediately; acknowledged writes are not lost. Of Raft's log it shows only
errors, unless you set --log-level or --log-json.

` + SettingsHelp,
		Example: `  memory-graph dev
  memory-graph dev --sample
  memory-graph dev --data-dir /var/lib/memory-graph --grpc-port 0 --metrics-port 0
  memory-graph dev --in-memory`,
		Args: cobra.NoArgs,
	}
	cfg.AddFlags(cmd)
	f := cmd.Flags()
	f.BoolVar(&cfg.InMemory, "in-memory", false, "keep all data in memory; it is lost when the process exits")
	f.BoolVar(&cfg.Sample, "sample", false, "load and print sample data if the graph is empty")
	RunAsServer(p, cmd, cfg)
	return cmd
}
