package administer

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// wholePreview returns all pages of a dry run.
func wholePreview(ctx context.Context, c *cli.Call, erasure *pb.EraseRequest) (*pb.ErasurePreview, error) {
	req, all := &pb.PreviewErasureRequest{Erasure: erasure}, &pb.ErasurePreview{}
	for more := true; more; more = req.PageToken != "" {
		page, err := c.Erasures.Preview(ctx, req)
		if err != nil {
			return nil, err
		}
		all.Records = append(all.Records, page.Records...)
		all.NearMisses = append(all.NearMisses, page.NearMisses...)
		all.Warnings = page.Warnings
		req.PageToken = page.NextPageToken
	}
	return all, nil
}

// previewErasure prints what an erasure would do.
func previewErasure(ctx context.Context, c *cli.Call, erasure *pb.EraseRequest) error {
	all, err := wholePreview(ctx, c, erasure)
	if err != nil {
		return err
	}
	for _, warning := range all.Warnings {
		fmt.Fprintln(c.Stderr, render.Sanitize("warning: "+warning))
	}
	return c.Out.Show(all, func() string {
		if erasure.Finish != nil {
			return decisionTable(erasure.Finish, all.Records)
		}
		var rows [][]string
		for _, r := range all.Records {
			rows = append(rows, []string{r.Action, r.Kind, r.Id, strconv.FormatBool(r.Exported), r.Reason})
		}
		slices.SortFunc(rows, slices.Compare)
		for _, r := range all.NearMisses {
			rows = append(rows, []string{r.Action, r.Kind, r.Id, strconv.FormatBool(r.Exported), "near miss: " + r.Reason})
		}
		return render.TableWithCellWidth([]string{"action", "kind", "id", "exported", "why"}, rows, maxListedCell)
	})
}
