package program

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (p *program) newKeyCommand() *cobra.Command {
	return p.group("key", "Manage API keys",
		`  memory-graph key create --tenant acme --role writer --expires 90d
  memory-graph key list
  memory-graph key revoke key-3f9c2a7be01d44c8`,
		p.newKeyCreateCommand(), p.newKeyListCommand(), p.newKeyRevokeCommand(), p.newKeyWhoAmICommand(), p.newKeyGenerateCommand())
}

func (p *program) newKeyCreateCommand() *cobra.Command {
	req, expires := &pb.CreateKeyRequest{}, ""
	return p.client(verb{
		use: "create", short: "Create an API key, and print it once", args: cobra.NoArgs, kind: plain,
		long: `create generates a key for one tenant and one role. The cluster stores only its hash, so save the key now.

Roles: reader reads; writer also writes and deletes records; admin also imports, exports, archives, erases and
manages its tenant's keys; operator also manages the cluster, backups, plugins and all tenants.`,
		example: `  memory-graph key create --role reader --description dashboard
  memory-graph key create --tenant acme --role writer --expires 90d -o json`,
		flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.Role, "role", "", "reader, writer, admin or operator (required)")
			f.StringVar(&req.Description, "description", "", "what the key is for; at most 256 bytes")
			f.StringVar(&expires, "expires", "", "a lifetime such as 90d, or a time such as 2030-01-31 (default: never)")
			_ = cmd.MarkFlagRequired("role")
			config.SetChoices(cmd, "role", "reader", "writer", "admin", "operator")
		},
		run: func(ctx context.Context, c *call, _ []string) (err error) {
			if req.ExpiresAt, err = parseExpiry(expires, p.now()); err != nil {
				return err
			}
			key, err := c.keys.Create(ctx, req)
			if err != nil {
				return err
			}
			if !key.GetCredentialsRequired() {
				fmt.Fprintln(p.stderr, "warning: the server also accepts callers without a key, as operators; "+
					"to refuse them, set API_KEYS or API_KEY_REQUIRED=true")
			}
			return c.out.Show(key, func() string {
				return render.Fields("id", key.GetId(), "key", key.GetKey(), "tenant", key.GetTenant(), "role", key.GetRole(),
					"expires", expiryText(key.GetExpiresAt())) + "\nThe key is not shown again. Clients read it from " + apiKeyVariable + ".\n"
			})
		},
	})
}

// parseExpiry reads a lifetime from now or an absolute time. It returns nil for "" and "never".
func parseExpiry(s string, now time.Time) (*timestamppb.Timestamp, error) {
	if s == "" || s == "never" {
		return nil, nil
	}
	if t, _, ok := parseAbsoluteTime(s); ok {
		return timestamppb.New(t), nil
	}
	if lifetime, err := parseDuration(s); err == nil && lifetime > 0 {
		return timestamppb.New(now.Add(lifetime)), nil
	}
	return nil, usagef("--expires %q: want a lifetime such as 12h or 90d, a date, or RFC 3339 such as 2030-01-31T09:00:00Z", s)
}

func expiryText(t *timestamppb.Timestamp) string {
	if t == nil {
		return "never"
	}
	return instantText(t)
}

func keyTable(keys ...*pb.ApiKey) string {
	var rows [][]string
	for _, k := range keys {
		rows = append(rows, []string{
			k.GetId(), k.GetTenant(), k.GetRole(), k.GetState(), instantText(k.GetCreatedAt()), expiryText(k.GetExpiresAt()), k.GetDescription(),
		})
	}
	return render.Table([]string{"id", "tenant", "role", "state", "created", "expires", "description"}, rows)
}

func (p *program) newKeyListCommand() *cobra.Command {
	return p.client(verb{
		use: "list", short: "List API keys, without their secrets", args: cobra.NoArgs, kind: plain,
		long:    `list shows an operator the keys of all tenants, and an admin those of its own. It does not show static keys.`,
		example: "  memory-graph key list",
		run: func(ctx context.Context, c *call, _ []string) error {
			req := &pb.ListKeysRequest{}
			return showReply(ctx, c, c.keys.List, req, func(r *pb.ListKeysResponse) string {
				return keyTable(r.GetKeys()...)
			})
		},
	})
}

func (p *program) newKeyRevokeCommand() *cobra.Command {
	return p.client(verb{
		use: "revoke ID", short: "Revoke an API key, and end its open streams", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph key revoke key-3f9c2a7be01d44c8",
		run: func(ctx context.Context, c *call, args []string) error {
			req := &pb.RevokeKeyRequest{Id: args[0]}
			return showReply(ctx, c, c.keys.Revoke, req, func(key *pb.ApiKey) string { return keyTable(key) })
		},
	})
}

func (p *program) newKeyWhoAmICommand() *cobra.Command {
	return p.client(verb{
		use: "whoami", short: "Show the credential, role and tenant that the server sees", args: cobra.NoArgs, kind: plain,
		example: "  memory-graph key whoami --api-key-file app.key",
		run: func(ctx context.Context, c *call, _ []string) error {
			return showReply(ctx, c, c.keys.WhoAmI, &pb.WhoAmIRequest{}, func(who *pb.WhoAmIResponse) string {
				credential := cmp.Or(who.GetCredentialId(), "none; the server does not require one")
				return render.Fields("credential", credential, "role", who.GetRole(), "tenant", who.GetTenant())
			})
		},
	})
}

func (p *program) newKeyGenerateCommand() *cobra.Command {
	return &cobra.Command{
		Use: "generate", Short: "Print a random static key for API_KEYS; needs no server", Args: cobra.NoArgs,
		Example: `  (umask 077; memory-graph key generate > operator.key)
  memory-graph server --api-keys-file operator.key`,
		RunE: p.printSecret,
	}
}
