package administer

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const stopDeletionAdvice = "to stop the deletion, correct the policy now, or run `memory-graph cluster jobs pause retention` as an operator"

// setPolicy stores a policy and warns of its effects. A failure to determine them does not fail the command.
func setPolicy(ctx context.Context, c *cli.Call, policy *pb.RetentionPolicy, before []*pb.RetentionPolicy) error {
	set, err := c.Archives.SetPolicy(ctx, policy)
	if err != nil {
		return err
	}
	changes := policyChanges(before, set, "changed")
	c.PrintWarnings(changes)

	sweep, err := forecastSweep(ctx, c, nil)
	switch {
	case err != nil:
		incomplete := "the count is incomplete, see `memory-graph archive due`: " + status.Convert(err).Message()
		c.PrintWarnings([]string{sweep.describe("deletes at least"), incomplete, stopDeletionAdvice})
	case sweep.sessions > 0:
		c.PrintWarnings([]string{sweep.describe("deletes"), stopDeletionAdvice})
	case set.AutoDelete && len(changes) > 0:
		c.PrintWarnings([]string{sweep.describe("deletes")})
	}
	return showPolicy(c, set)
}

// previewPolicy prints what setPolicy would, and only reads.
func previewPolicy(ctx context.Context, c *cli.Call, policy *pb.RetentionPolicy, before []*pb.RetentionPolicy) error {
	sweep, err := forecastSweep(ctx, c, policy)
	if err != nil {
		return err
	}
	c.PrintWarnings(policyChanges(before, sweep.proposed, "would change"))
	c.PrintWarnings([]string{sweep.describe("would delete"), "this is a dry run: the policy was not stored"})
	return showPolicy(c, sweep.proposed)
}

func showPolicy(c *cli.Call, p *pb.RetentionPolicy) error {
	return c.Out.Show(p, func() string {
		return render.Fields("policy", p.GetName(), "level", p.GetLevel(), "days", strconv.Itoa(int(p.GetDays())),
			"deletes", yes(p.GetAutoDelete()), "default", yes(p.GetIsDefault()), "per call", yes(p.GetPerCall()))
	})
}

// policyChanges describes each value of the existing policies that differs once set is stored.
func policyChanges(existing []*pb.RetentionPolicy, set *pb.RetentionPolicy, verb string) (changes []string) {
	for _, old := range existing {
		compare := func(flag string, from, to any) {
			if from != to {
				changes = append(changes, fmt.Sprintf("policy %s: --%s %s from %v to %v", old.Name, flag, verb, from, to))
			}
		}
		switch {
		case old.Name == set.Name:
			compare("days", old.Days, set.Days)
			compare("level", old.Level, set.Level)
			compare("delete", old.AutoDelete, set.AutoDelete)
			compare("default", old.IsDefault, set.IsDefault)
			compare("per-call", old.PerCall, set.PerCall)
		case set.IsDefault:
			compare("default", old.IsDefault, false)
		}
	}
	return changes
}

// A sweepForecast counts the tenant's sessions that are due for deletion.
type sweepForecast struct {
	sessions, archived int
	// policies are those that delete them.
	policies []string
	// proposed is the policy of a dry run, with the server's defaults.
	proposed *pb.RetentionPolicy
}

// forecastSweep counts under the stored policies, as changed by proposed unless it is nil. After an error, the count is partial.
func forecastSweep(ctx context.Context, c *cli.Call, proposed *pb.RetentionPolicy) (sweepForecast, error) {
	var f sweepForecast
	for page, err := range client.Pages(ctx, c.Archives.ListDue, &pb.ListDueSessionsRequest{ProposedPolicy: proposed}) {
		if err != nil {
			return f, err
		}
		f.proposed = page.ProposedPolicy
		for _, due := range page.Sessions {
			if !due.AutoDelete {
				continue
			}
			f.sessions++
			if due.Archived {
				f.archived++
			}
			if !slices.Contains(f.policies, due.Policy) {
				f.policies = append(f.policies, due.Policy)
			}
		}
	}
	return f, nil
}

func (f sweepForecast) describe(verb string) string {
	text := fmt.Sprintf("as of now, the next sweep %s %s", verb, plural.Count(f.sessions, "session"))
	if f.sessions > 0 {
		text += fmt.Sprintf(", %d of them archived (policy %s)", f.archived, strings.Join(f.policies, ", "))
	}
	if f.archived > 0 {
		text += "; no backup brings back a deleted archive"
	}
	return text
}
