package other

import (
	"context"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry/registryserver"
)

func newRegistryServerCommand(p *cli.Program) *cobra.Command {
	s := &config.HTTPServer{Addr: "127.0.0.1:8081", DataDir: "./registry-data", KeyVariable: config.RegistryKeyVariable}
	cmd := &cobra.Command{
		Use:   "registry-server",
		Short: "Start a small model registry",
		Long: `registry-server is a minimal model registry, for deployments that have none. It stores models, sessions and
token usage, and serves them as JSON over HTTP; docs/operate/integrations.md lists the routes. Acknowledged writes survive
a crash.

Clients authenticate with Authorization: Bearer KEY. Without a key, the server listens only on loopback. It
does not support TLS: put a TLS-terminating proxy in front of it if it is reachable from outside your network.`,
		Example: `  memory-graph registry-server
  openssl rand -hex 32 > registry.key
  memory-graph registry-server --addr 0.0.0.0:8081 --data-dir /var/lib/registry --api-key-file registry.key`,
		Args: cobra.NoArgs,
	}
	s.AddFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return serveHTTP(cmd.Context(), p, s, func(folder string, keys inbound.Keys, logger hclog.Logger) (server.HTTPService, error) {
			return registryserver.Open(folder, keys, logger.Named("registry"))
		})
	}
	return cmd
}

// serveHTTP runs a standalone HTTP service (registry-server, vault-server) with the settings of its flags.
func serveHTTP(ctx context.Context, p *cli.Program, s *config.HTTPServer, open server.OpenHTTPFunc) error {
	if err := s.Load(p.Getenv); err != nil {
		return err
	}
	p.Started = true
	return server.RunHTTP(ctx, s, open, p.Stdout, s.NewLogger(p.Stderr))
}
