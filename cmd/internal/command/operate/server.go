package operate

import (
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/command/start"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

// NewServerCommand returns the command `server`.
func NewServerCommand(p *cli.Program) *cobra.Command {
	cfg := &config.Config{Version: p.Version}
	cmd := &cobra.Command{
		Use:   "server",
		Short: "Start a cluster node or a single-node server",
		Long: `server starts a node. With --peer-addr it is part of a cluster: any node answers any call, and the cluster
stays available while a majority of the voters is up. Without --peer-addr it is a durable single-node server,
like dev, and opens no peer port.

Three nodes started with --bootstrap-expect 3 and each other's addresses in --join bootstrap one cluster, in
any start order. A node started with only --join joins the cluster that it finds. A node that has data resumes
its membership. To turn a single-node server into the first node of a cluster, start server on its data
directory with --peer-addr.

Peers authenticate each other with a shared secret. Generate one with:
  memory-graph cluster secret > cluster.secret
It is read from --cluster-secret-file or CLUSTER_SECRET. The file has one secret per line: the first is used,
all are accepted, and the file is reloaded when it changes.

` + start.SettingsHelp,
		Example: `  memory-graph server --data-dir /var/lib/memory-graph
  memory-graph server --node-id n1 --peer-addr 10.0.0.1 --grpc-host 10.0.0.1 \
    --join 10.0.0.1,10.0.0.2,10.0.0.3 --bootstrap-expect 3 \
    --cluster-secret-file cluster.secret --api-keys-file operator.key
  memory-graph server --config node.yaml --print-config`,
		Args: cobra.NoArgs,
	}
	cfg.AddFlags(cmd)
	cfg.Peers.AddFlags(cmd)
	start.RunAsServer(p, cmd, cfg)
	return cmd
}
