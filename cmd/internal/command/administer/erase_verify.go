package administer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

// checkSubject returns why a receipt is not that of a subject or a user. Either may be empty.
func checkSubject(r receipt.Receipt, subject, user string) error {
	switch {
	case r.Finishes != "" && subject+user != "":
		return fmt.Errorf("of `erase finish`, which names no subject: verify it alone, and the subject with the receipt of erasure %s", r.Finishes)
	case subject != "" && !isSubject(r, subject):
		return fmt.Errorf("not for %s", subject)
	case user != "" && !isSubject(r, "user_id="+user) && !isSubject(r, "user="+user):
		return fmt.Errorf("not for the user %s", user)
	}
	return nil
}

func newEraseVerifyCommand(p *cli.Program) *cobra.Command {
	var subject, user string
	return p.Client(cli.Verb{
		Use: "verify FILE", Short: "Verify a receipt", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `verify checks a receipt's signature, that it was signed with this cluster's key, that none of its sessions
exists in the graph, and that the erasure is not incomplete.`,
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
			if err := checkSubject(r, subject, user); err != nil {
				return fmt.Errorf("%s is a valid receipt, but %w", args[0], err)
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
			if err := verifyDecided(ctx, c, r); err != nil {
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

// verifyDecided fails while the erasure of a receipt is incomplete. The cluster forgets an erasure only once it is decided.
func verifyDecided(ctx context.Context, c *cli.Call, r receipt.Receipt) error {
	if r.Undecided == 0 {
		return nil
	}
	e, err := c.Erasures.Show(ctx, &pb.ShowErasureRequest{ErasureId: r.Erasure})
	switch {
	case status.Code(err) == codes.NotFound:
		return nil
	case err != nil:
		return err
	case e.GetFinishedAt() == nil:
		return fmt.Errorf("erasure %s is being repeated after a restore, and may be incomplete: verify it again when it has ended", r.Erasure)
	}
	return checkDecided(ctx, c, e)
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
