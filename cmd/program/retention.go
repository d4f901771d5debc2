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
		use: "hold SESSION", short: "Put a session under a legal hold", args: cobra.ExactArgs(1), kind: plain,
		long: `hold keeps a session, in the graph or archived, from being changed, deleted or archived, by people, policies and jobs alike. What is new it still takes.
Agents and templates that it refers to are not deleted either, unless they have thousands of edges.`,
		example: `  memory-graph archive hold 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --reason "case 12"
  memory-graph archive list --held`,
		flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&reason, "reason", "", "why, for people (required)")
			_ = cmd.MarkFlagRequired("reason")
		},
		run: func(ctx context.Context, c *call, args []string) error { return setHold(ctx, c, args[0], reason) },
	})
}

func (p *program) newReleaseCommand() *cobra.Command {
	return p.client(verb{
		use: "release SESSION", short: "Take the legal hold off a session", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph archive release 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		run:     func(ctx context.Context, c *call, args []string) error { return setHold(ctx, c, args[0], "") },
	})
}

func setHold(ctx context.Context, c *call, id, reason string) error {
	a, err := c.archives.Hold(ctx, &pb.HoldSessionRequest{SessionId: id, Reason: reason})
	if err != nil {
		return err
	}
	return c.out.Show(a, func() string { return archiveText(a) })
}

func (p *program) newDueCommand() *cobra.Command {
	days, token := int32(0), ""
	return p.client(verb{
		use: "due", short: "List sessions that have been kept for as long as their policies say", args: cobra.NoArgs, kind: plain,
		long:    `due deletes nothing. Once a day the leader deletes those whose policy says so.`,
		example: "  memory-graph archive due --days-ahead 30",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().Int32Var(&days, "days-ahead", 0, "also those that are due so many days from now")
			cmd.Flags().StringVar(&token, "page-token", "", "go on behind an earlier list, which has told it")
		},
		run: func(ctx context.Context, c *call, _ []string) error {
			r, err := c.archives.ListDue(ctx, &pb.ListDueSessionsRequest{DaysAhead: days, PageToken: token})
			if err != nil {
				return err
			}
			return c.out.Show(r, func() string {
				var rows [][]string
				for _, d := range r.GetSessions() {
					rows = append(rows, []string{d.GetSessionId(), d.GetPolicy(), instantText(d.GetDueAt()), fate(d)})
				}
				text := render.Table([]string{"session", "policy", "due", "what becomes of it"}, rows)
				if r.GetNextPageToken() != "" {
					text += "\nmore: --page-token " + r.GetNextPageToken() + "\n"
				}
				return text
			})
		},
	})
}

// fate is what becomes of a session that is due.
func fate(d *pb.DueSession) string {
	switch {
	case d.GetHold() != "":
		return "stays: " + d.GetHold()
	case !d.GetAutoDelete():
		return "stays: its policy deletes nothing"
	case d.GetArchived():
		return "is deleted from the vault"
	default:
		return "is deleted"
	}
}

func (p *program) newPolicyCommand() *cobra.Command {
	return p.group("policy", "Say for how long sessions are kept",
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
			r, err := c.archives.ListPolicies(ctx, &pb.ListRetentionPoliciesRequest{})
			if err != nil {
				return err
			}
			return c.out.Show(r, func() string {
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
		use: "set NAME", short: "Make a retention policy, or change it", args: cobra.ExactArgs(1), kind: plain,
		long: `set says for how long sessions are kept that name the policy in their metadata, as retention_policy. The days count from when a session was last written to; those of the
level gdpr are the most that it may be kept, and count from its creation.`,
		example: "  memory-graph archive policy set support --days 90 --delete",
		flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.Int32Var(&policy.Days, "days", 0, "how long to keep a session, 1 to 36525 (default as the level commonly has it: 365, 2555, 2555, 1095)")
			f.StringVar(&policy.Level, "level", "standard", "standard, hipaa, gdpr or pci")
			f.BoolVar(&policy.AutoDelete, "delete", false, "delete sessions when their days are over, from the graph and from the vault")
			f.BoolVar(&policy.IsDefault, "default", false, "have it for sessions that name no policy")
		},
		run: func(ctx context.Context, c *call, args []string) error {
			policy.Name = args[0]
			set, err := c.archives.SetPolicy(ctx, policy)
			if err != nil {
				return err
			}
			return c.out.Show(set, func() string {
				return render.Fields("policy", set.GetName(), "level", set.GetLevel(), "days", strconv.Itoa(int(set.GetDays())), "deletes", yes(set.GetAutoDelete()), "default", yes(set.GetIsDefault()))
			})
		},
	})
}

func (p *program) newPolicyRemoveCommand() *cobra.Command {
	return p.client(verb{
		use: "remove NAME", short: "Remove a retention policy; its sessions are then under the default", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph archive policy remove support",
		run: func(ctx context.Context, c *call, args []string) error {
			r, err := c.archives.RemovePolicy(ctx, &pb.RemoveRetentionPolicyRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return c.out.Show(r, func() string { return render.Fields("removed", args[0]) })
		},
	})
}
