package operate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newClusterFinalizeCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "finalize", Short: "Finalize an upgrade by raising the feature level", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `finalize raises the cluster's feature level to the highest that every member supports. Until then, members can
be rolled back to their previous release. Afterwards they cannot, and an older release cannot join.
A warning names each member whose release keeps the level down.`,
		Example: "  memory-graph cluster finalize",
		Run:     runFinalize,
	})
}

func runFinalize(ctx context.Context, c *cli.Call, _ []string) error {
	reply, err := c.Cluster.Finalize(ctx, &pb.ClusterFinalizeRequest{})
	if err != nil {
		return err
	}
	// The reply cannot carry the warnings, because the leader that sends it may run an older release.
	if status, err := c.Cluster.Status(ctx, &pb.ClusterStatusRequest{}); err != nil {
		c.PrintWarnings([]string{"cannot check whether a member keeps the feature level down: " + err.Error()})
	} else {
		c.PrintWarnings(levelWarnings(status, reply.GetFeatureLevel()))
	}
	return c.Out.Show(reply, func() string {
		return render.Fields("feature level", fmt.Sprint(reply.GetFeatureLevel()), "before", fmt.Sprint(reply.GetFeatureLevelBefore()))
	})
}

// levelWarnings explains why a finalized level is lower than a member or this program supports.
func levelWarnings(status *pb.ClusterStatusResponse, level uint32) (warnings []string) {
	var highest uint32
	for _, m := range status.GetMembers() {
		highest = max(highest, m.GetMaxFeatureLevel())
	}
	available := max(highest, fsm.FeatureLevel)
	if level >= available {
		return nil
	}
	for _, m := range status.GetMembers() {
		if m.GetMaxFeatureLevel() != level {
			continue
		}
		role := "member"
		if m.GetId() == status.GetLeader() {
			role = "the leader"
		}
		warnings = append(warnings, fmt.Sprintf(
			"%s %s runs an older release (%s), which keeps the feature level at %d instead of %d: upgrade it, then finalize again",
			role, m.GetId(), m.GetVersion(), level, available))
	}
	if len(warnings) == 0 && level < highest {
		return []string{fmt.Sprintf("the feature level is %d instead of %d, because the leader last saw a member on an older release: "+
			"finalize again when all members are upgraded and running", level, highest)}
	}
	return warnings
}
