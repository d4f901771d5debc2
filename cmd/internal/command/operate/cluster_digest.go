package operate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// DigestTries is the maximum number of attempts to get all digests at one revision. A member may lack that digest because
// it has installed a snapshot, or because its release cannot return the digest of a given revision.
const DigestTries = 5

// digestColumns is the maximum width of a table cell. It fits a hexadecimal digest or an error message.
const digestColumns = 100

// ClusterDigest is what `cluster digest` prints.
type ClusterDigest struct {
	// Equal means that all members have the same digest at Revision, which is 0 if no common revision was found.
	Equal    bool           `json:"equal"`
	Revision uint64         `json:"revision"`
	Members  []memberDigest `json:"members"`
}

type memberDigest struct {
	ID       string `json:"id"`
	Revision uint64 `json:"revision"`
	Digest   string `json:"digest"`
	// Problem explains why the digest is missing.
	Problem string `json:"problem,omitempty"`
}

func newClusterDigestCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "digest", Short: "Compare the state of all members; exit code 0 if equal, else 1", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `digest asks the leader to commit a consistency checkpoint, at which every member computes a digest of its
state, and compares the digests. Writes continue meanwhile.

Members also compare digests automatically every 30 seconds. A member that differs from the majority is
quarantined and stops serving; see docs/operate/disk.md.`,
		Example: "  memory-graph cluster digest\n  memory-graph cluster digest -o json",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			members, err := c.Cluster.Members(ctx, &pb.ClusterMembersRequest{})
			if err != nil {
				return err
			}
			result, err := digests(ctx, c, members.GetMembers())
			if err != nil {
				return err
			}
			return errors.Join(c.Out.ShowValue(result, func() string { return digestText(result) }), result.problem())
		},
	})
}

// digests requests every member's digest until all are at one revision, at most DigestTries times.
func digests(ctx context.Context, c *cli.Call, members []*pb.ClusterMember) (ClusterDigest, error) {
	var result ClusterDigest
	for range DigestTries {
		checkpoint, err := c.Cluster.Digest(ctx, &pb.ClusterDigestRequest{Mark: true})
		if err != nil {
			return result, err
		}
		result = ClusterDigest{}
		for _, m := range members {
			if m.GetState() == pb.ClusterMember_STATE_JOINING {
				continue
			}
			digest, err := digestOf(ctx, c, m, checkpoint.GetRevision())
			if ctx.Err() != nil {
				return result, err
			}
			result.Members = append(result.Members, digest)
		}
		if result.compare(checkpoint.GetRevision()) {
			return result, nil
		}
	}
	return result, nil
}

// digestOf returns a member's digest at a revision. An error is also recorded in the result's Problem.
func digestOf(ctx context.Context, c *cli.Call, m *pb.ClusterMember, revision uint64) (memberDigest, error) {
	if m.GetState() == pb.ClusterMember_STATE_UNREACHABLE {
		return memberDigest{ID: m.GetId(), Problem: m.GetProblem()}, nil
	}
	d, err := c.Cluster.Digest(ctx, &pb.ClusterDigestRequest{NodeId: m.GetId(), Revision: revision})
	if s, _ := status.FromError(err); err != nil && cli.ReasonOf(s) == "MEMBER_STATE" {
		return memberDigest{ID: m.GetId()}, nil // the caller retries at a new checkpoint
	}
	digest := memberDigest{ID: m.GetId(), Revision: d.GetRevision(), Digest: d.GetDigest()}
	if err != nil {
		digest.Problem = cli.Explain(err)
	}
	return digest, err
}

// compare reports whether all members that replied are at the revision, and records whether their digests are equal.
func (r *ClusterDigest) compare(revision uint64) bool {
	digest := ""
	r.Equal = true
	for _, m := range r.Members {
		switch {
		case m.Problem != "":
			r.Equal = false
		case m.Revision != revision:
			r.Equal = false
			return false
		case digest != "" && m.Digest != digest:
			r.Equal = false
		default:
			digest = m.Digest
		}
	}
	r.Revision = revision
	return true
}

// incomplete reports whether a member failed to return its digest.
func (r *ClusterDigest) incomplete() bool {
	return slices.ContainsFunc(r.Members, func(m memberDigest) bool { return m.Problem != "" })
}

// problem returns an error unless the digests prove that all members have the same state.
func (r *ClusterDigest) problem() error {
	switch {
	case r.Equal:
		return nil
	case r.Revision == 0:
		return fmt.Errorf("no revision with a digest from every member after %d attempts: a member is installing a snapshot; try again", DigestTries)
	case r.incomplete():
		return errors.New("not every member returned its digest")
	}
	return fmt.Errorf("members have different states at revision %d: a member that differs from the majority quarantines itself; see docs/operate/disk.md", r.Revision)
}

func digestText(r ClusterDigest) string {
	var rows [][]string
	for _, m := range r.Members {
		rows = append(rows, []string{m.ID, cli.FormatUint(m.Revision), m.Digest, m.Problem})
	}
	summary := "differ"
	switch {
	case r.Equal:
		summary = "equal"
	case r.Revision == 0:
		summary = "not comparable"
	case r.incomplete():
		summary = "incomplete"
	}
	return render.Fields("digests", summary) + "\n" +
		render.TableWithCellWidth([]string{"id", "revision", "digest", "problem"}, rows, digestColumns)
}
