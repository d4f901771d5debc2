package administer

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxUndecidedRows bounds the list that an incomplete erasure prints.
const maxUndecidedRows = 50

func newEraseFinishCommand(p *cli.Program) *cobra.Command {
	var f erasureFlags
	var dryRun bool
	decision := &pb.ErasureDecision{}
	return p.Client(cli.Verb{
		Use: "finish ERASURE", Short: "Decide the records that an incomplete erasure has listed", Args: cobra.ExactArgs(1), Kind: cli.Streaming,
		Long: `finish erases the listed records that name no user. It keeps near misses, records that are known to be shared,
and records that name another user. --keep and --erase decide otherwise for single records.

This is a second erasure, with its own receipt, and cannot be undone. The first erasure is then done.`,
		Example: `  memory-graph erase finish 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --dry-run
  memory-graph erase finish 0190f3c2-7e1a-7c3b-9d4e-5f6071829304 --receipt finish.json`,
		Flags: func(cmd *cobra.Command) {
			f.add(cmd)
			cmd.Flags().StringArrayVar(&decision.Keep, "keep", nil, "keep the listed record with this id; may be repeated")
			cmd.Flags().StringArrayVar(&decision.Erase, "erase", nil, "erase the listed record with this id; may be repeated")
			cmd.Flags().BoolVar(&decision.KeepAll, "keep-all", false, "keep all listed records, except those of --erase")
			cmd.Flags().BoolVar(&decision.EraseAll, "erase-all", false, "erase all listed records, except those of --keep")
			cmd.Flags().BoolVar(&dryRun, "dry-run", false, "list what would be erased and kept, and change nothing")
			cmd.MarkFlagsMutuallyExclusive("keep-all", "erase-all")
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
			e, err := c.Erasures.Erase(ctx, req)
			if err != nil {
				return err
			}
			return finishErasure(ctx, c, f, e, "the listed records")
		},
	})
}

// checkDecided fails for an incomplete erasure, after it has printed the list.
func checkDecided(ctx context.Context, c *cli.Call, e *pb.Erasure) error {
	if e.GetState() != "incomplete" {
		return nil
	}
	command := "memory-graph erase finish " + e.GetErasureId()
	preview, err := wholePreview(ctx, c, &pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: e.GetErasureId()}})
	if err != nil {
		return fmt.Errorf("the erasure is incomplete, and `%s --dry-run` failed to list its records: %w", command, err)
	}
	listed := slices.DeleteFunc(preview.Records, func(r *pb.ErasureRecord) bool { return !r.Listed })
	fmt.Fprintln(c.Stderr, decisionTable(listed[:min(len(listed), maxUndecidedRows)]))
	if len(listed) > maxUndecidedRows {
		fmt.Fprintf(c.Stderr, "`%s --dry-run` lists the other %d\n", command, len(listed)-maxUndecidedRows)
	}
	return fmt.Errorf("the erasure is incomplete: read the %s that may be the subject's, then run `%s`", plural.Count(len(listed), "record"), command)
}

// decisionTable shows what `erase finish` does with each record, the listed ones first.
func decisionTable(records []*pb.ErasureRecord) string {
	const maxCellWidth = 120
	var listed, derived [][]string
	for _, r := range records {
		switch {
		case r.Listed:
			listed = append(listed, []string{r.Action, r.Kind, r.Id, r.User, r.Reason})
		case r.Action == "erase":
			derived = append(derived, []string{r.Action, r.Kind, r.Id, "", "goes with a listed record"})
		default:
			derived = append(derived, []string{r.Action, r.Kind, r.Id, "", r.Reason})
		}
	}
	return render.TableWithCellWidth([]string{"finish would", "kind", "id", "user", "why"}, append(listed, derived...), maxCellWidth)
}
