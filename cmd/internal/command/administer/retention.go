package administer

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newHoldCommand(p *cli.Program) *cobra.Command {
	reason := ""
	return p.Client(cli.Verb{
		Use: "hold SESSION", Short: "Place a legal hold on a session", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `hold prevents a session, live or archived, from being modified, deleted or archived, whether by clients,
policies or jobs. New records can still be added to it. Agents and templates that it refers to cannot be
deleted either. SESSION is a full id.`,
		Example: `  memory-graph archive hold 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --reason "case 12"
  memory-graph archive list --held`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&reason, "reason", "", "reason for the hold, as free text (required)")
			_ = cmd.MarkFlagRequired("reason")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, c.Archives.Hold, &pb.HoldSessionRequest{SessionId: args[0], Reason: reason}, holdText)
		},
	})
}

func newReleaseCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "release SESSION", Short: "Release the legal hold on a session", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph archive release 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, c.Archives.Hold, &pb.HoldSessionRequest{SessionId: args[0]}, holdText)
		},
	})
}

// holdText omits the counts of the reply. They describe an archive, which a live session may not have.
func holdText(a *pb.SessionArchive) string {
	return render.Fields("session", a.GetSessionId(), "state", a.GetState(), "legal hold", cmp.Or(a.GetHold(), "none"))
}

func newDueCommand(p *cli.Program) *cobra.Command {
	days, token := int32(0), ""
	return p.Client(cli.Verb{
		Use: "due", Short: "List sessions whose retention period has expired", Args: cobra.NoArgs, Kind: cli.Plain,
		Long:    `due only lists sessions. Once a day, the leader deletes those whose policy has automatic deletion.`,
		Example: "  memory-graph archive due --days-ahead 30",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().Int32Var(&days, "days-ahead", 0, "also list sessions that expire within this many days")
			cmd.Flags().StringVar(&token, "page-token", "", "continue from the token that the previous page returned")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.ListDueSessionsRequest{DaysAhead: days, PageToken: token}
			return cli.ShowReply(ctx, c, c.Archives.ListDue, req, func(r *pb.ListDueSessionsResponse) string {
				var rows [][]string
				for _, d := range r.GetSessions() {
					rows = append(rows, []string{d.GetSessionId(), d.GetPolicy(), cli.InstantText(d.GetDueAt()), fate(d)})
				}
				return render.Table([]string{"session", "policy", "due", "action"}, rows) + cli.NextPageText(r.GetNextPageToken())
			})
		},
	})
}

// fate describes what happens to a session that is due.
func fate(d *pb.DueSession) string {
	switch {
	case d.GetHold() != "":
		return "keep, legal hold: " + d.GetHold()
	case !d.GetAutoDelete():
		return "keep: the policy has no automatic deletion"
	case d.GetArchived():
		return "delete from the vault"
	default:
		return "delete"
	}
}

func newPolicyCommand(p *cli.Program) *cobra.Command {
	return p.Group("policy", "Manage retention policies",
		`  memory-graph archive policy set support --days 90 --delete
  memory-graph archive policy set everyone --level gdpr --default
  memory-graph archive policy list`,
		newPolicyListCommand(p), newPolicySetCommand(p), newPolicyRemoveCommand(p))
}

func newPolicyListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List retention policies", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph archive policy list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.ListRetentionPoliciesRequest{}
			return cli.ShowReply(ctx, c, c.Archives.ListPolicies, req, func(r *pb.ListRetentionPoliciesResponse) string {
				var rows [][]string
				for _, p := range r.GetPolicies() {
					rows = append(rows, []string{
						p.GetName(), p.GetLevel(), strconv.Itoa(int(p.GetDays())), yes(p.GetAutoDelete()), yes(p.GetIsDefault()), p.GetUnmet(),
						yes(p.GetPerCall()),
					})
				}
				return render.Table([]string{"policy", "level", "days", "deletes", "default", "problem", "per call"}, rows)
			})
		},
	})
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return ""
}

func newPolicySetCommand(p *cli.Program) *cobra.Command {
	policy := &pb.RetentionPolicy{}
	dryRun := false
	var f *pflag.FlagSet
	return p.Client(cli.Verb{
		Use: "set NAME", Short: "Create or update a retention policy", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `set defines the retention period of the sessions that name this policy in their metadata, as retention_policy.
The period starts at a session's last write. For the level gdpr it is a maximum, and starts at the session's
creation. With --per-call, a session key gets a new session for each day of its calls, so old calls are archived
and expire while the key stays in use.

An existing policy keeps the values whose flags you omit; --delete=false ends its deletions. set warns of each
changed value, and of the tenant's sessions that are now due for deletion. Check both first with --dry-run.`,
		Example: `  memory-graph archive policy set support --days 90 --delete --dry-run
  memory-graph archive policy set support --days 90 --delete`,
		Flags: func(cmd *cobra.Command) {
			f = cmd.Flags()
			f.Int32Var(&policy.Days, "days", 0, "retention period in days, 1 to 36525 (default by level: standard 365, hipaa 2555, gdpr 2555, pci 1095)")
			f.StringVar(&policy.Level, "level", "standard", "standard, hipaa, gdpr or pci")
			f.BoolVar(&policy.AutoDelete, "delete", false, "delete expired sessions from the graph and the vault")
			f.BoolVar(&policy.IsDefault, "default", false, "apply this policy to sessions that name none")
			f.BoolVar(&policy.PerCall, "per-call", false, "start a new session for each UTC day of a conversation's calls")
			f.BoolVar(&dryRun, "dry-run", false, "show the policy and what it would delete, and change nothing")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			policy.Name = args[0]
			list, err := c.Archives.ListPolicies(ctx, &pb.ListRetentionPoliciesRequest{})
			if err != nil {
				return err
			}
			for _, old := range list.Policies {
				if old.Name == policy.Name {
					cli.Keep(f, "days", &policy.Days, old.Days)
					cli.Keep(f, "level", &policy.Level, old.Level)
					cli.Keep(f, "delete", &policy.AutoDelete, old.AutoDelete)
					cli.Keep(f, "default", &policy.IsDefault, old.IsDefault)
					cli.Keep(f, "per-call", &policy.PerCall, old.PerCall)
				}
			}
			// The server would replace both values, and so delete what the user meant to keep.
			if f.Changed("days") && policy.Days == 0 {
				return cli.Usagef("--days is 0, must be 1 to 36525; --delete=false keeps sessions for ever")
			}
			if f.Changed("delete") && !policy.AutoDelete && strings.EqualFold(policy.Level, "gdpr") {
				return cli.Usagef("a policy of the level gdpr always deletes: add --level standard to end its deletions")
			}
			if dryRun {
				return previewPolicy(ctx, c, policy, list.Policies)
			}
			return setPolicy(ctx, c, policy, list.Policies)
		},
	})
}

func newPolicyRemoveCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "remove NAME", Short: "Remove a retention policy; its sessions fall back to the default policy", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph archive policy remove support",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.RemoveRetentionPolicyRequest{Name: args[0]}
			return cli.ShowReply(ctx, c, c.Archives.RemovePolicy, req, func(r *pb.RemoveRetentionPolicyResponse) string {
				return render.Fields("removed", args[0])
			})
		},
	})
}
