package administer

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

func newTenantCommand(p *cli.Program) *cobra.Command {
	return p.Group("tenant", "Manage tenants: separate graphs with their own keys and quotas",
		`  memory-graph tenant create acme --max-bytes 10GiB
  memory-graph session list --tenant acme
  memory-graph tenant usage acme`,
		newTenantCreateCommand(p), newTenantListCommand(p), newTenantUsageCommand(p), newTenantQuotaCommand(p),
		newTenantStateCommand(p, "suspend", "Refuse a tenant's credentials and end its streams; its data stays", true),
		newTenantStateCommand(p, "resume", "Accept the credentials of a suspended tenant again", false),
		newTenantDeleteCommand(p))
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

func newTenantCreateCommand(p *cli.Program) *cobra.Command {
	var quotas quotaFlags
	return p.Client(cli.Verb{
		Use: "create NAME", Short: "Create a tenant", Args: cobra.ExactArgs(1), Kind: cli.Plain, Flags: quotas.add,
		Long:    "create adds a tenant with an empty graph. NAME is 1 to 64 of a-z, 0-9, - and _.",
		Example: "  memory-graph tenant create acme --max-bytes 10GiB --max-requests-per-second 500",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			reply, err := c.Tenants.Create(ctx, &pb.CreateTenantRequest{Name: args[0], Quotas: quotas.given()})
			return showTenant(c, reply, err)
		},
	})
}

func newTenantQuotaCommand(p *cli.Program) *cobra.Command {
	var quotas quotaFlags
	return p.Client(cli.Verb{
		Use: "quota NAME", Short: "Change the quotas of a tenant", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long:    "quota changes the quotas that are given, and leaves the others.",
		Example: "  memory-graph tenant quota acme --max-bytes 20GiB --max-streams 0",
		Flags: func(cmd *cobra.Command) {
			quotas.add(cmd)
			cmd.MarkFlagsOneRequired("max-bytes", "max-requests-per-second", "max-streams")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			reply, err := c.Tenants.Update(ctx, &pb.UpdateTenantRequest{Name: args[0], Quotas: quotas.given()})
			return showTenant(c, reply, err)
		},
	})
}

func newTenantStateCommand(p *cli.Program, name, short string, suspended bool) *cobra.Command {
	return p.Client(cli.Verb{
		Use: name + " NAME", Short: short, Args: cobra.ExactArgs(1), Kind: cli.Plain, Example: "  memory-graph tenant " + name + " acme",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			reply, err := c.Tenants.Update(ctx, &pb.UpdateTenantRequest{Name: args[0], Suspended: &suspended})
			return showTenant(c, reply, err)
		},
	})
}

func showTenant(c *cli.Call, t *pb.Tenant, err error) error {
	if err != nil {
		return err
	}
	return c.Out.Show(t, func() string {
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
	return cli.FormatUint(uint64(limit))
}

func newTenantListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List tenants", Args: cobra.NoArgs, Kind: cli.Read, Example: "  memory-graph tenant list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, c.Tenants.List, &pb.ListTenantsRequest{}, func(r *pb.ListTenantsResponse) string {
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

func newTenantUsageCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "usage [NAME]", Short: "Show what a tenant uses of its quotas", Args: cobra.MaximumNArgs(1), Kind: cli.Read,
		Long: `usage shows what a tenant stores, and its load on the node that answers. Without NAME it shows the tenant of
the credential, or that of --tenant. The stored bytes of the tenant default take a read of all its records, so
only -o json and -o yaml have them.`,
		Example: "  memory-graph tenant usage acme",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.TenantUsageRequest{Name: strings.Join(args, ""), SkipScan: c.Out.Format == render.FormatTable}
			u, err := c.Tenants.Usage(ctx, req)
			if err != nil {
				return err
			}
			t, q := u.GetTenant(), u.GetTenant().GetQuotas()
			of := func(used, limit int64) string { return cli.FormatUint(uint64(used)) + " of " + quotaText(limit) }
			storedBytes := of(u.GetStoredBytes(), q.GetStoredBytes())
			if graph.Tenant(t.GetId()) == graph.DefaultTenant {
				storedBytes = "not counted; -o json reads all records to count them"
			}
			return c.Out.Show(u, func() string {
				return render.Fields("tenant", t.GetName(), "state", t.GetState(), "erasure", t.GetErasureId(),
					"sessions", cli.FormatUint(uint64(u.GetSessions())),
					"nodes", cli.FormatUint(uint64(u.GetNodes())),
					"edges", cli.FormatUint(uint64(u.GetEdges())),
					"stored bytes", storedBytes,
					"requests/s on this node", of(u.GetRequestsPerSecond(), q.GetRequestsPerSecond()),
					"streams on this node", of(u.GetStreams(), q.GetStreams()))
			})
		},
	})
}

func newTenantDeleteCommand(p *cli.Program) *cobra.Command {
	var f erasureFlags
	return p.Client(cli.Verb{
		Use: "delete NAME", Short: "Permanently erase a tenant and all its data", Args: cobra.ExactArgs(1), Kind: cli.Streaming,
		Long: `delete erases a tenant: its records, archives, events, idempotency records, retention policies and keys are
removed from the graph, the vault and the disks of all members. This cannot be undone. A legal hold on one of
its sessions prevents it. If you interrupt the command, the erasure continues in the cluster.`,
		Example: "  memory-graph tenant delete acme --receipt acme-receipt.json",
		Flags:   f.add,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if err := checkReceiptFile(f.receipt, f.wait); err != nil {
				return err
			}
			ctx = withoutTenant(ctx) // --tenant may name the tenant that is about to be deleted
			e, err := c.Tenants.Delete(ctx, &pb.DeleteTenantRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return finishErasure(ctx, c, f, e, "tenant "+args[0])
		},
	})
}

// withoutTenant returns a context whose calls act for the tenant of the credential.
func withoutTenant(ctx context.Context) context.Context {
	md, _ := metadata.FromOutgoingContext(ctx)
	md.Delete(cli.KeyTenant)
	return metadata.NewOutgoingContext(ctx, md)
}

// inTenantOf returns a context whose calls act for the tenant of a receipt. ctx must name no tenant.
func inTenantOf(ctx context.Context, r receipt.Receipt) context.Context {
	return metadata.AppendToOutgoingContext(ctx, cli.KeyTenant, cmp.Or(r.Tenant, graph.DefaultTenantName))
}

// verifyTenantDeleted fails if the tenant of a receipt exists. A later tenant with the same name has another id.
func verifyTenantDeleted(ctx context.Context, c *cli.Call, r receipt.Receipt) error {
	all, err := c.Tenants.List(ctx, &pb.ListTenantsRequest{})
	for _, t := range all.GetTenants() {
		if t.GetId() == r.TenantID {
			return fmt.Errorf("tenant %s was erased but exists (%s); if a backup was restored since, delete it again", t.GetName(), t.GetState())
		}
	}
	return err
}
