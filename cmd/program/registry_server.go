package program

import (
	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registryserver"
)

func (p *program) newRegistryServerCommand() *cobra.Command {
	s := &config.HTTPServer{Addr: "127.0.0.1:8081", DataDir: "./registry-data", KeyVariable: config.RegistryKeyVariable}
	cmd := &cobra.Command{
		Use:     "registry-server",
		GroupID: groupServer,
		Short:   "Start a small model registry",
		Long: `registry-server keeps models, sessions and the tokens that they have used, for those who have no model registry yet. It
speaks HTTP and JSON: docs/REGISTRY.md has its routes and how to fill it. What it has acknowledged survives a crash.

Callers need a key: Authorization: Bearer KEY. Without any it only listens on this machine. It does not encrypt: put a proxy that
ends TLS before it where others than your own network can reach it.`,
		Example: `  memory-graph registry-server
  openssl rand -hex 32 > registry.key
  memory-graph registry-server --addr 0.0.0.0:8081 --data-dir /var/lib/registry --api-key-file registry.key`,
		Args: cobra.NoArgs,
	}
	s.AddFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return p.serveHTTP(cmd.Context(), s, func(folder string, keys inbound.Keys, logger hclog.Logger) (server.HTTPService, error) {
			return registryserver.Open(folder, keys, logger.Named("registry"))
		})
	}
	return cmd
}
