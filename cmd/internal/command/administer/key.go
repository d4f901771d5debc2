package administer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newKeyCommand(p *cli.Program) *cobra.Command {
	return p.Group("key", "Manage API keys",
		`  memory-graph key create --tenant acme --role writer --expires 90d
  memory-graph key list
  memory-graph key revoke key-3f9c2a7be01d44c8`,
		newKeyCreateCommand(p), newKeyListCommand(p), newKeyRevokeCommand(p), newKeyWhoAmICommand(p), newKeyGenerateCommand(p),
		newKeyShowCommand(p))
}

func newKeyCreateCommand(p *cli.Program) *cobra.Command {
	req, expires := &pb.CreateKeyRequest{}, ""
	return p.Client(cli.Verb{
		Use: "create", Short: "Create an API key, and print it once", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `create generates a key for one tenant and one role. The cluster stores only its hash, so save the key now.

Roles: reader reads; writer also writes and deletes records; admin also imports, exports, archives, erases and
manages its tenant's keys; operator also manages the cluster, backups, plugins and all tenants.`,
		Example: `  memory-graph key create --role reader --description dashboard
  memory-graph key create --tenant acme --role writer --expires 90d -o json`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.Role, "role", "", "reader, writer, admin or operator (required)")
			f.StringVar(&req.Description, "description", "", "what the key is for; at most 256 bytes")
			f.StringVar(&expires, "expires", "", "a lifetime such as 90d, or a time such as 2030-01-31 (default: never)")
			_ = cmd.MarkFlagRequired("role")
			setting.SetChoices(cmd, "role", "reader", "writer", "admin", "operator")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) (err error) {
			if req.ExpiresAt, err = cli.ParseExpiry(expires, p.Now()); err != nil {
				return err
			}
			key, err := c.Keys.Create(ctx, req)
			if err != nil {
				return err
			}
			if !key.GetCredentialsRequired() {
				fmt.Fprintln(p.Stderr, "warning: the server also accepts callers without a key, as operators; "+
					"to refuse them, set API_KEYS or API_KEY_REQUIRED=true")
			}
			return c.Out.Show(key, func() string {
				return render.Fields("id", key.GetId(), "key", key.GetKey(), "tenant", key.GetTenant(), "role", key.GetRole(),
					"expires", expiryText(key.GetExpiresAt())) + "\nThe key is not shown again. Clients read it from " + cli.APIKeyVariable + ".\n"
			})
		},
	})
}

func expiryText(t *timestamppb.Timestamp) string {
	if t == nil {
		return "never"
	}
	return cli.InstantText(t)
}

func keyTable(keys ...*pb.ApiKey) string {
	var rows [][]string
	for _, k := range keys {
		rows = append(rows, []string{
			k.GetId(), k.GetTenant(), k.GetRole(), k.GetState(), cli.InstantText(k.GetCreatedAt()), expiryText(k.GetExpiresAt()), k.GetDescription(),
		})
	}
	return render.Table([]string{"id", "tenant", "role", "state", "created", "expires", "description"}, rows)
}

func newKeyListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List API keys, without their secrets", Args: cobra.NoArgs, Kind: cli.Plain,
		Long:    `list shows an operator the keys of all tenants, and an admin those of its own. It does not show static keys.`,
		Example: "  memory-graph key list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.ListKeysRequest{}
			return cli.ShowReply(ctx, c, c.Keys.List, req, func(r *pb.ListKeysResponse) string {
				return keyTable(r.GetKeys()...)
			})
		},
	})
}

func newKeyRevokeCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "revoke ID", Short: "Revoke an API key, and end its open streams", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph key revoke key-3f9c2a7be01d44c8",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.RevokeKeyRequest{Id: args[0]}
			return cli.ShowReply(ctx, c, c.Keys.Revoke, req, func(key *pb.ApiKey) string { return keyTable(key) })
		},
	})
}

func newKeyWhoAmICommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "whoami", Short: "Show the credential, role and tenant that the server sees", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph key whoami --api-key-file app.key",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, c.Keys.WhoAmI, &pb.WhoAmIRequest{}, func(who *pb.WhoAmIResponse) string {
				credential := cmp.Or(who.GetCredentialId(), "none; the server does not require one")
				return render.Fields("credential", credential, "role", who.GetRole(), "tenant", who.GetTenant())
			})
		},
	})
}

func newKeyGenerateCommand(p *cli.Program) *cobra.Command {
	return &cobra.Command{
		Use: "generate", Short: "Print a random static key for API_KEYS; needs no server", Args: cobra.NoArgs,
		Example: `  (umask 077; memory-graph key generate > operator.key)
  memory-graph server --api-keys-file operator.key`,
		RunE: p.PrintSecret,
	}
}

func newKeyShowCommand(p *cli.Program) *cobra.Command {
	var dir string
	cmd := &cobra.Command{
		Use: "show", Short: "Print the operator key that a server generated in its data directory", Args: cobra.NoArgs,
		Long: `show prints the key in the file operator.key of a data directory. A single server generates that file if its API
listens beyond loopback without credential settings. Run it on the server's machine or in its container, as the
server's user.`,
		Example: "  memory-graph key show --data-dir /var/lib/memory-graph",
		RunE: func(cmd *cobra.Command, _ []string) error {
			warnings, err := config.LoadDataDir(cmd, &dir, p.Getenv)
			if err != nil {
				return err
			}
			for _, warning := range warnings {
				fmt.Fprintln(p.Stderr, "warning:", warning)
			}
			p.Started = true
			key, err := config.ReadOperatorKey(dir)
			if errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s does not exist: give the server's --data-dir; a server that listens on loopback, "+
					"or has credential settings, generates no key", config.OperatorKeyFile(dir))
			}
			if err != nil {
				return fmt.Errorf("operator key %s: %w", config.OperatorKeyFile(dir), err)
			}
			_, err = fmt.Fprintln(p.Stdout, key)
			return err
		},
	}
	cmd.Flags().StringVar(&dir, "data-dir", config.DefaultDataDir, "data directory of the server (DB_PATH)")
	_ = cmd.MarkFlagDirname("data-dir")
	return cmd
}
