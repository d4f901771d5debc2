package program

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/localcluster"
)

func (p *program) newClusterLocalCommand() *cobra.Command {
	var f localcluster.Options
	cmd := &cobra.Command{
		Use: "local", Args: cobra.NoArgs,
		Short: "Run a cluster on this machine, to try it out",
		Long: `local starts three nodes, each in a process of its own, on 127.0.0.1, 127.0.0.2 and 127.0.0.3, and says what to try with
them. A node that ends, because you have killed it, is started again after a while. An interrupt stops all of them; their data
stays, and the next start goes on with it.

Each node has a folder with its settings, its data, its log and the id of its process. macOS has only 127.0.0.1 unless told
otherwise: sudo ifconfig lo0 alias 127.0.0.2, and so on.`,
		Example: `  memory-graph cluster local --dir bin/cluster
  memory-graph cluster local --dir /tmp/five --nodes 5 --any-port`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if f.Nodes < 1 || f.Nodes > localcluster.MaxNodes {
				return usagef("--nodes is %d, use 1 to %d", f.Nodes, localcluster.MaxNodes)
			}
			if f.Dir == "" {
				return usagef("--dir is empty")
			}
			p.started = true
			f.Program, f.Stdout = p.self, p.stdout
			return localcluster.Run(cmd.Context(), f)
		},
	}
	cmd.Flags().StringVar(&f.Dir, "dir", "./cluster", "folder that holds everything")
	cmd.Flags().IntVar(&f.Nodes, "nodes", localcluster.DefaultNodes, "how many nodes")
	cmd.Flags().BoolVar(&f.AnyPort, "any-port", false, "take ports that are free instead of 50051 to 50053 and 9090")
	cmd.Flags().DurationVar(&f.RestartAfter, "restart-after", localcluster.DefaultRestartDelay, "how long a node that has ended stays away")
	_ = cmd.MarkFlagDirname("dir")
	return cmd
}
