package program

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (p *program) newStatsCommand() *cobra.Command {
	return p.topLevelClient(verb{
		use: "stats", short: "Show graph size and request statistics", args: cobra.NoArgs,
		example: "  memory-graph stats -o json",
		run: func(ctx context.Context, c *call, _ []string) error {
			return showReply(ctx, c, c.graph.GetMetrics, &emptypb.Empty{}, func(m *pb.MetricsResponse) string {
				whole := func(n int64) string { return strconv.FormatInt(n, 10) }
				return render.Fields("nodes", whole(m.GetTotalNodes()), "edges", whole(m.GetTotalEdges()),
					"sessions", fmt.Sprintf("%d (%d active)", m.GetTotalSessions(), m.GetActiveSessions()),
					"average write", fmt.Sprintf("%.2f ms", m.GetAvgWriteLatencyMs()), "average read", fmt.Sprintf("%.2f ms", m.GetAvgReadLatencyMs()),
					"requests/s", whole(m.GetRequestsPerSecond()))
			})
		},
	})
}

func (p *program) newHealthCommand() *cobra.Command {
	cmd := p.client(verb{
		use: "health", short: "Check the server's health; exit code 0 if it is serving, else 1", args: cobra.NoArgs,
		example: "  memory-graph health --address 127.0.0.1:50051 --timeout 2s\n  memory-graph health --url http://127.0.0.1:8081/health",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&p.tls.probe, "probe", false, "for container health checks: use TLS if the server at the loopback "+
				"--address does, without verifying its certificate or sending credentials")
		},
		run: func(ctx context.Context, c *call, _ []string) error {
			h, err := c.graph.Health(ctx, &emptypb.Empty{})
			if err != nil {
				return err
			}
			err = c.out.Show(h, func() string {
				up := time.Duration(h.GetUptimeSeconds()) * time.Second
				return render.Fields("status", h.GetStatus().String(), "version", h.GetVersion(), "uptime", up.String())
			})
			if err == nil && h.GetStatus() != pb.HealthResponse_SERVING {
				err = errors.New("the server is not serving; see its log for the reason")
			}
			return err
		},
	})
	p.addHealthURL(cmd)
	cmd.GroupID = groupClient
	return cmd
}
