package program

import (
	"fmt"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/server"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/inbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vaultserver"
)

func (p *program) newVaultServerCommand() *cobra.Command {
	s := &config.HTTPServer{Addr: "127.0.0.1:8082", DataDir: "./vault-data", KeyVariable: config.VaultKeyVariable}
	var lies string
	most := config.Size(vaultserver.DefaultMaxBodyBytes)
	cmd := &cobra.Command{
		Use:     "vault-server",
		GroupID: groupServer,
		Short:   "Start a small vault for archives",
		Long: `vault-server keeps archives of sessions in a folder, for those who have no vault yet. It speaks HTTP and JSON: docs/VAULT.md
has its routes. What it has acknowledged survives a crash. It deletes what is due under a policy, and nothing that is under a legal hold.

Archives are encrypted before they come: the server has no key to open them, and needs none.

Callers need a key: Authorization: Bearer KEY. Without any it only listens on this machine. It does not encrypt the connection: put a
proxy that ends TLS before it where others than your own network can reach it.`,
		Example: `  memory-graph vault-server
  openssl rand -hex 32 > vault.key
  memory-graph vault-server --addr 0.0.0.0:8082 --data-dir /var/lib/vault --api-key-file vault.key`,
		Args: cobra.NoArgs,
	}
	s.AddFlags(cmd)
	cmd.Flags().Var(&most, "max-body", "how large a request may be, as 64GiB")
	cmd.Flags().StringVar(&lies, "lies", "", "lie, to test clients: corrupt,forget,repeat")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		told, err := vaultserver.ParseLies(lies)
		if err != nil {
			return fmt.Errorf("--lies: %w", err)
		}
		return p.serveHTTP(cmd.Context(), s, func(folder string, keys inbound.Keys, logger hclog.Logger) (server.HTTPService, error) {
			if told != (vaultserver.Lies{}) {
				logger.Warn("this server lies because --lies asks for it", "lies", lies)
			}
			return vaultserver.New(vaultserver.Config{
				Folder: folder, Keys: keys, MaxBodyBytes: int64(most), Lies: told, Logger: logger.Named("vault"),
			})
		})
	}
	return cmd
}
