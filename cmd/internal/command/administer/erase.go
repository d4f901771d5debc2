package administer

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

func newEraseCommand(p *cli.Program) *cobra.Command {
	req := &pb.EraseRequest{}
	cmd := newErasingCommand(p, req, cli.Verb{
		Use: "erase", Short: "Permanently erase sessions, including from the disks of all members", Args: suggestEraseCommand,
		Example: `  memory-graph erase --user ada@example.com --dry-run
  memory-graph erase --user ada@example.com --receipt receipt.json
  memory-graph erase session 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --receipt receipt.json
  memory-graph erase verify receipt.json`,
	})
	cmd.Flags().StringVar(&req.User, "user", "", eraseUserHelp)
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if req.User == "" {
			return p.ChooseSubcommand(cmd, args)
		}
		return nil
	}
	cmd.AddCommand(newEraseSessionCommand(p), newEraseSubjectCommand(p), newEraseListCommand(p), newEraseShowCommand(p),
		newEraseVerifyCommand(p), newEraseFinishCommand(p))
	return cmd
}

const eraseUserHelp = "erase all sessions and memories that have this value in the metadata user_id or user"

func newEraseSessionCommand(p *cli.Program) *cobra.Command {
	req := &pb.EraseRequest{}
	cmd := newErasingCommand(p, req, cli.Verb{
		Use: "session SESSION", Short: "Erase one session", Args: cobra.ExactArgs(1),
		Example: "  memory-graph erase session 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --receipt receipt.json",
	})
	cmd.PreRun = func(_ *cobra.Command, args []string) { req.SessionId = args[0] }
	return cmd
}

func newEraseSubjectCommand(p *cli.Program) *cobra.Command {
	req := &pb.EraseRequest{}
	cmd := newErasingCommand(p, req, cli.Verb{
		Use: "subject [KEY=VALUE]", Short: "Erase all sessions of a user, or with a metadata value", Args: cobra.MaximumNArgs(1),
		Example: `  memory-graph erase subject --user ada@example.com --receipt receipt.json
  memory-graph erase subject customer=4711 --receipt receipt.json`,
	})
	cmd.Flags().StringVar(&req.User, "user", "", eraseUserHelp)
	cmd.PreRunE = func(_ *cobra.Command, args []string) (err error) {
		if (req.User == "") == (len(args) == 0) {
			return cli.Usagef("give either KEY=VALUE or --user")
		}
		if len(args) > 0 {
			req.MetadataKey, req.MetadataValue, err = parseSubject(args[0])
		}
		return err
	}
	return cmd
}

// suggestEraseCommand refuses `erase ID` and `erase KEY=VALUE` with the command that was meant. It does not run that
// command, because an erasure cannot be undone.
func suggestEraseCommand(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) > 0 && strings.Contains(args[0], "="):
		return fmt.Errorf("to erase the sessions of a subject, run: memory-graph erase subject %s", render.QuoteValue(args[0]))
	case len(args) > 0 && len(args[0]) >= 8 && strings.Trim(args[0], "0123456789abcdefABCDEF-") == "":
		return fmt.Errorf("to erase a session, run: memory-graph erase session %s", args[0])
	}
	return cobra.NoArgs(cmd, args)
}

func parseSubject(text string) (key, value string, err error) {
	key, value, ok := strings.Cut(text, "=")
	if !ok || key == "" {
		return "", "", cli.Usagef("%q: want KEY=VALUE", text)
	}
	return key, value, nil
}

// erasurePause is the interval at which the command polls an erasure.
const erasurePause = 500 * time.Millisecond

// newErasingCommand returns a command that sends req, with the usage of v. The caller fills in what req erases.
func newErasingCommand(p *cli.Program, req *pb.EraseRequest, v cli.Verb) *cobra.Command {
	var f erasureFlags
	var dryRun bool
	return p.Client(cli.Verb{
		Use: v.Use, Short: v.Short, Args: v.Args, Kind: cli.Streaming, Example: v.Example,
		Long: v.Short + `.

The data is removed from the graph, its indexes, the event feed, the idempotency records, the archives and the
disks of all members. This cannot be undone. The command waits until every member has purged the data,
including members that are down now. If you interrupt it, the erasure continues in the cluster.

If records stay that may be the subject's, the erasure is incomplete: the command lists them and exits with 1.
Decide them with "erase finish".

To erase a list, start each erasure with --wait=false, so that they share one purge.`,
		Flags: func(cmd *cobra.Command) {
			f.add(cmd)
			cmd.Flags().BoolVar(&req.DeletedBefore, "deleted", false, "also purge previously deleted data from the disks, even if no session matches")
			cmd.Flags().BoolVar(&req.IncludeShared, "include-shared", false, "also erase the store items that the subject's runs wrote and others share")
			cmd.Flags().BoolVar(&dryRun, "dry-run", false, "list what would be erased and why, and change nothing")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if dryRun {
				return previewErasure(ctx, c, req)
			}
			if err := checkReceiptFile(f.receipt, f.wait); err != nil {
				return err
			}
			e, err := c.Erasures.Erase(ctx, req)
			hasOwnAdvice := slices.Contains([]string{"SUBJECT_MASKED", "ONLY_SHARED"}, cli.ReasonOf(status.Convert(err)))
			if status.Code(err) == codes.NotFound && !hasOwnAdvice && !req.DeletedBefore {
				return fmt.Errorf("%w; `erase list` shows whether an earlier erasure is incomplete, "+
					"and --deleted purges previously deleted data from the disks", err)
			}
			if err != nil {
				return err
			}
			warnUnmatched(c, e.GetUnmatchedKey(), e.GetSessionsUnmatched())
			return finishErasure(ctx, c, f, e, plural.Count(e.GetSessions(), "session"))
		},
	})
}

// erasureFlags are the flags of a command that starts an erasure.
type erasureFlags struct {
	receipt string
	wait    bool
}

func (f *erasureFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.receipt, "receipt", "", "write the signed receipt to this file")
	_ = cmd.MarkFlagFilename("receipt")
	cmd.Flags().BoolVar(&f.wait, "wait", true, "wait until the erasure has ended")
}

// finishErasure waits for an erasure and saves its receipt, as far as the flags ask for that, and prints it.
func finishErasure(ctx context.Context, c *cli.Call, f erasureFlags, e *pb.Erasure, what string) (err error) {
	if f.wait {
		fmt.Fprintf(c.Stderr, "erasure %s of %s has started; it continues even if this command is interrupted\n",
			e.GetErasureId(), what)
		id := e.GetErasureId()
		e, err = awaitErasure(ctx, c, id)
		if err != nil {
			warnUnsavedReceipt(c, f.receipt, id)
			return err
		}
	}
	if r, _, err := receipt.Open(e.GetReceipt()); err == nil { // an unfinished erasure has no receipt
		warnIncomplete(c, r)
	}
	if err := writeReceipt(c, f.receipt, e); err != nil {
		return err
	}
	if err := c.Out.Show(e, func() string { return erasureText(e) }); err != nil {
		return err
	}
	return checkDecided(ctx, c, e)
}

// awaitErasure waits until an erasure has ended, and reports its progress.
func awaitErasure(ctx context.Context, c *cli.Call, id string) (*pb.Erasure, error) {
	tick := time.NewTicker(erasurePause)
	defer tick.Stop()
	told := ""
	for {
		e, err := c.Erasures.Show(ctx, &pb.ShowErasureRequest{ErasureId: id})
		if err != nil || e.GetFinishedAt() != nil {
			return e, err
		}
		now := fmt.Sprintf("%s, purged on %s", e.GetState(), plural.Count(len(e.GetMembers()), "node"))
		if e.GetProblem() != "" {
			now += "; " + e.GetProblem()
		}
		if now != told {
			fmt.Fprintln(c.Stderr, render.Sanitize(now))
			told = now
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return e, fmt.Errorf("erasure %s continues in the cluster: %w", id, ctx.Err())
		}
	}
}

func erasureText(e *pb.Erasure) string {
	var members []string
	for _, m := range e.GetMembers() {
		members = append(members, m.GetNodeId()+" "+cli.InstantText(m.GetPurgedAt()))
	}
	return render.Fields(
		"erasure", e.GetErasureId(),
		"deletes tenant", e.GetDeletedTenant(),
		"finishes", e.GetFinishes(),
		"state", e.GetState(),
		"sessions", cli.FormatUint(uint64(e.GetSessions())),
		"nodes", cli.FormatUint(uint64(e.GetNodes())),
		"edges", cli.FormatUint(uint64(e.GetEdges())),
		"memories", outsideSessionsText(e),
		"to review", cli.CountIfAny(e.GetRecordsToReview()),
		"near misses", cli.CountIfAny(e.GetNearMisses()),
		"to decide", cli.CountIfAny(e.GetUndecided()),
		"awaits", e.GetAwaits(),
		"kept", cli.CountIfAny(e.GetKept()),
		"not searched", unsearchedText(e),
		"started", cli.InstantText(e.GetStartedAt()),
		"finished", cli.InstantText(e.GetFinishedAt()),
		"purged on", strings.Join(members, ", "),
		"problem", e.GetProblem(),
		"not erased", unmatchedText(e))
}

// unsearchedText is the table field for what the search for quotes left out.
func unsearchedText(e *pb.Erasure) string {
	if e.GetSearchSkipped() {
		return "everything, because the search for quotes kept ending the leader"
	}
	return cli.CountIfAny(e.GetUnsearched())
}

// outsideSessionsText is the table field for Erasure.memories, which counts every kind of record outside sessions.
func outsideSessionsText(e *pb.Erasure) string {
	if e.GetMemories() == 0 {
		return ""
	}
	return fmt.Sprintf("%d (including dataset items and other records outside sessions)", e.GetMemories())
}

func newEraseListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List erasures", Args: cobra.NoArgs, Kind: cli.Plain, Example: "  memory-graph erase list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, c.Erasures.List, &pb.ListErasuresRequest{}, func(r *pb.ListErasuresResponse) string {
				var rows [][]string
				for _, e := range r.GetErasures() {
					rows = append(rows, []string{
						e.GetErasureId(), e.GetState(), cli.FormatUint(uint64(e.GetSessions())), cli.CountIfAny(e.GetUndecided()),
						cli.InstantText(e.GetStartedAt()), cli.InstantText(e.GetFinishedAt()), e.GetProblem(),
					})
				}
				return render.Table([]string{"erasure", "state", "sessions", "to decide", "started", "finished", "problem"}, rows)
			})
		},
	})
}

func newEraseShowCommand(p *cli.Program) *cobra.Command {
	receipt := false
	return p.Client(cli.Verb{
		Use: "show ERASURE", Short: "Show the progress of an erasure", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph erase show 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --receipt > receipt.json",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&receipt, "receipt", false, "print only the signed receipt")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			e, err := c.Erasures.Show(ctx, &pb.ShowErasureRequest{ErasureId: cli.LowerUUID(args[0])})
			if err != nil {
				return err
			}
			if !receipt {
				return c.Out.Show(e, func() string { return erasureText(e) })
			}
			if len(e.GetReceipt()) == 0 && e.GetFinishedAt() != nil {
				return fmt.Errorf("the cluster no longer has the receipt of erasure %s, only its list", e.GetErasureId())
			}
			if len(e.GetReceipt()) == 0 {
				return fmt.Errorf("erasure %s is not complete and has no receipt yet", e.GetErasureId())
			}
			_, err = fmt.Fprintf(c.Stdout, "%s\n", e.GetReceipt())
			return err
		},
	})
}

// warnUnmatched warns that some sessions could not be compared with a subject.
func warnUnmatched(c *cli.Call, key string, sessions int64) {
	if sessions > 0 {
		fmt.Fprintln(c.Stderr, render.Sanitize("warning: "+receipt.NewUnmatched(key, sessions).Warning))
	}
}

// warnIncomplete warns of a receipt that lacks some digests, or whose search left something out.
func warnIncomplete(c *cli.Call, r receipt.Receipt) {
	if r.Unsearched > 0 {
		fmt.Fprintln(c.Stderr, "warning: "+receipt.UnsearchedWarning(r.Unsearched))
	}
	if r.SearchSkipped {
		fmt.Fprintln(c.Stderr, "warning: "+receipt.SkippedSearch().Reason)
	}
	if r.DigestsIncomplete {
		fmt.Fprintln(c.Stderr, "warning: the receipt has digests_incomplete: an archive could not be read, or the subject had too many calls or "+
			"memories. Scores, calls and dataset items that name only one of the subject's traces or calls may remain. "+
			"Search for them, and erase or delete them by id")
	}
}

// unmatchedText is the table field for the sessions and memories that an erasure could not compare with its subject.
func unmatchedText(e *pb.Erasure) string {
	if e.GetSessionsUnmatched() == 0 {
		return ""
	}
	return fmt.Sprintf("sessions or memories with a masked value for the key %q: %d", e.GetUnmatchedKey(), e.GetSessionsUnmatched())
}
