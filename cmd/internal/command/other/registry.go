package other

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newRegistryCommand(p *cli.Program) *cobra.Command {
	return p.Group("registry", "Query the model registry that the cluster reports its sessions to",
		`  memory-graph registry status
  memory-graph registry model gpt-4`,
		newRegistryStatusCommand(p), newRegistryModelCommand(p), newRegistryUsageCommand(p))
}

func newRegistryStatusCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "status", Short: "Show the registry's health and the backlog of events to send to it", Args: cobra.NoArgs, Kind: cli.Plain,
		Example: "  memory-graph registry status",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req := &pb.RegistryStatusRequest{}
			return cli.ShowReply(ctx, c, c.Registry.Status, req, func(r *pb.RegistryStatusResponse) string {
				well := "healthy"
				if !r.GetHealthy() {
					well = r.GetProblem()
				}
				return render.Fields("registry", well, "behind", plural.Count(r.GetBehind(), "event"))
			})
		},
	})
}

func newRegistryModelCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "model MODEL", Short: "Show a model's registry entry", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph registry model gpt-4 -o json",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.RegistryModelRequest{ModelId: args[0]}
			return cli.ShowReply(ctx, c, c.Registry.Model, req, func(m *pb.RegistryModel) string {
				asked := cli.InstantText(m.GetAskedAt())
				if m.GetStale() {
					asked += " (cached; the registry is not responding)"
				}
				return render.Fields(
					"model", m.GetModelId(),
					"version", m.GetVersion(),
					"provider", m.GetProvider(),
					"temperature", decimal(m.Temperature),
					"max tokens", integer(m.MaxTokens), "top p", decimal(m.TopP), "frequency penalty", decimal(m.FrequencyPenalty),
					"presence penalty", decimal(m.PresencePenalty), "fetched", asked)
			})
		},
	})
}

func newRegistryUsageCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "usage SESSION", Short: "Show a session's token usage as recorded by the registry", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Example: "  memory-graph registry usage 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			u, err := cli.ReadSession(ctx, c, args[0], func(id string) (*pb.RegistryUsage, error) {
				return c.Registry.Usage(ctx, &pb.RegistryUsageRequest{SessionId: id})
			})
			if err != nil {
				return err
			}
			return c.Out.Show(u, func() string {
				return render.Fields(
					"session", u.GetSessionId(),
					"prompt tokens", integer(&u.PromptTokens),
					"completion tokens", integer(&u.CompletionTokens),
					"total tokens", integer(&u.TotalTokens))
			})
		},
	})
}

// decimal and integer format an optional number. They return "" for an absent one.
func decimal(n *float64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatFloat(*n, 'g', -1, 64)
}

func integer(n *int64) string {
	if n == nil {
		return ""
	}
	return strconv.FormatInt(*n, 10)
}
