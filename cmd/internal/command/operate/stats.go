package operate

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newStatsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "stats", Short: "Show graph size and request statistics", Args: cobra.NoArgs,
		Example: "  memory-graph stats -o json",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, c.Graph.GetMetrics, &emptypb.Empty{}, func(m *pb.MetricsResponse) string {
				whole := func(n int64) string { return strconv.FormatInt(n, 10) }
				return render.Fields("nodes", whole(m.GetTotalNodes()), "edges", whole(m.GetTotalEdges()),
					"sessions", fmt.Sprintf("%d (%d active)", m.GetTotalSessions(), m.GetActiveSessions()),
					"average write", fmt.Sprintf("%.2f ms", m.GetAvgWriteLatencyMs()),
					"average read", fmt.Sprintf("%.2f ms", m.GetAvgReadLatencyMs()),
					"requests/s", whole(m.GetRequestsPerSecond()))
			})
		},
	})
}

func newHealthCommand(p *cli.Program) *cobra.Command {
	cmd := p.Client(cli.Verb{
		Use: "health", Short: "Check the server's health; exit code 0 if it is serving, else 1", Args: cobra.NoArgs,
		Example: "  memory-graph health --address 127.0.0.1:50051 --timeout 2s\n  memory-graph health --url http://127.0.0.1:8081/health",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&p.TLS.Probe, "probe", false, "for container health checks: check the server at a loopback --address, "+
				"or by default where its settings make it listen; use TLS if it does, without verifying its certificate or sending credentials")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			h, err := c.Graph.Health(ctx, &emptypb.Empty{})
			if err != nil {
				return err
			}
			err = c.Out.Show(h, func() string {
				up := time.Duration(h.GetUptimeSeconds()) * time.Second
				return render.Fields("status", h.GetStatus().String(), "version", h.GetVersion(), "uptime", up.String())
			})
			if err == nil && h.GetStatus() != pb.HealthResponse_SERVING {
				err = errors.New("the server is not serving; see its log for the reason")
			}
			return err
		},
	})
	addHealthURL(p, cmd)
	return cmd
}
