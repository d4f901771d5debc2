package program

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (p *program) newHoldCommand() *cobra.Command {
	reason := ""
	return p.client(verb{
		use: "hold SESSION", short: "Place a legal hold on a session", args: cobra.ExactArgs(1), kind: plain,
		long: `hold prevents a session, live or archived, from being modified, deleted or archived, whether by clients,
policies or jobs. New records can still be added to it. Agents and templates that it refers to cannot be
deleted either, unless they have thousands of edges.`,
		example: `  memory-graph archive hold 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --reason "case 12"
  memory-graph archive list --held`,
		flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&reason, "reason", "", "reason for the hold, as free text (required)")
			_ = cmd.MarkFlagRequired("reason")
		},
		run: func(ctx context.Context, c *call, args []string) error {
			return showReply(ctx, c, c.archives.Hold, &pb.HoldSessionRequest{SessionId: args[0], Reason: reason}, archiveText)
		},
	})
}

func (p *program) newReleaseCommand() *cobra.Command {
	return p.client(verb{
		use: "release SESSION", short: "Release the legal hold on a session", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph archive release 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		run: func(ctx context.Context, c *call, args []string) error {
			return showReply(ctx, c, c.archives.Hold, &pb.HoldSessionRequest{SessionId: args[0]}, archiveText)
		},
	})
}

func (p *program) newDueCommand() *cobra.Command {
	days, token := int32(0), ""
	return p.client(verb{
		use: "due", short: "List sessions whose retention period has expired", args: cobra.NoArgs, kind: plain,
		long:    `due only lists sessions. Once a day, the leader deletes those whose policy has automatic deletion.`,
		example: "  memory-graph archive due --days-ahead 30",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().Int32Var(&days, "days-ahead", 0, "also list sessions that expire within this many days")
			cmd.Flags().StringVar(&token, "page-token", "", "continue from the token that the previous page returned")
		},
		run: func(ctx context.Context, c *call, _ []string) error {
			req := &pb.ListDueSessionsRequest{DaysAhead: days, PageToken: token}
			return showReply(ctx, c, c.archives.ListDue, req, func(r *pb.ListDueSessionsResponse) string {
				var rows [][]string
				for _, d := range r.GetSessions() {
					rows = append(rows, []string{d.GetSessionId(), d.GetPolicy(), instantText(d.GetDueAt()), fate(d)})
				}
				return render.Table([]string{"session", "policy", "due", "action"}, rows) + nextPageText(r.GetNextPageToken())
			})
		},
	})
}

// fate is what becomes of a session that is due.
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

func (p *program) newPolicyCommand() *cobra.Command {
	return p.group("policy", "Manage retention policies",
		`  memory-graph archive policy set support --days 90 --delete
  memory-graph archive policy set everyone --level gdpr --default
  memory-graph archive policy list`,
		p.newPolicyListCommand(), p.newPolicySetCommand(), p.newPolicyRemoveCommand())
}

func (p *program) newPolicyListCommand() *cobra.Command {
	return p.client(verb{
		use: "list", short: "List retention policies", args: cobra.NoArgs, kind: plain,
		example: "  memory-graph archive policy list",
		run: func(ctx context.Context, c *call, _ []string) error {
			req := &pb.ListRetentionPoliciesRequest{}
			return showReply(ctx, c, c.archives.ListPolicies, req, func(r *pb.ListRetentionPoliciesResponse) string {
				var rows [][]string
				for _, p := range r.GetPolicies() {
					rows = append(rows, []string{
						p.GetName(), p.GetLevel(), strconv.Itoa(int(p.GetDays())), yes(p.GetAutoDelete()), yes(p.GetIsDefault()), p.GetUnmet(),
					})
				}
				return render.Table([]string{"policy", "level", "days", "deletes", "default", "problem"}, rows)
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

func (p *program) newPolicySetCommand() *cobra.Command {
	policy := &pb.RetentionPolicy{}
	return p.client(verb{
		use: "set NAME", short: "Create or update a retention policy", args: cobra.ExactArgs(1), kind: plain,
		long: `set defines the retention period of the sessions that name this policy in their metadata, as retention_policy.
The period starts at a session's last write. For the level gdpr it is a maximum, and starts at the session's
creation.`,
		example: "  memory-graph archive policy set support --days 90 --delete",
		flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.Int32Var(&policy.Days, "days", 0, "retention period in days, 1 to 36525 (default by level: standard 365, hipaa 2555, gdpr 2555, pci 1095)")
			f.StringVar(&policy.Level, "level", "standard", "standard, hipaa, gdpr or pci")
			f.BoolVar(&policy.AutoDelete, "delete", false, "delete expired sessions from the graph and the vault")
			f.BoolVar(&policy.IsDefault, "default", false, "apply this policy to sessions that name none")
		},
		run: func(ctx context.Context, c *call, args []string) error {
			policy.Name = args[0]
			return showReply(ctx, c, c.archives.SetPolicy, policy, func(set *pb.RetentionPolicy) string {
				return render.Fields("policy", set.GetName(), "level", set.GetLevel(), "days", strconv.Itoa(int(set.GetDays())), "deletes", yes(set.GetAutoDelete()), "default", yes(set.GetIsDefault()))
			})
		},
	})
}

func (p *program) newPolicyRemoveCommand() *cobra.Command {
	return p.client(verb{
		use: "remove NAME", short: "Remove a retention policy; its sessions fall back to the default policy", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph archive policy remove support",
		run: func(ctx context.Context, c *call, args []string) error {
			req := &pb.RemoveRetentionPolicyRequest{Name: args[0]}
			return showReply(ctx, c, c.archives.RemovePolicy, req, func(r *pb.RemoveRetentionPolicyResponse) string {
				return render.Fields("removed", args[0])
			})
		},
	})
}
