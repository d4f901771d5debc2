package program

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (p *program) newRegistryCommand() *cobra.Command {
	return p.group("registry", "Query the model registry that the cluster reports its sessions to",
		`  memory-graph registry status
  memory-graph registry model gpt-4`,
		p.newRegistryStatusCommand(), p.newRegistryModelCommand(), p.newRegistryUsageCommand())
}

func (p *program) newRegistryStatusCommand() *cobra.Command {
	return p.client(verb{
		use: "status", short: "Show the registry's health and the backlog of events to send to it", args: cobra.NoArgs, kind: plain,
		example: "  memory-graph registry status",
		run: func(ctx context.Context, c *call, _ []string) error {
			req := &pb.RegistryStatusRequest{}
			return showReply(ctx, c, c.registry.Status, req, func(r *pb.RegistryStatusResponse) string {
				well := "healthy"
				if !r.GetHealthy() {
					well = r.GetProblem()
				}
				return render.Fields("registry", well, "behind", whole(r.GetBehind())+" events")
			})
		},
	})
}

func (p *program) newRegistryModelCommand() *cobra.Command {
	return p.client(verb{
		use: "model MODEL", short: "Show a model's registry entry", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph registry model gpt-4 -o json",
		run: func(ctx context.Context, c *call, args []string) error {
			req := &pb.RegistryModelRequest{ModelId: args[0]}
			return showReply(ctx, c, c.registry.Model, req, func(m *pb.RegistryModel) string {
				asked := instantText(m.GetAskedAt())
				if m.GetStale() {
					asked += " (cached; the registry is not responding)"
				}
				return render.Fields("model", m.GetModelId(), "version", m.GetVersion(), "provider", m.GetProvider(), "temperature", decimal(m.Temperature),
					"max tokens", integer(m.MaxTokens), "top p", decimal(m.TopP), "frequency penalty", decimal(m.FrequencyPenalty),
					"presence penalty", decimal(m.PresencePenalty), "fetched", asked)
			})
		},
	})
}

func (p *program) newRegistryUsageCommand() *cobra.Command {
	return p.client(verb{
		use: "usage SESSION", short: "Show a session's token usage as recorded by the registry", args: cobra.ExactArgs(1), kind: plain,
		example: "  memory-graph registry usage 0190f3c2-7e1a-7c3b-9d4e-5f6071829304",
		run: func(ctx context.Context, c *call, args []string) error {
			req := &pb.RegistryUsageRequest{SessionId: args[0]}
			return showReply(ctx, c, c.registry.Usage, req, func(u *pb.RegistryUsage) string {
				return render.Fields("session", u.GetSessionId(), "prompt tokens", integer(&u.PromptTokens), "completion tokens", integer(&u.CompletionTokens),
					"total tokens", integer(&u.TotalTokens))
			})
		},
	})
}

// decimal and integer are empty for what was not said.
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
