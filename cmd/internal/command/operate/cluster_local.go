package operate

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/localcluster"
)

func newClusterLocalCommand(p *cli.Program) *cobra.Command {
	var f localcluster.Options
	cmd := &cobra.Command{
		Use: "local", Args: cobra.NoArgs,
		Short: "Run a trial cluster on this machine",
		Long: `local starts three nodes as separate processes on 127.0.0.1, 127.0.0.2 and 127.0.0.3, and prints commands to
try. A node that exits, for example because you killed it, is restarted after a delay. An interrupt stops all
nodes; their data is kept for the next start.

Where 127.0.0.1 is the only loopback address, as on macOS, the nodes serve on its ports 50051, 50061 and 50071.
Each node has a directory with its configuration, data, log and process id, and a disk reserve of 1 GiB.`,
		Example: `  memory-graph cluster local --dir bin/cluster
  memory-graph cluster local --dir /tmp/five --nodes 5 --any-port`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.Nodes < 1 || f.Nodes > localcluster.MaxNodes {
				return cli.Usagef("--nodes is %d, use 1 to %d", f.Nodes, localcluster.MaxNodes)
			}
			if f.Dir == "" {
				return cli.Usagef("--dir is empty")
			}
			p.Started = true
			f.Program = p.Self
			f.Stdout = p.Stdout
			return localcluster.Run(cmd.Context(), f)
		},
	}
	cmd.Flags().StringVar(&f.Dir, "dir", "./cluster", "directory for the files of all nodes")
	cmd.Flags().IntVar(&f.Nodes, "nodes", localcluster.DefaultNodes, "number of nodes")
	cmd.Flags().BoolVar(&f.AnyPort, "any-port", false, "use free ports instead of 50051 to 50053 and 9090")
	cmd.Flags().DurationVar(&f.RestartAfter, "restart-after", localcluster.DefaultRestartDelay, "delay before a node that has exited is restarted")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}
