package administer

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

func newAuditCommand(p *cli.Program) *cobra.Command {
	return p.Group("audit", "Read and verify the audit log", `  memory-graph audit list --after 24h
  memory-graph audit verify`,
		newAuditListCommand(p), newAuditVerifyCommand(p), newAuditReadsCommand(p))
}

const (
	// auditPage is the most records that the server returns in one reply.
	auditPage = 1000
	// auditCellWidth leaves room for two ids in a row of the table.
	auditCellWidth = 120
)

func newAuditListCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListAuditRecordsRequest{}
	var after, before string
	var limit int
	return p.Client(cli.Verb{
		Use: "list", Short: "List audit records, newest first", Args: cobra.NoArgs,
		Long: `list shows who did what. An admin sees the records of its tenant, and an operator all. An administrative call
has two records: STARTED, and its outcome. -o json shows every field.`,
		Example: `  memory-graph audit list --method Export --after 7d
  memory-graph audit list --chain refusal -o json
  memory-graph audit list --id 0190f3c2-7e1a-7c3b-9d4e-5f6071829304`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.Chain, "chain", "", "only this chain: admin, data (reads and deletions by retention) or refusal")
			f.StringVar(&req.CredentialId, "credential", "", "only calls with the credential of this id")
			f.StringVar(&req.Method, "method", "", "only this method, such as Export or KeyCreate")
			f.StringVar(&req.Outcome, "outcome", "", "only this outcome, such as OK or PERMISSION_DENIED")
			f.StringVar(&req.Id, "id", "", "only calls that acted on this id, name, session_key or call_id")
			f.StringVar(&after, "after", "", "only records at or after this time: RFC 3339, a date, or a duration ago such as 7d")
			f.StringVar(&before, "before", "", "only records at or before this time")
			p.AddTimeZoneFlag(f)
			f.IntVar(&limit, "limit", 100, "number of records, 1 to 100000")
			f.StringVar(&req.PageToken, "page-token", "", "continue from the token that the previous page returned")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) (err error) {
			if limit < 1 || limit > 100*auditPage {
				return cli.Usagef("--limit is %d, must be 1 to %d", limit, 100*auditPage)
			}
			if req.After, req.Before, err = c.ParseInclusiveRange(after, before); err != nil {
				return err
			}
			req.OtherIds = c.RecordIDs(ctx, req.Id)
			// --tenant is a filter here. As a header it would be refused for a tenant that has been deleted.
			ctx = withoutTenant(ctx)
			req.Tenant = c.Tenant
			all := &pb.ListAuditRecordsResponse{}
			req.Limit = int32(min(limit, auditPage))
			for page, err := range client.Pages(ctx, c.Audit.List, req) {
				if err != nil {
					return err
				}
				all.Records = append(all.Records, page.Records...)
				all.NextPageToken = page.NextPageToken
				req.Limit = int32(min(limit-len(all.Records), auditPage))
				if req.Limit <= 0 {
					break
				}
			}
			return c.Out.Show(all, func() string { return auditRows(all) })
		},
	})
}

func auditRows(list *pb.ListAuditRecordsResponse) string {
	var rows [][]string
	for _, r := range list.GetRecords() {
		detail := append(append([]string{}, r.GetIds()...), r.GetParameters()...)
		if r.GetSuppressed() > 0 {
			detail = append(detail, fmt.Sprintf("%s of chain %s", plural.Count(r.GetSuppressed(), "record"),
				r.GetChain()))
		}
		rows = append(rows, []string{
			strconv.FormatUint(r.GetSequence(), 10), render.Timestamp(r.GetTime()), r.GetCredentialId(), r.GetRole(), r.GetTenant(),
			r.GetMethod(), r.GetOutcome(), strings.Join(detail, " "),
		})
	}
	text := render.TableWithCellWidth([]string{"record", "time", "credential", "role", "tenant", "method", "outcome", "detail"}, rows, auditCellWidth)
	return text + cli.NextPageText(list.GetNextPageToken())
}

func newAuditVerifyCommand(p *cli.Program) *cobra.Command {
	req := &pb.VerifyAuditRequest{}
	var flagged func(string) bool
	return p.Client(cli.Verb{
		Use: "verify", Short: "Verify the hash chains of the audit log", Args: cobra.NoArgs, Kind: cli.Streaming,
		Long: `verify recomputes every hash on the node that answers, and names the first record that is broken or missing.

An attacker who can write to the data directory can recompute the hashes too. To detect that, keep the head that
verify prints outside the cluster, and pass it to a later run.`,
		Example: `  memory-graph audit verify -o json | jq -r .head > audit-head.txt
  memory-graph audit verify --head "$(cat audit-head.txt)"`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&req.Head, "head", "", "a head that verify printed earlier; the log must still contain it")
			flagged = cmd.Flags().Changed
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req.Head = strings.Trim(req.Head, "\ufeff \t\r\n")
			if req.Head == "" && flagged("head") {
				return cli.Usagef("--head is empty")
			}
			r, err := c.Audit.Verify(ctx, req)
			if err != nil {
				return err
			}
			if err := c.Out.Show(r, func() string { return auditVerdict(r, req.Head != "") }); err != nil || r.GetIntact() {
				return err
			}
			return errors.New("the audit log failed verification: " + r.GetProblem())
		},
	})
}

func auditVerdict(r *pb.VerifyAuditResponse, compared bool) string {
	verdict := "broken at record " + strconv.FormatUint(r.GetBrokenSequence(), 10)
	if r.GetIntact() {
		verdict = "intact"
		if compared {
			verdict += ", and contains the saved head"
		}
	}
	pairs := []string{"audit log", verdict, "node", r.GetNodeId()}
	for _, c := range r.GetChains() {
		pairs = append(pairs, "chain "+c.GetName(), fmt.Sprintf("%d retained, %d expired", c.GetRecords(), c.GetExpired()))
	}
	return render.Fields(append(pairs, "head", r.GetHead())...)
}

func newAuditReadsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "reads on|off", Short: "Switch read auditing on or off for a tenant", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: `With read auditing on, every read of the tenant's graph commits an audit record before it is answered. Reads
then need a leader and disk space, like writes. The retention level hipaa requires it. tenant list shows the switch.`,
		Example: `  memory-graph audit reads on
  memory-graph audit reads on --tenant acme`,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			state := strings.ToLower(args[0])
			on := state == "on"
			if !on && state != "off" {
				return cli.Usagef("%q: want on or off", args[0])
			}
			req := &pb.SetReadAuditingRequest{Enabled: &on}
			return cli.ShowReply(ctx, c, c.Audit.SetReadAuditing, req, func(r *pb.ReadAuditing) string {
				return render.Fields("tenant", r.GetTenant(), "read auditing", state)
			})
		},
	})
}
