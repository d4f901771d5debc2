package administer

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
)

const (
	// maxUndecidedRows bounds the list that an incomplete erasure prints.
	maxUndecidedRows = 50
	// maxListedCell bounds the width of a reason, and of the beginning of a record.
	maxListedCell = 120
)

func newEraseFinishCommand(p *cli.Program) *cobra.Command {
	var f erasureFlags
	var dryRun bool
	decision := &pb.ErasureDecision{}
	return p.Client(cli.Verb{
		Use: "finish ERASURE", Short: "Decide the records that an incomplete erasure has listed", Args: cobra.ExactArgs(1), Kind: cli.Streaming,
		Long: `finish erases or keeps each record that an erasure has listed. The list is a guess, so there is no default: without
a decision for every record, finish shows the list, changes nothing and exits with 1.

--keep and --erase decide single records, and one of the three other flags decides the rest. A gap stands for
records that the erasure could not examine. Accept it with --keep-all.

This is a second erasure, with its own receipt, and cannot be undone. The first erasure is done when this one is.`,
		Example: `  memory-graph erase finish 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --dry-run
  memory-graph erase finish 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --erase-unnamed --receipt finish.json`,
		Flags: func(cmd *cobra.Command) {
			f.add(cmd)
			cmd.Flags().StringArrayVar(&decision.Keep, "keep", nil, "keep the listed record with this id; may be repeated")
			cmd.Flags().StringArrayVar(&decision.Erase, "erase", nil, "erase the listed record with this id; may be repeated")
			cmd.Flags().BoolVar(&decision.KeepAll, "keep-all", false, "keep all listed records, except those of --erase")
			cmd.Flags().BoolVar(&decision.EraseAll, "erase-all", false, "erase all listed records, except those of --keep")
			cmd.Flags().BoolVar(&decision.EraseUnnamed, "erase-unnamed", false,
				"erase the listed records that name no user and are neither near misses nor shared, and keep the others")
			cmd.Flags().BoolVar(&dryRun, "dry-run", false, "list what would be erased and kept, and change nothing")
			cmd.MarkFlagsMutuallyExclusive("keep-all", "erase-all", "erase-unnamed")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			decision.ErasureId = cli.LowerUUID(args[0])
			req := &pb.EraseRequest{Finish: decision}
			if dryRun {
				return previewErasure(ctx, c, req)
			}
			if err := checkReceiptFile(f.receipt, f.wait); err != nil {
				return err
			}
			if err := checkDecision(ctx, c, decision); err != nil {
				return err
			}
			e, err := c.Erasures.Erase(ctx, req)
			if err != nil {
				return err
			}
			return finishErasure(ctx, c, f, e, "the listed records")
		},
	})
}

// decidingFlags are the flags that an operator chooses from.
const decidingFlags = "--erase ID, --keep ID, --erase-unnamed, --erase-all or --keep-all"

// leavesOut reports whether a decision says nothing about a listed record.
func leavesOut(d *pb.ErasureDecision, id string) bool {
	return !hasBlanketFlag(d) && !slices.Contains(d.Keep, id) && !slices.Contains(d.Erase, id)
}

func hasBlanketFlag(d *pb.ErasureDecision) bool { return d.KeepAll || d.EraseAll || d.EraseUnnamed }

// checkDecision fails for a decision that leaves a record out, after it has printed those records. The server checks that too,
// but a node of 0.10.0 would erase them.
func checkDecision(ctx context.Context, c *cli.Call, d *pb.ErasureDecision) error {
	if hasBlanketFlag(d) {
		return nil
	}
	left, err := printUndecided(ctx, c, d)
	if err != nil || len(left) == 0 {
		return err
	}
	return fmt.Errorf("decide %s with %s", plural.Choose(len(left), "this record", fmt.Sprintf("these %d records", len(left))), decidingFlags)
}

// checkDecided fails for an incomplete erasure, after it has printed the list.
func checkDecided(ctx context.Context, c *cli.Call, e *pb.Erasure) error {
	if e.GetState() != "incomplete" {
		return nil
	}
	id := cmp.Or(e.GetAwaits(), e.GetErasureId())
	command := "memory-graph erase finish " + id
	left, err := printUndecided(ctx, c, &pb.ErasureDecision{ErasureId: id})
	if err != nil {
		return fmt.Errorf("the erasure is incomplete, and `%s --dry-run` failed to list its records: %w", command, err)
	}
	records := slices.DeleteFunc(slices.Clone(left), func(r *pb.ErasureRecord) bool { return r.Kind == receipt.GapKind })
	switch {
	case len(left) == 0:
		return fmt.Errorf("the erasure is incomplete, but its listed records are gone: run `%s`", command)
	case len(records) == 0:
		return fmt.Errorf("the erasure is incomplete, because it could not examine every record: accept that with `%s --keep-all`", command)
	}
	return fmt.Errorf("the erasure is incomplete: read the %s that may be the subject's, then run `%s` with %s",
		plural.Count(len(records), "record"), command, decidingFlags)
}

// printUndecided prints the first of the listed records that a decision leaves out, and returns all.
func printUndecided(ctx context.Context, c *cli.Call, d *pb.ErasureDecision) ([]*pb.ErasureRecord, error) {
	preview, err := wholePreview(ctx, c, &pb.EraseRequest{Finish: d})
	if err != nil {
		return nil, err
	}
	left := slices.DeleteFunc(preview.Records, func(r *pb.ErasureRecord) bool { return !r.Listed || !leavesOut(d, r.Id) })
	var rows [][]string
	for _, r := range left[:min(len(left), maxUndecidedRows)] {
		rows = append(rows, listedRow(r))
	}
	if len(rows) > 0 {
		fmt.Fprintln(c.Stderr, render.TableWithCellWidth(listedHeading(), rows, maxListedCell))
	}
	if len(left) > len(rows) {
		fmt.Fprintf(c.Stderr, "`memory-graph erase finish %s --dry-run` lists the other %d\n", d.ErasureId, len(left)-len(rows))
	}
	return left, nil
}

func listedHeading() []string { return []string{"kind", "id", "user", "calls", "why", "begins"} }

func listedRow(r *pb.ErasureRecord) []string {
	return []string{r.Kind, r.Id, r.User, cli.CountIfAny(r.Calls), r.Reason, r.Begins}
}

// decisionTable shows what a decision does with each record, the listed ones first.
func decisionTable(d *pb.ErasureDecision, records []*pb.ErasureRecord) string {
	var listed, derived [][]string
	for _, r := range records {
		switch {
		case r.Listed && leavesOut(d, r.Id):
			listed = append(listed, append([]string{"undecided"}, listedRow(r)...))
		case r.Listed:
			listed = append(listed, append([]string{r.Action}, listedRow(r)...))
		case r.Action == "erase":
			derived = append(derived, []string{r.Action, r.Kind, r.Id, "", "", "goes with a listed record", ""})
		default:
			derived = append(derived, append([]string{r.Action}, listedRow(r)...))
		}
	}
	return render.TableWithCellWidth(append([]string{"action"}, listedHeading()...), append(listed, derived...), maxListedCell)
}
