package other

import (
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault/vaultserver"
)

func newVaultServerCommand(p *cli.Program) *cobra.Command {
	s := &config.HTTPServer{Addr: "127.0.0.1:8082", DataDir: "./vault-data", KeyVariable: config.VaultKeyVariable}
	var lies string
	most := config.Size(vaultserver.DefaultMaxBodyBytes)
	cmd := &cobra.Command{
		Use:   "vault-server",
		Short: "Start a small vault for archives",
		Long: `vault-server is a minimal vault, for deployments that have none. It stores session archives in a directory and
serves them as JSON over HTTP; docs/operate/vault.md lists the routes. Acknowledged writes survive a crash. It deletes
archives whose retention policy has expired, unless they are under a legal hold. Archives arrive encrypted,
and the vault has no key to decrypt them.

Clients authenticate with Authorization: Bearer KEY. Without a key, the server listens only on loopback. It
does not support TLS: put a TLS-terminating proxy in front of it if it is reachable from outside your network.`,
		Example: `  memory-graph vault-server
  openssl rand -hex 32 > vault.key
  memory-graph vault-server --addr 0.0.0.0:8082 --data-dir /var/lib/vault --api-key-file vault.key`,
		Args: cobra.NoArgs,
	}
	s.AddFlags(cmd)
	cmd.Flags().Var(&most, "max-body", "maximum request size, such as 64GiB")
	cmd.Flags().StringVar(&lies, "lies", "", "return wrong answers on purpose, to test clients: corrupt,forget,repeat")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		told, err := vaultserver.ParseLies(lies)
		if err != nil {
			return fmt.Errorf("--lies: %w", err)
		}
		return serveHTTP(cmd.Context(), p, s, func(folder string, keys inbound.Keys, logger hclog.Logger) (server.HTTPService, error) {
			if told != (vaultserver.Lies{}) {
				logger.Warn("this server returns wrong answers on purpose, because --lies is set", "lies", lies)
			}
			return vaultserver.New(vaultserver.Config{
				Folder: folder, Keys: keys, MaxBodyBytes: int64(most), Lies: told, Logger: logger.Named("vault"),
			})
		})
	}
	return cmd
}
