package graphcmd

import (
	"context"
	"errors"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// queryFlags are the flags of `query`. Those that need no conversion are read into request.
type queryFlags struct {
	request     pb.QueryRequest
	selection   *cli.Selection
	nodeType    string
	filters     []string
	stream, all bool
}

func newQueryCommand(p *cli.Program) *cobra.Command {
	var q queryFlags
	return p.Client(cli.Verb{
		Use: "query", Short: "Find nodes, newest first", Args: cobra.NoArgs, Kind: cli.Streaming,
		Long: `Find nodes, newest first. A node must match all conditions.

Filter keys:
  model, finish_reason, tool_name, status, role, name, version   equal
  metadata.<key>, custom.<key>                                   equal
  content                                                        contains
  latency_ms, duration_ms, total_tokens                          key=N, key>N or key<N

A time is RFC 3339, the form that tables print ("2026-03-01 09:00:00Z"), a date, or a duration ago such as 90m
or 7d. Without a zone it is in --time-zone. A date is the start of that day; the same date for --after and --before
selects the whole day. Conditions that no node could match are a usage error.`,
		Example: `  memory-graph query --type tool --filter status=failed
  memory-graph query --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --all -o json
  memory-graph query --type response --after 24h --filter 'total_tokens>1000' --stream`,
		Flags: func(cmd *cobra.Command) { q.add(p, cmd) },
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := q.complete(ctx, c); err != nil {
				return err
			}
			req := &q.request
			switch {
			case q.stream && q.all:
				return cli.Usagef("--stream and --all are mutually exclusive: each prints all matches")
			case q.stream:
				return streamQuery(ctx, c, req)
			case q.all:
				return queryAll(ctx, c, req)
			default:
				return queryPage(ctx, c, req)
			}
		},
	})
}

func (q *queryFlags) add(p *cli.Program, cmd *cobra.Command) {
	f := cmd.Flags()
	q.selection = p.AddSelectionFlags(f, &q.request)
	f.StringVar(&q.nodeType, "type", "", "session, prompt, response, tool, agent or template")
	f.Int32Var(&q.request.Limit, "limit", 0, "maximum number of nodes, up to 10000; 0 means the server's default")
	f.Int32Var(&q.request.Offset, "offset", 0, "number of nodes to skip; --page-token is faster")
	f.StringVar(&q.request.PageToken, "page-token", "", "continue from the token that the previous page returned")
	f.StringArrayVar(&q.filters, "filter", nil, "key=value, may be repeated")
	f.BoolVar(&q.request.SkipTotal, "skip-total", false, "do not count all matches")
	f.BoolVar(&q.stream, "stream", false, "stream all matches from one consistent snapshot")
	f.BoolVar(&q.all, "all", false, "fetch and print all pages")
	setting.SetChoices(cmd, "type", "session", "prompt", "response", "tool", "agent", "template")
}

// complete fills in the fields of the request that need conversion.
func (q *queryFlags) complete(ctx context.Context, c *cli.Call) (err error) {
	req := &q.request
	if q.nodeType != "" {
		t, err := cli.ParseEnum[pb.NodeType]("node type", "NODE_TYPE_", pb.NodeType_name, q.nodeType)
		if err != nil {
			return err
		}
		req.NodeType = &t
	}
	if req.Filters, err = cli.ParseFilters(q.filters); err != nil {
		return err
	}
	var types []pb.NodeType
	if req.NodeType != nil {
		types = append(types, req.GetNodeType())
	}
	if err := cli.CheckSatisfiable(types, req.Filters, q.selection.Session != "" || q.selection.User != ""); err != nil {
		return err
	}
	return q.selection.Fill(ctx, c, req)
}

func queryPage(ctx context.Context, c *cli.Call, req *pb.QueryRequest) error {
	got, err := c.Graph.Query(ctx, req)
	if err != nil {
		return err
	}
	c.PrintWarnings(got.GetWarnings())
	return c.Out.Show(got, func() string {
		text := render.NodeTable(got.GetNodes())
		if !req.GetSkipTotal() || got.GetNextPageToken() != "" {
			text += "\n" + cli.PageText(len(got.GetNodes()), got.GetTotalCount(), got.GetTotalIsLowerBound(), got.GetNextPageToken())
		}
		return text
	})
}

func queryAll(ctx context.Context, c *cli.Call, req *pb.QueryRequest) error {
	req.SkipTotal = true
	warned := false
	for got, err := range client.Pages(ctx, c.Graph.Query, req) {
		if err != nil {
			return err
		}
		if !warned {
			c.PrintWarnings(got.GetWarnings())
			warned = len(got.GetWarnings()) > 0
		}
		for _, n := range got.GetNodes() {
			if err := printNode(c, n); err != nil {
				return err
			}
		}
	}
	return nil
}

// printNode prints a node of a stream.
func printNode(c *cli.Call, n *pb.Node) error {
	return c.Out.Item(func() ([]byte, error) { return render.Marshal(n) }, func() string { return render.NodeLine(n, c.Out.Width) })
}

func streamQuery(ctx context.Context, c *cli.Call, req *pb.QueryRequest) error {
	stream, err := c.Graph.StreamQuery(ctx, req)
	if err != nil {
		return err
	}
	if _, err := readHeader(c, stream); err != nil {
		return err
	}
	for {
		n, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := printNode(c, n); err != nil {
			return err
		}
	}
}

// readHeader returns the header of a stream and reports its revision, as an interceptor does for unary calls.
func readHeader(c *cli.Call, stream grpc.ClientStream) (metadata.MD, error) {
	header, err := stream.Header()
	if report := c.RevisionTo(c.Verbose); report != nil && err == nil {
		report(header)
	}
	return header, err
}
