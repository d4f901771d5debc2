package investigate

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newContextCommand(p *cli.Program) *cobra.Command {
	var other *string
	return p.Client(cli.Verb{
		Use: "context RESPONSE", Short: "Show what the model saw when it gave a response", Args: cobra.ExactArgs(1),
		Long: `Show what the model saw when it gave a response: the messages of that call, with marks on those that were
deleted, changed or refused, and the retrieved documents, marked by whether they were in those messages. RESPONSE is the
id of the response, the call_id that it was recorded with, or a trace id for its last response. With -o json the
messages are in OpenAI chat form.`,
		Example: `  memory-graph context 0196fd1e-8c33-7e55-a1b2-6f7a8b9c0d1e
  memory-graph context chatcmpl-9 -o json
  memory-graph context chatcmpl-8 --diff chatcmpl-9`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().Var(cli.OptionalText{Value: &other}, "diff", "show only what differs in the context of this other response")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if other != nil {
				return showContextDiff(ctx, c, args[0], *other)
			}
			if err := c.ResolveNodeIDs(ctx, &args[0]); err != nil {
				return err
			}
			var all *pb.GetContextResponse
			for req := (&pb.GetContextRequest{ResponseId: args[0], PageSize: graph.MaxQueryLimit}); ; {
				page, err := c.Calls.GetContext(ctx, req, grpc.MaxCallRecvMsgSize(graph.MaxContextBytes+cli.MaxReplyBytes))
				if err != nil {
					return err
				}
				if all == nil {
					all = page
				} else {
					all.Messages, all.NodeIds, all.Output = append(all.Messages, page.Messages...), append(all.NodeIds, page.NodeIds...), page.Output
				}
				req.ResponseId, req.PageToken = page.ResponseId, page.NextPageToken
				if req.PageToken == "" {
					break
				}
			}
			all.NextPageToken = ""
			return c.Out.Show(all, func() string { return render.Context(all) })
		},
	})
}
