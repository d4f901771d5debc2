package investigate

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// spansPerPage is the most that GetTrace allows.
const spansPerPage = 10_000

func newTraceCommand(p *cli.Program) *cobra.Command {
	req := &pb.GetTraceRequest{PageSize: spansPerPage}
	return p.Client(cli.Verb{
		Use: "trace ID", Short: "Show the spans of a trace", Args: cobra.ExactArgs(1),
		Long: `Show the spans of a trace as a tree: the kind and name of each, its start within the trace, its duration, its id,
and any error and warnings. --span shows the input, output and attributes of one span, and -o json those of all. The
messages of a model call are shown by the context command, with the span's response.

ID is a trace id, which the traces command lists; the id or call_id of a step, for its trace; or a session's id, prefix or
key, for its latest trace.`,
		Example: `  memory-graph trace 4bf92f3577b34da6a3ce929d0e0e4736
  memory-graph trace 4bf92f3577b34da6a3ce929d0e0e4736 --span 00f067aa0ba902b7
  memory-graph trace 4bf92f3577b34da6a3ce929d0e0e4736 -o json`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&req.SpanId, "span", "", "show only the span with this id or call_id, with its content")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.WithoutContent = req.SpanId == "" && c.Out.Format == render.FormatTable
			span := req.SpanId
			trace, err := cli.ReadReference(ctx, c, args[0], traceTarget, func(id string) (*pb.Trace, error) {
				req.TraceId = id
				req.SpanId = span
				if err := c.ResolveSpan(ctx, id, &req.SpanId); err != nil {
					return nil, err
				}
				return readTrace(ctx, graphgrpc.NewTraceServiceClient(c.Conn), req)
			})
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
}

// readTrace returns all pages of a trace as one.
func readTrace(ctx context.Context, traces graphgrpc.TraceServiceClient, req *pb.GetTraceRequest) (*pb.Trace, error) {
	var trace *pb.Trace
	for page, err := range client.Pages(ctx, traces.GetTrace, req) {
		switch {
		case err != nil:
			return nil, err
		case trace == nil:
			trace = page
		default:
			trace.Spans = append(trace.Spans, page.Spans...)
		}
	}
	trace.NextPageToken = ""
	return trace, nil
}

// traceTarget is the trace itself, the latest trace of a session, or the trace of a node.
func traceTarget(ctx context.Context, c *cli.Call, r *pb.Reference) (string, error) {
	switch r.Kind {
	case cli.TraceKind:
		return r.Id, nil
	case cli.SessionKind:
		return latestTrace(ctx, c, r.Id)
	}
	return c.TraceOfNode(ctx, r.Id)
}

func latestTrace(ctx context.Context, c *cli.Call, sessionID string) (string, error) {
	req := &pb.ListTracesRequest{SessionId: sessionID, Limit: 2, WithoutContent: true}
	list, err := graphgrpc.NewTraceServiceClient(c.Conn).ListTraces(ctx, req)
	if len(list.GetTraces()) == 0 {
		return "", err
	}
	if len(list.Traces) > 1 {
		c.PrintWarnings([]string{"only the session's latest trace is shown; list all with: memory-graph traces --session " + sessionID})
	}
	return list.Traces[0].TraceId, nil
}
