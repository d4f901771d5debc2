package operate

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// clusterCompaction is what `cluster compact` prints.
type clusterCompaction struct {
	Members []memberCompaction `json:"members"`
}

type memberCompaction struct {
	ID          string `json:"id"`
	StoreBefore uint64 `json:"store_bytes_before"`
	StoreAfter  uint64 `json:"store_bytes_after"`
	LogBefore   uint64 `json:"log_bytes_before"`
	LogAfter    uint64 `json:"log_bytes_after"`
	// Problem is why the member was not compacted.
	Problem string `json:"problem,omitempty"`
}

// compactCallTimeout is the longest that a server allows for one call.
const compactCallTimeout = "10m"

func newClusterCompactCommand(p *cli.Program) *cobra.Command {
	cmd := p.Client(cli.Verb{
		Use: "compact [NODE]", Short: "Free the disk space of deleted data now", Args: cobra.MaximumNArgs(1), Kind: cli.Plain,
		Long: `compact truncates the Raft log and compacts the store of every member, one at a time, or of NODE alone. Reads
and writes continue meanwhile. The exit code is 1 if a member could not be compacted.

Members do this automatically after large deletions; see docs/operate/disk.md. A compaction that has begun continues if the
command times out.`,
		Example: "  memory-graph cluster compact\n  memory-graph cluster compact n2 -o json",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			ids, err := membersToCompact(ctx, c, args)
			if err != nil {
				return err
			}
			var result clusterCompaction
			var problems []error
			for _, id := range ids {
				one := compactMember(ctx, c, id)
				if one.Problem != "" {
					problems = append(problems, fmt.Errorf("%s was not compacted: %s", id, one.Problem))
				}
				result.Members = append(result.Members, one)
			}
			return errors.Join(append(problems, c.Out.ShowValue(result, result.text))...)
		},
	})
	timeout := cmd.Flags().Lookup("timeout")
	_ = timeout.Value.Set(compactCallTimeout) // a valid duration
	timeout.DefValue = timeout.Value.String()
	return cmd
}

// membersToCompact returns the member that args names, or all members.
func membersToCompact(ctx context.Context, c *cli.Call, args []string) (ids []string, err error) {
	if len(args) > 0 && args[0] != "" {
		id, err := resolveMember(ctx, c, args[0])
		return []string{id}, err
	}
	s, err := c.Cluster.Status(ctx, &pb.ClusterStatusRequest{})
	for _, m := range s.GetMembers() {
		if m.GetState() != pb.ClusterMember_STATE_JOINING {
			ids = append(ids, m.GetId())
		}
	}
	if err == nil && len(ids) == 0 {
		err = errors.New("the node is not a member of a cluster yet")
	}
	return ids, err
}

func compactMember(ctx context.Context, c *cli.Call, id string) memberCompaction {
	r, err := c.Cluster.Compact(ctx, &pb.ClusterCompactRequest{NodeId: id})
	one := memberCompaction{
		ID: id, StoreBefore: r.GetStoreBytesBefore(), StoreAfter: r.GetStoreBytesAfter(),
		LogBefore: r.GetLogBytesBefore(), LogAfter: r.GetLogBytesAfter(),
	}
	if err != nil {
		one.Problem = cli.Explain(err)
	}
	return one
}

func (r clusterCompaction) text() string {
	mib := func(bytes uint64) string { return fmt.Sprintf("%.1f MiB", float64(bytes)/(1<<20)) }
	var rows [][]string
	for _, m := range r.Members {
		row := []string{m.ID, mib(m.StoreBefore), mib(m.StoreAfter), mib(m.LogBefore), mib(m.LogAfter)}
		if m.Problem != "" {
			row = []string{m.ID, "", "failed", "", "failed"}
		}
		rows = append(rows, row)
	}
	return render.Table([]string{"id", "store before", "store after", "log before", "log after"}, rows)
}
