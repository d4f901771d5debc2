package program

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
)

// tenantName returns the tenant that --tenant or the environment names, or "". An empty flag is an error, so that an
// unset shell variable does not send a command to another tenant.
func (p *program) tenantName(cmd *cobra.Command, flag string) (string, error) {
	source, name := "--tenant", flag
	if !cmd.Flags().Changed("tenant") {
		if ignoresTenantVariable(cmd) {
			return "", nil
		}
		source, name = tenantVariable, strings.TrimSpace(p.getenv(tenantVariable))
		if name == "" {
			return "", nil
		}
	}
	if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return "", usagef("%s %.80q is not a tenant name: use a-z, 0-9, - and _", source, name)
	}
	return name, nil
}

func (p *program) newTenantCommand() *cobra.Command {
	return p.group("tenant", "Manage tenants: separate graphs with their own keys and quotas",
		`  memory-graph tenant create acme --max-bytes 10GiB
  memory-graph session list --tenant acme
  memory-graph tenant usage acme`,
		p.newTenantCreateCommand(), p.newTenantListCommand(), p.newTenantUsageCommand(), p.newTenantQuotaCommand(),
		p.newTenantStateCommand("suspend", "Refuse a tenant's credentials and end its streams; its data stays", true),
		p.newTenantStateCommand("resume", "Accept the credentials of a suspended tenant again", false),
		p.newTenantDeleteCommand())
}

// quotaFlags are the flags that set the quotas of a tenant.
type quotaFlags struct {
	set               *pflag.FlagSet
	bytes             config.Size
	requests, streams int64
}

func (q *quotaFlags) add(cmd *cobra.Command) {
	q.set = cmd.Flags()
	q.set.Var(&q.bytes, "max-bytes", "quota of stored bytes in the whole cluster, such as 512MiB; 0 means no limit")
	q.set.Int64Var(&q.requests, "max-requests-per-second", 0, "quota of calls per second on each node; 0 means no limit")
	q.set.Int64Var(&q.streams, "max-streams", 0, "quota of open streams on each node; 0 means no limit")
}

// given returns the quotas whose flags are on the command line.
func (q *quotaFlags) given() *pb.TenantQuotas {
	optional := func(flag string, value int64) *int64 {
		if !q.set.Changed(flag) {
			return nil
		}
		return &value
	}
	return &pb.TenantQuotas{
		StoredBytes: optional("max-bytes", int64(q.bytes)), RequestsPerSecond: optional("max-requests-per-second", q.requests),
		Streams: optional("max-streams", q.streams),
	}
}

func (p *program) newTenantCreateCommand() *cobra.Command {
	var quotas quotaFlags
	return p.client(verb{
		use: "create NAME", short: "Create a tenant", args: cobra.ExactArgs(1), kind: plain, flags: quotas.add,
		long:    "create adds a tenant with an empty graph. NAME is 1 to 64 of a-z, 0-9, - and _.",
		example: "  memory-graph tenant create acme --max-bytes 10GiB --max-requests-per-second 500",
		run: func(ctx context.Context, c *call, args []string) error {
			return c.showTenant(c.tenants.Create(ctx, &pb.CreateTenantRequest{Name: args[0], Quotas: quotas.given()}))
		},
	})
}

func (p *program) newTenantQuotaCommand() *cobra.Command {
	var quotas quotaFlags
	return p.client(verb{
		use: "quota NAME", short: "Change the quotas of a tenant", args: cobra.ExactArgs(1), kind: plain,
		long:    "quota changes the quotas that are given, and leaves the others.",
		example: "  memory-graph tenant quota acme --max-bytes 20GiB --max-streams 0",
		flags: func(cmd *cobra.Command) {
			quotas.add(cmd)
			cmd.MarkFlagsOneRequired("max-bytes", "max-requests-per-second", "max-streams")
		},
		run: func(ctx context.Context, c *call, args []string) error {
			return c.showTenant(c.tenants.Update(ctx, &pb.UpdateTenantRequest{Name: args[0], Quotas: quotas.given()}))
		},
	})
}

func (p *program) newTenantStateCommand(name, short string, suspended bool) *cobra.Command {
	return p.client(verb{
		use: name + " NAME", short: short, args: cobra.ExactArgs(1), kind: plain, example: "  memory-graph tenant " + name + " acme",
		run: func(ctx context.Context, c *call, args []string) error {
			return c.showTenant(c.tenants.Update(ctx, &pb.UpdateTenantRequest{Name: args[0], Suspended: &suspended}))
		},
	})
}

func (c *call) showTenant(t *pb.Tenant, err error) error {
	if err != nil {
		return err
	}
	return c.out.Show(t, func() string {
		q := t.GetQuotas()
		return render.Fields("tenant", t.GetName(), "id", tenantIDText(t), "state", t.GetState(), "max bytes", quotaText(q.GetStoredBytes()),
			"max requests/s", quotaText(q.GetRequestsPerSecond()), "max streams", quotaText(q.GetStreams()))
	})
}

func tenantIDText(t *pb.Tenant) string { return strconv.FormatUint(uint64(t.GetId()), 10) }

func quotaText(limit int64) string {
	if limit == 0 {
		return "unlimited"
	}
	return whole(uint64(limit))
}

func (p *program) newTenantListCommand() *cobra.Command {
	return p.client(verb{
		use: "list", short: "List tenants", args: cobra.NoArgs, kind: read, example: "  memory-graph tenant list",
		run: func(ctx context.Context, c *call, _ []string) error {
			return showReply(ctx, c, c.tenants.List, &pb.ListTenantsRequest{}, func(r *pb.ListTenantsResponse) string {
				var rows [][]string
				for _, t := range r.GetTenants() {
					q := t.GetQuotas()
					rows = append(rows, []string{
						t.GetName(), tenantIDText(t), t.GetState(), quotaText(q.GetStoredBytes()), quotaText(q.GetRequestsPerSecond()), quotaText(q.GetStreams()),
						yes(t.GetReadAuditing()),
					})
				}
				const longestName = 64
				return render.TableWithCellWidth([]string{"tenant", "id", "state", "max bytes", "max requests/s", "max streams", "read auditing"}, rows, longestName)
			})
		},
	})
}

func (p *program) newTenantUsageCommand() *cobra.Command {
	return p.client(verb{
		use: "usage [NAME]", short: "Show what a tenant uses of its quotas", args: cobra.MaximumNArgs(1), kind: read,
		long: `usage shows what a tenant stores, and its load on the node that answers. Without NAME it shows the tenant of
the credential, or that of --tenant.`,
		example: "  memory-graph tenant usage acme",
		run: func(ctx context.Context, c *call, args []string) error {
			u, err := c.tenants.Usage(ctx, &pb.TenantUsageRequest{Name: strings.Join(args, "")})
			if err != nil {
				return err
			}
			t, q := u.GetTenant(), u.GetTenant().GetQuotas()
			of := func(used, limit int64) string { return whole(uint64(used)) + " of " + quotaText(limit) }
			return c.out.Show(u, func() string {
				return render.Fields("tenant", t.GetName(), "state", t.GetState(), "erasure", t.GetErasureId(),
					"sessions", whole(uint64(u.GetSessions())), "nodes", whole(uint64(u.GetNodes())), "edges", whole(uint64(u.GetEdges())),
					"stored bytes", of(u.GetStoredBytes(), q.GetStoredBytes()),
					"requests/s on this node", of(u.GetRequestsPerSecond(), q.GetRequestsPerSecond()),
					"streams on this node", of(u.GetStreams(), q.GetStreams()))
			})
		},
	})
}

func (p *program) newTenantDeleteCommand() *cobra.Command {
	var f erasureFlags
	return p.client(verb{
		use: "delete NAME", short: "Permanently erase a tenant and all its data", args: cobra.ExactArgs(1), kind: streaming,
		long: `delete erases a tenant: its records, archives, events, idempotency records, retention policies and keys are
removed from the graph, the vault and the disks of all members. This cannot be undone. A legal hold on one of
its sessions prevents it. If you interrupt the command, the erasure continues in the cluster.`,
		example: "  memory-graph tenant delete acme --receipt acme-receipt.json",
		flags:   f.add,
		run: func(ctx context.Context, c *call, args []string) error {
			if err := checkReceiptFile(f.receipt, f.wait); err != nil {
				return err
			}
			ctx = withoutTenant(ctx) // --tenant may name the tenant that is about to be deleted
			e, err := c.tenants.Delete(ctx, &pb.DeleteTenantRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return c.finishErasure(ctx, f, e, "tenant "+args[0])
		},
	})
}

// withoutTenant returns a context whose calls act for the tenant of the credential.
func withoutTenant(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	md.Delete(keyTenant)
	return metadata.NewOutgoingContext(ctx, md)
}

// inTenantOf returns a context whose calls act for the tenant of a receipt. ctx must name no tenant.
func inTenantOf(ctx context.Context, r erasure.Receipt) context.Context {
	return metadata.AppendToOutgoingContext(ctx, keyTenant, cmp.Or(r.Tenant, graph.DefaultTenantName))
}

// verifyTenantDeleted fails if the tenant of a receipt exists. A later tenant with the same name has another id.
func (c *call) verifyTenantDeleted(ctx context.Context, r erasure.Receipt) error {
	all, err := c.tenants.List(ctx, &pb.ListTenantsRequest{})
	for _, t := range all.GetTenants() {
		if t.GetId() == r.TenantID {
			return fmt.Errorf("tenant %s was erased but exists (%s); if a backup was restored since, delete it again", t.GetName(), t.GetState())
		}
	}
	return err
}

// ignoresTenantVariable reports whether a command is about all tenants. A variable left in the environment must not
// narrow a key rotation, or block the management of tenants.
func ignoresTenantVariable(cmd *cobra.Command) bool {
	group := cmd.Parent().Name()
	return group == "archive" && cmd.Name() == "rekey" || group == "tenant" && cmd.Name() != "usage"
}
