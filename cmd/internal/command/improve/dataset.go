package improve

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newDatasetCommand(p *cli.Program) *cobra.Command {
	return p.Group("dataset", "Collect test cases, and compare the runs of experiments on them",
		`  memory-graph dataset create support
  memory-graph dataset add support --call "$RESPONSE"
  memory-graph dataset collect support --score 'helpful<0.5'
  memory-graph dataset compare support v1 v2 --check`,
		newDatasetCreateCommand(p), newDatasetListCommand(p), newDatasetAddCommand(p), newDatasetItemsCommand(p),
		newDatasetImportCommand(p), newDatasetExportCommand(p), newDatasetRunsCommand(p), newDatasetCompareCommand(p),
		newDatasetCollectCommand(p), newDatasetRunCommand(p), newDatasetDeleteCommand(p))
}

func datasets(c *cli.Call) graphgrpc.DatasetServiceClient {
	return graphgrpc.NewDatasetServiceClient(c.Conn)
}

// showAllPages prints the merged pages of a list.
func showAllPages[Q cli.PagedRequest, A cli.PagedReply](
	ctx context.Context, c *cli.Call, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q,
	sheet func(A) render.Sheet,
) error {
	all, err := cli.AllPages(ctx, method, req)
	if err != nil {
		return err
	}
	if warned, ok := any(all).(interface{ GetWarnings() []string }); ok {
		c.PrintWarnings(warned.GetWarnings())
	}
	return c.Out.ShowSheet(all, sheet(all))
}

func newDatasetCreateCommand(p *cli.Program) *cobra.Command {
	req := &pb.Dataset{}
	return p.Client(cli.Verb{
		Use: "create NAME", Short: "Create a dataset, or change its description", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Example: `  memory-graph dataset create support --description "Questions about orders"`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().Func("description", "`text` that says what the dataset is for", func(text string) error {
				req.Description = &text
				return nil
			})
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Name = args[0]
			return cli.ShowReply(ctx, c, datasets(c).PutDataset, req, func(d *pb.Dataset) string {
				return render.Fields("name", d.Name, "id", d.Id, "items", fmt.Sprint(d.ItemCount))
			})
		},
	})
}

func newDatasetListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List the datasets", Args: cobra.NoArgs, Formats: []render.Format{render.FormatCSV},
		Example: "  memory-graph dataset list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.ListDatasetsRequest{}
			return showAllPages(ctx, c, datasets(c).ListDatasets, req, render.Datasets)
		},
	})
}

func newDatasetAddCommand(p *cli.Program) *cobra.Command {
	req := &pb.DatasetItem{Json: &pb.DatasetItemJson{}}
	var isJSON bool
	var metadata []string
	return p.Client(cli.Verb{
		Use: "add DATASET", Short: "Add an item to a dataset, or update one", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Long: `Add an item, or update the one with --id. With --call, the input is what the model saw in that call, the expected
output is its answer unless you give another, and the item is erased with the call. "dataset collect" adds many calls.`,
		Example: `  memory-graph dataset add support --call "$RESPONSE" --expected "It ships on Monday."
  memory-graph dataset add support --id sum --json --input '{"question": "2 + 2?"}' --expected 4`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.Id, "id", "", "id of the item, unique among all datasets (default: generated)")
			f.StringVar(&req.SourceResponseId, "call", "", "response id or call id that the item is taken from")
			f.StringVar(&req.Json.Input, "input", "", "the input; - reads standard input")
			f.StringVar(&req.Json.ExpectedOutput, "expected", "", "the expected output; - reads standard input")
			f.StringVar(&req.Json.Variables, "variables", "", "the values of a prompt's variables, as a JSON object; null clears them")
			f.BoolVar(&isJSON, "json", false, "the input and the expected output are JSON")
			f.StringArrayVar(&metadata, "metadata", nil, "key=value, by which an erasure can find the item; may be repeated")
			cmd.MarkFlagsOneRequired("call", "input", "id")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Dataset = args[0]
			pairs, err := cli.ParsePairs("metadata", metadata)
			if err != nil {
				return err
			}
			if len(pairs) > 0 {
				req.Json.Metadata = render.CompactJSON(pairs)
			}
			for _, value := range []*string{&req.Json.Input, &req.Json.ExpectedOutput} {
				*value, err = c.TextOrInput(*value)
				if err != nil {
					return err
				}
				if *value != "" && !isJSON {
					*value = render.CompactJSON(*value)
				}
			}
			return cli.ShowReply(ctx, c, datasets(c).PutItem, req, render.StoredItem)
		},
	})
}

func newDatasetCollectCommand(p *cli.Program) *cobra.Command {
	req := &pb.AddDatasetItemsRequest{Calls: &pb.ListCallsRequest{}}
	var selection *cli.Selection
	return p.Client(cli.Verb{
		Use: "collect DATASET", Short: "Add all calls that match a filter to a dataset", Kind: cli.Upload, Args: cobra.ExactArgs(1),
		Long: `Add the calls that "memory-graph calls" lists with the same filter, at most 10,000, and create the dataset if it is
new. Each call is added once, and those of experiments only with --environment. The expected output is the call's
correction, if it has one. Collect a call again to give its item a newer correction.`,
		Example: "  memory-graph dataset collect support --score 'helpful<0.5' --after 7d",
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req.Calls)
			selection.ExcludeExperiments()
			f.Int32Var(&req.Calls.Limit, "limit", 0, "only this many of the newest calls, up to 1000; 0 means all")
			f.BoolVar(&req.ExpectAnswers, "expect-answers", false, "without a correction, expect the call's own answer")
			f.BoolVar(&req.SkipDuplicates, "skip-duplicates", true, "leave out calls with the same messages, tools and variables as another item")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if err := selection.Fill(ctx, c, req.Calls); err != nil {
				return err
			}
			req.Dataset = args[0]
			_, err := datasets(c).GetDataset(ctx, &pb.DatasetRequest{Dataset: req.Dataset})
			if status.Code(err) == codes.NotFound {
				_, err = datasets(c).PutDataset(ctx, &pb.Dataset{Name: req.Dataset})
			}
			if err != nil {
				return err
			}
			return cli.ShowReply(ctx, c, datasets(c).AddItems, req, func(r *pb.AddDatasetItemsResponse) string {
				c.PrintWarnings(r.Warnings)
				return render.CollectedItems(r, req.SkipDuplicates)
			})
		},
	})
}

func newDatasetItemsCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListDatasetItemsRequest{Limit: itemsPerPage}
	return p.Client(cli.Verb{
		Use: "items DATASET", Short: "List the items of a dataset", Args: cobra.ExactArgs(1),
		Formats: []render.Format{render.FormatCSV}, Example: "  memory-graph dataset items support -o csv",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&req.IncludeArchived, "archived", false, "include archived items")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Dataset = args[0]
			req.AsJson = c.Out.Format == render.FormatCSV
			return showAllPages(ctx, c, datasets(c).ListItems, req, render.DatasetItems)
		},
	})
}

func newDatasetRunsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "runs [DATASET [RUN]]", Short: "List runs with their scores and cost, or the results of one",
		Args: cobra.MaximumNArgs(2), Formats: []render.Format{render.FormatCSV},
		Example: "  memory-graph dataset runs support\n  memory-graph dataset runs support v2 -o csv",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if len(args) == 2 {
				req := &pb.GetDatasetRunRequest{Dataset: args[0], Run: args[1], Limit: itemsPerPage}
				return showAllPages(ctx, c, datasets(c).GetRun, req, render.RunResults)
			}
			req := &pb.ListDatasetRunsRequest{Dataset: cmp.Or(args...)}
			return showAllPages(ctx, c, datasets(c).ListRuns, req, render.Runs)
		},
	})
}

func newDatasetDeleteCommand(p *cli.Program) *cobra.Command {
	var item, run string
	var given func(flag string) bool // an empty --item must not delete the dataset
	return p.Client(cli.Verb{
		Use: "delete DATASET", Short: "Delete a dataset with its items and runs, or one of those", Kind: cli.Write,
		Args: cobra.ExactArgs(1), Example: "  memory-graph dataset delete support --run v1",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&item, "item", "", "delete only this item, with its results in all runs")
			cmd.Flags().StringVar(&run, "run", "", "delete only this run")
			cmd.MarkFlagsMutuallyExclusive("item", "run")
			given = cmd.Flags().Changed
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			deleted := func(what string) func(*emptypb.Empty) string {
				return func(*emptypb.Empty) string { return "deleted " + render.Sanitize(what) }
			}
			switch {
			case given("run"):
				return cli.ShowReply(ctx, c, datasets(c).DeleteRun, &pb.DeleteDatasetRunRequest{Dataset: args[0], Run: run}, deleted("run "+run))
			case !given("item"):
				return cli.ShowReply(ctx, c, datasets(c).DeleteDataset, &pb.DatasetRequest{Dataset: args[0]}, deleted("dataset "+args[0]))
			}
			req := &pb.DatasetItemRequest{Id: item}
			if found, err := datasets(c).GetItem(ctx, req); err == nil && found.Dataset != args[0] && found.DatasetId != args[0] {
				return cli.Usagef("item %q is in dataset %q", item, found.Dataset)
			}
			return cli.ShowReply(ctx, c, datasets(c).DeleteItem, req, deleted("item "+item))
		},
	})
}
