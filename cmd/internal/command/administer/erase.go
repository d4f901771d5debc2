package administer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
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
		newEraseVerifyCommand(p))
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
				return fmt.Errorf("%w; use --deleted to purge previously deleted data from the disks", err)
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
	cmd.Flags().BoolVar(&f.wait, "wait", true, "wait until the erasure is complete")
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
	return c.Out.Show(e, func() string { return erasureText(e) })
}

// awaitErasure waits until an erasure is done, and reports its progress.
func awaitErasure(ctx context.Context, c *cli.Call, id string) (*pb.Erasure, error) {
	tick := time.NewTicker(erasurePause)
	defer tick.Stop()
	told := ""
	for {
		e, err := c.Erasures.Show(ctx, &pb.ShowErasureRequest{ErasureId: id})
		if err != nil || e.GetState() == "done" {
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
		"state", e.GetState(),
		"sessions", cli.FormatUint(uint64(e.GetSessions())),
		"nodes", cli.FormatUint(uint64(e.GetNodes())),
		"edges", cli.FormatUint(uint64(e.GetEdges())),
		"memories", outsideSessionsText(e),
		"to review", cli.CountIfAny(e.GetRecordsToReview()),
		"near misses", cli.CountIfAny(e.GetNearMisses()),
		"started", cli.InstantText(e.GetStartedAt()),
		"finished", cli.InstantText(e.GetFinishedAt()),
		"purged on", strings.Join(members, ", "),
		"problem", e.GetProblem(),
		"not erased", unmatchedText(e))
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
						e.GetErasureId(), e.GetState(), cli.FormatUint(uint64(e.GetSessions())),
						cli.InstantText(e.GetStartedAt()), cli.InstantText(e.GetFinishedAt()), e.GetProblem(),
					})
				}
				return render.Table([]string{"erasure", "state", "sessions", "started", "finished", "problem"}, rows)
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
			if len(e.GetReceipt()) == 0 {
				return fmt.Errorf("erasure %s is not complete and has no receipt yet", e.GetErasureId())
			}
			_, err = fmt.Fprintf(c.Stdout, "%s\n", e.GetReceipt())
			return err
		},
	})
}

func newEraseVerifyCommand(p *cli.Program) *cobra.Command {
	var subject, user string
	return p.Client(cli.Verb{
		Use: "verify FILE", Short: "Verify a receipt", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `verify checks a receipt's signature, that it was signed with this cluster's key, and that none of its sessions
exists in the graph.`,
		Example: `  memory-graph erase verify receipt.json --user ada@example.com`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&subject, "subject", "", "also verify that the receipt is for this subject (KEY=VALUE), session id or deleted tenant")
			cmd.Flags().StringVar(&user, "user", "", "also verify that the receipt is for this user")
			cmd.MarkFlagsMutuallyExclusive("user", "subject")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			text, err := os.ReadFile(args[0])
			if err != nil {
				return err
			}
			if text, err = textfile.Decode(text); err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			r, signed, err := receipt.Open(text)
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			if r.Finished.IsZero() {
				return fmt.Errorf("%s is an erasure request, not a receipt: the erasure was not complete when it was written", args[0])
			}
			ctx = withoutTenant(ctx)
			if err := verifyErasure(ctx, c, r, signed); err != nil {
				return err
			}
			ctx = inTenantOf(ctx, r)
			if subject != "" && !isSubject(r, subject) {
				return fmt.Errorf("%s is a valid receipt, but not for %s", args[0], subject)
			}
			if user != "" && !isSubject(r, "user_id="+user) && !isSubject(r, "user="+user) {
				return fmt.Errorf("%s is a valid receipt, but not for the user %s", args[0], user)
			}
			remains := &pb.ExportRequest{User: user, SelfContained: true}
			if key, value, ok := strings.Cut(subject, "="); ok {
				remains.MetadataKey = key
				remains.MetadataValue = value
			}
			unmatched, err := verifySubject(ctx, c, r, remains)
			if err != nil {
				return err
			}
			e := &pb.Erasure{
				ErasureId: r.Erasure, State: "done", Sessions: int32(len(r.Sessions)) + int32(r.TenantSessions),
				Nodes: r.Nodes, Edges: r.Edges, Memories: r.Memories,
			}
			if r.TenantDeleted {
				e.DeletedTenant = r.Tenant
			}
			if unmatched > 0 { // receipts of earlier releases do not report them
				e.UnmatchedKey = subjectKey(remains)
				e.SessionsUnmatched = unmatched
			} else if r.Unmatched != nil {
				e.UnmatchedKey = r.Unmatched.Key
				e.SessionsUnmatched = r.Unmatched.Sessions
			}
			warnUnmatched(c, e.UnmatchedKey, e.SessionsUnmatched)
			warnIncomplete(c, r)
			return c.Out.Show(e, func() string {
				return render.Fields(
					"receipt", "valid",
					"erasure", r.Erasure,
					"cluster", r.Cluster,
					"tenant", r.Tenant,
					"sessions", cli.FormatUint(uint64(e.GetSessions())),
					"finished", r.Finished.Format(time.RFC3339),
					"backups with the data", strings.Join(r.Backups, ", "), "not erased", unmatchedText(e))
			})
		},
	})
}

// verifySubject fails if a session of the subject predates its erasure, as after a restore. It returns how many sessions
// cannot be compared with the subject. Only an export matches the values that plugins have masked.
func verifySubject(ctx context.Context, c *cli.Call, r receipt.Receipt, req *pb.ExportRequest) (unmatched int64, err error) {
	if subjectKey(req) == "" {
		return 0, nil
	}
	subject := subjectKey(req) + "=" + cmp.Or(req.User, req.MetadataValue)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.Transfer.Export(ctx, req)
	for err == nil {
		var m *pb.ExportResponse
		m, err = stream.Recv()
		unmatched += m.GetSessionsUnmatched()
		for _, n := range m.GetNodes() {
			if s := n.GetSession(); s != nil && s.GetCreatedAt().AsTime().Before(r.Started) {
				return 0, fmt.Errorf("session %s matches %s and predates the erasure, but still exists; if a backup was restored since, erase it again", s.GetId(), subject)
			}
			if m := n.GetRecording().GetMemory(); m != nil && m.GetUpdatedAt().AsTime().Before(r.Started) {
				return 0, fmt.Errorf("memory %s matches %s and predates the erasure, but still exists; erase the subject again", m.GetId(), subject)
			}
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return unmatched, err
}

// warnUnmatched warns that some sessions could not be compared with a subject.
func warnUnmatched(c *cli.Call, key string, sessions int64) {
	if sessions > 0 {
		fmt.Fprintln(c.Stderr, render.Sanitize("warning: "+receipt.NewUnmatched(key, sessions).Warning))
	}
}

// warnIncomplete warns of a receipt that lacks some digests.
func warnIncomplete(c *cli.Call, r receipt.Receipt) {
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

func isSubject(r receipt.Receipt, subject string) bool {
	kind := "session "
	if r.TenantDeleted {
		kind = "tenant "
	}
	if strings.Contains(subject, "=") {
		kind = "subject "
	}
	return bytes.Equal(r.Subject, receipt.Subject(r.Salt, kind+cli.LowerUUID(subject)))
}

// verifyErasure checks a receipt against the cluster.
func verifyErasure(ctx context.Context, c *cli.Call, r receipt.Receipt, signed receipt.Signed) error {
	key, err := c.Erasures.Key(ctx, &pb.ErasureKeyRequest{})
	if err != nil {
		return err
	}
	if !bytes.Equal(key.GetEd25519PublicKey(), signed.PublicKey) {
		return errors.New("the receipt was signed by a different cluster")
	}
	if r.TenantDeleted {
		return verifyTenantDeleted(ctx, c, r)
	}
	ctx = inTenantOf(ctx, r)
	for _, id := range r.Sessions {
		_, err := c.Graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
		if err == nil {
			return fmt.Errorf("session %s was erased but exists; if a backup was restored since, erase it again", id)
		}
		if status.Code(err) != codes.NotFound {
			return err
		}
	}
	return nil
}
