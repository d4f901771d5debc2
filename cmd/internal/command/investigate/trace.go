package investigate

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// spansPerPage is the most that GetTrace allows.
const spansPerPage = 10_000

func newTraceCommand(p *cli.Program) *cobra.Command {
	req := &pb.GetTraceRequest{PageSize: spansPerPage}
	cmd := p.Client(cli.Verb{
		Use: "trace ID", Short: "Show the spans of a trace", Args: cobra.ExactArgs(1),
		Long: `Show the spans of a trace that arrived through OTLP, as a tree: the kind and name of each, its start within the
trace, its duration, its id, and any error and warnings. --span shows the input, output and attributes of one span, and
-o json those of all. The messages of a model call are shown by the context command, with the span's response.`,
		Example: `  memory-graph trace 4bf92f3577b34da6a3ce929d0e0e4736
  memory-graph trace 4bf92f3577b34da6a3ce929d0e0e4736 --span 00f067aa0ba902b7
  memory-graph trace 4bf92f3577b34da6a3ce929d0e0e4736 -o json`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&req.SpanId, "span", "", "show only the span with this id, with its content")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.TraceId, req.WithoutContent = args[0], req.SpanId == "" && c.Out.Format == render.FormatTable
			trace, err := readTrace(ctx, graphgrpc.NewTraceServiceClient(c.Conn), req)
			if err != nil {
				return err
			}
			return c.Out.Show(trace, func() string {
				if req.SpanId != "" && len(trace.Spans) > 0 {
					return render.SpanFields(trace.Spans[0])
				}
				return render.TraceTree(trace, render.TreeOptions{Width: c.Out.Width})
			})
		},
	})
	cmd.GroupID = cli.GroupClient
	return cmd
}

// readTrace returns all pages of a trace as one.
func readTrace(ctx context.Context, traces graphgrpc.TraceServiceClient, req *pb.GetTraceRequest) (*pb.Trace, error) {
	trace, err := traces.GetTrace(ctx, req)
	for err == nil && trace.NextPageToken != "" {
		req.PageToken = trace.NextPageToken
		var page *pb.Trace
		page, err = traces.GetTrace(ctx, req)
		trace.Spans, trace.NextPageToken = append(trace.Spans, page.GetSpans()...), page.GetNextPageToken()
	}
	return trace, err
}
