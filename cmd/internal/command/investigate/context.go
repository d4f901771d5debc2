package investigate

import (
	"context"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

func newContextCommand(p *cli.Program) *cobra.Command {
	var other *string
	return p.Client(cli.Verb{
		Use: "context RESPONSE", Short: "Show what the model saw when it gave a response", Args: cobra.ExactArgs(1),
		Long: `Show what the model saw when it gave a response: the messages of that call, with marks on those that were
deleted, changed or refused, and the retrieved documents, marked by whether they were in those messages. RESPONSE is the
id of the response, the call_id that it was recorded with, a trace for its answer, or a session (id, prefix or key)
for its last response. With -o json the messages are in OpenAI chat form.`,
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
			all, err := cli.ReadReference(ctx, c, args[0], cli.ResponseTarget, func(id string) (*pb.GetContextResponse, error) {
				return readContext(ctx, c, id)
			})
			if err != nil {
				return err
			}
			return c.Out.Show(all, func() string { return render.Context(all) })
		},
	})
}

const maxContextReplyBytes = graph.MaxContextBytes + cli.MaxReplyBytes

// readContext returns all pages of a context as one.
func readContext(ctx context.Context, c *cli.Call, id string) (all *pb.GetContextResponse, err error) {
	req := &pb.GetContextRequest{ResponseId: id, PageSize: graph.MaxQueryLimit}
	for page, err := range client.Pages(ctx, c.Calls.GetContext, req, grpc.MaxCallRecvMsgSize(maxContextReplyBytes)) {
		if err != nil {
			return nil, err
		}
		if all == nil {
			all = page
			req.ResponseId = page.ResponseId // a call_id or a trace may name a newer response by the next page
			continue
		}
		all.Messages = append(all.Messages, page.Messages...)
		all.NodeIds = append(all.NodeIds, page.NodeIds...)
		all.Output = page.Output
	}
	all.NextPageToken = ""
	return all, nil
}

// findResponse returns the id of the response that a reference names.
func findResponse(ctx context.Context, c *cli.Call, ref string) (string, error) {
	return cli.ReadReference(ctx, c, ref, cli.ResponseTarget, func(id string) (string, error) {
		req := &pb.GetContextRequest{ResponseId: id, PageSize: 1}
		page, err := c.Calls.GetContext(ctx, req, grpc.MaxCallRecvMsgSize(maxContextReplyBytes))
		return page.GetResponseId(), err
	})
}

func showContextDiff(ctx context.Context, c *cli.Call, ref, otherRef string) (err error) {
	req := &pb.DiffContextsRequest{}
	if req.ResponseId, err = findResponse(ctx, c, ref); err != nil {
		return err
	}
	if req.OtherResponseId, err = findResponse(ctx, c, otherRef); err != nil {
		return err
	}
	diff, err := graphgrpc.NewPromptCacheServiceClient(c.Conn).DiffContexts(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(diff.GetWarnings())
	return c.Out.Show(diff, func() string { return render.ContextDiff(diff) })
}
