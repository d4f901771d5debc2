package administer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

func newArchiveCommand(p *cli.Program) *cobra.Command {
	return p.Group("archive", "Archive sessions to a vault, and restore them",
		`  memory-graph archive now 0190f3c2-7e1a-7c3b-9d4e-5f6071829304
  memory-graph archive list
  memory-graph archive restore 0190f3c2-7e1a-7c3b-9d4e-5f6071829304`,
		newArchiveNowCommand(p), newArchiveRunCommand(p), newArchiveVerifyCommand(p), newArchiveRekeyCommand(p),
		newArchiveListCommand(p), newArchiveShowCommand(p), newArchiveRestoreCommand(p), newArchiveDeleteCommand(p),
		newHoldCommand(p), newReleaseCommand(p), newDueCommand(p), newPolicyCommand(p))
}

func newArchiveNowCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "now SESSION...", Short: "Archive sessions immediately", Args: cobra.MinimumNArgs(1), Kind: cli.Plain,
		Long: `now exports each session, encrypts it, stores it in the vault, then reads it back and compares it. Only then
is the session evicted from the graph, leaving a stub that points to the archive. A session that is written to
in the meantime is not evicted. SESSION is a full id. The state "removed" in the output means archived and evicted.`,
		Example: "  memory-graph archive now 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --timeout 5m",
		Run: eachSession(func(ctx context.Context, c *cli.Call, id string) error {
			return cli.ShowReply(ctx, c, c.Archives.Archive, &pb.ArchiveSessionRequest{SessionId: id}, archiveText)
		}),
	})
}

// eachSession returns a command body that handles each session argument in turn.
func eachSession(do func(ctx context.Context, c *cli.Call, id string) error) func(context.Context, *cli.Call, []string) error {
	return func(ctx context.Context, c *cli.Call, ids []string) error {
		for _, id := range ids {
			if err := do(ctx, c, id); err != nil {
				return err
			}
		}
		return nil
	}
}

// eachArchived is eachSession for a command that removes nothing, and so may take prefixes and keys.
func eachArchived(do func(ctx context.Context, c *cli.Call, id string) error) func(context.Context, *cli.Call, []string) error {
	return eachSession(func(ctx context.Context, c *cli.Call, ref string) error {
		id, key, err := c.SelectSessions(ctx, ref)
		switch {
		case err != nil && cli.IsUUID(ref): // the archive service has the more exact error
			return do(ctx, c, ref)
		case err != nil:
			return err
		case key == "":
			return eachSession(do)(ctx, c, []string{id})
		}
		ids, err := archivedSessions(ctx, c, key)
		if err != nil {
			return err
		}
		return eachSession(do)(ctx, c, ids)
	})
}

// archivedSessions returns the archived sessions with a key, oldest first.
func archivedSessions(ctx context.Context, c *cli.Call, key string) (ids []string, err error) {
	for page, err := range client.Pages(ctx, c.Usage().ListSessionSummaries, &pb.ListSessionSummariesRequest{SessionKey: key}) {
		if err != nil {
			return nil, err
		}
		for _, s := range page.Sessions {
			if s.State == "archived" {
				ids = append(ids, s.Id)
			}
		}
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("no session with the key %q is archived", key)
	}
	slices.Reverse(ids)
	return ids, nil
}

func newArchiveRunCommand(p *cli.Program) *cobra.Command {
	idle := time.Duration(0)
	return p.Client(cli.Verb{
		Use: "run", Short: "Archive all idle sessions", Args: cobra.NoArgs, Kind: cli.Streaming,
		Long: `run starts the leader's daily archival now, oldest sessions first. Sessions that cannot be archived
stay in the graph, and ` + "`archive list`" + ` shows why.`,
		Example: "  memory-graph archive run --idle 720h",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().DurationVar(&idle, "idle", config.DefaultArchiveAfter, "archive sessions that have had no write for this long")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			stream, err := c.Archives.ArchiveIdle(ctx, &pb.ArchiveIdleRequest{IdleSeconds: int64(idle / time.Second)})
			if err != nil {
				return err
			}
			return untilDone(c, stream, "archived")
		},
	})
}

// untilDone reports the progress of an operation on many archives, and prints its totals.
func untilDone(c *cli.Call, stream grpc.ServerStreamingClient[pb.ArchiveProgress], done string) error {
	last := &pb.ArchiveProgress{}
	for {
		p, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			err := c.Out.Show(last, func() string {
				return render.Fields(done, cli.FormatUint(uint64(last.GetArchived())), "not "+done, cli.FormatUint(uint64(last.GetFailed())))
			})
			if n := last.GetFailed(); n > 0 && err == nil {
				err = fmt.Errorf("%d %s not %s: see the errors above, and `memory-graph archive list`", n,
					plural.Choose(n, "was", "were"), done)
			}
			return err
		}
		if err != nil {
			return err
		}
		if p.GetProblem() != "" {
			fmt.Fprintf(c.Stderr, "session %s was not %s: %s\n", render.Sanitize(p.GetSessionId()), done, render.Sanitize(p.GetProblem()))
		}
		last = p
		if p.GetArchived() > 0 {
			fmt.Fprintf(c.Stderr, "%s %s\n", cli.FormatUint(uint64(p.GetArchived())), done)
		}
	}
}

func newArchiveRekeyCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "rekey", Short: "Re-wrap all archive keys with the newest key, so that older keys can be retired", Args: cobra.NoArgs, Kind: cli.Streaming,
		Long: `rekey wraps the data key of each archive with the first key in --archive-key-file. The archives are not
rewritten. If none fails, you can remove the other keys from the file, unless older backups still need them.
Nodes read the file when they start, so restart every node after you add a key.
For an operator it covers all tenants, unless --tenant names one; it ignores MEMORY_GRAPH_TENANT.`,
		Example: "  memory-graph archive rekey",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if c.Tenant != "" {
				fmt.Fprintf(c.Stderr, "warning: this covers only tenant %s; other tenants' archives still need the old keys\n", c.Tenant)
			}
			stream, err := c.Archives.Rekey(ctx, &pb.RekeyArchivesRequest{})
			if err != nil {
				return err
			}
			return untilDone(c, stream, "rekeyed")
		},
	})
}

func newArchiveVerifyCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "verify SESSION...", Short: "Verify that archives are intact and match what was archived", Args: cobra.MinimumNArgs(1), Kind: cli.Plain,
		Example: "  memory-graph archive verify 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		Run: eachArchived(func(ctx context.Context, c *cli.Call, id string) error {
			req := &pb.VerifyArchiveRequest{SessionId: id}
			return cli.ShowReply(ctx, c, c.Archives.Verify, req, func(a *pb.SessionArchive) string {
				return render.Fields("archive", a.GetArchiveId(), "status", "intact", "sha256", a.GetSha256())
			})
		}),
	})
}

func newArchiveListCommand(p *cli.Program) *cobra.Command {
	limit := int32(0)
	token := ""
	held := false
	return p.Client(cli.Verb{
		Use: "list", Short: "List archives", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph archive list --limit 1000 -o json",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().Int32Var(&limit, "limit", 100, "maximum number of archives to list, up to 1000")
			cmd.Flags().StringVar(&token, "page-token", "", "continue from the token that the previous page returned")
			cmd.Flags().BoolVar(&held, "held", false, "only sessions under a legal hold, archived or not")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.ListArchivesRequest{Limit: limit, PageToken: token, Held: held}
			return cli.ShowReply(ctx, c, c.Archives.List, req, func(r *pb.ListArchivesResponse) string {
				var rows [][]string
				for _, a := range r.GetArchives() {
					rows = append(rows, []string{
						a.GetSessionId(), a.GetState(), cli.InstantText(a.GetChangedAt()),
						cli.FormatUint(uint64(a.GetNodes())), a.GetHold(), a.GetProblem(),
					})
				}
				heading := []string{"session", "state", "since", "nodes", "legal hold", "problem"}
				return render.Table(heading, rows) + cli.NextPageText(r.GetNextPageToken())
			})
		},
	})
}

func newArchiveShowCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "show SESSION", Short: "Show the archive state of a session", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph archive show 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			a, err := cli.ReadSession(ctx, c, args[0], func(id string) (*pb.SessionArchive, error) {
				return c.Archives.Show(ctx, &pb.ShowArchiveRequest{SessionId: id})
			})
			if err != nil {
				return err
			}
			return c.Out.Show(a, func() string { return archiveText(a) })
		},
	})
}

func archiveText(a *pb.SessionArchive) string {
	return render.Fields(
		"session", a.GetSessionId(),
		"state", a.GetState(),
		"since", cli.InstantText(a.GetChangedAt()),
		"archive", a.GetArchiveId(),
		"nodes", cli.FormatUint(uint64(a.GetNodes())),
		"edges", cli.FormatUint(uint64(a.GetEdges())),
		"sha256", a.GetSha256(),
		"policy", a.GetPolicy(),
		"legal hold", a.GetHold(),
		"problem", a.GetProblem())
}

func newArchiveRestoreCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "restore SESSION...", Short: "Restore sessions from their archives", Args: cobra.MinimumNArgs(1), Kind: cli.Plain,
		Long: `restore brings each session back with its original ids, timestamps, content and edges. A session becomes
visible only when it is completely restored. The archive is kept. SESSION is an id, a unique prefix of
one, or a session key, which stands for all its archived sessions.`,
		Example: "  memory-graph archive restore 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --timeout 5m",
		Run: eachArchived(func(ctx context.Context, c *cli.Call, id string) error {
			req := &pb.RestoreSessionRequest{SessionId: id}
			return cli.ShowReply(ctx, c, c.Archives.Restore, req, func(r *pb.RestoreSessionResponse) string {
				text := archiveText(r.GetArchive())
				if n := r.GetEdgesLeftOut(); n > 0 {
					text += fmt.Sprintf("omitted: %s to deleted or archived nodes; restore this session again after restoring those\n",
						plural.Count(n, "edge"))
				}
				return text
			})
		}),
	})
}

func newArchiveDeleteCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "delete SESSION...", Short: "Delete archives; a session that exists only in its archive is lost permanently", Args: cobra.MinimumNArgs(1), Kind: cli.Plain,
		Example: "  memory-graph archive delete 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		Run: eachSession(func(ctx context.Context, c *cli.Call, id string) error {
			req := &pb.DeleteArchiveRequest{SessionId: id}
			return cli.ShowReply(ctx, c, c.Archives.Delete, req, func(r *pb.DeleteArchiveResponse) string {
				return render.Fields("deleted", id)
			})
		}),
	})
}
