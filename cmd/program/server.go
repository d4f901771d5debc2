package program

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
)

// whereSettingsComeFrom is what the help of every server says of its settings.
const whereSettingsComeFrom = `Each setting comes from its flag, then the environment variable shown with the flag, then the --config file,
then its default. The file is YAML, with flag names as keys. --print-config prints the effective settings and
their sources, and exits.`

func (p *program) newServerCommand() *cobra.Command {
	cfg := &config.Config{Version: version}
	cmd := &cobra.Command{
		Use:     "server",
		GroupID: groupServer,
		Short:   "Start a cluster node or a single-node server",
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

` + whereSettingsComeFrom,
		Example: `  memory-graph server --data-dir /var/lib/memory-graph
  memory-graph server --node-id n1 --peer-addr 10.0.0.1 --grpc-host 10.0.0.1 --join 10.0.0.1,10.0.0.2,10.0.0.3 \
    --bootstrap-expect 3 --cluster-secret-file cluster.secret
  memory-graph server --config node.yaml --print-config`,
		Args: cobra.NoArgs,
	}
	cfg.AddFlags(cmd)
	cfg.Peers.AddFlags(cmd)
	p.serves(cmd, cfg)
	return cmd
}

// serves makes a command one that runs a server with the configuration that its flags fill.
func (p *program) serves(cmd *cobra.Command, cfg *config.Config) {
	show := config.AddFileFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		from, err := config.Load(cmd, cfg, p.getenv)
		if *show {
			if err := cfg.Print(p.stdout, cmd, from); err != nil {
				return err
			}
		}
		if err := errors.Join(err, cfg.Validate()); err != nil || *show {
			return err
		}
		p.started = true
		if err := cfg.GenerateOwnKey(); err != nil {
			return err
		}
		logger := cfg.NewLogger(p.stderr)
		return server.Run(cmd.Context(), *cfg, server.Options{
			Logger: logger, Plugins: compiledIn,
			OnReady: func(ctx context.Context, at server.Endpoints) error {
				return p.welcome(ctx, *cfg, logger, at.API, at.Metrics, at.PeerFields)
			},
		})
	}
}

// serveHTTP runs a standalone HTTP service (registry-server, vault-server) with the settings of its flags.
func (p *program) serveHTTP(ctx context.Context, s *config.HTTPServer, open server.OpenHTTPFunc) error {
	if err := s.Load(p.getenv); err != nil {
		return err
	}
	p.started = true
	return server.RunHTTP(ctx, s, open, p.stdout, s.NewLogger(p.stderr))
}
