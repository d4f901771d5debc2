package improve

import (
	"context"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newPromptCommand(p *cli.Program) *cobra.Command {
	return p.Group("prompt", "Manage the versions and labels of prompts",
		`  memory-graph prompt create greeting --text "Greet {{name}}." --label production
  memory-graph prompt versions greeting`,
		newPromptCreateCommand(p), newPromptGetCommand(p), newPromptListCommand(p), newPromptVersionsCommand(p),
		newPromptDiffCommand(p), newPromptLabelCommand(p), newPromptDeleteCommand(p))
}

func prompts(c *cli.Call) graphgrpc.PromptServiceClient {
	return graphgrpc.NewPromptServiceClient(c.Conn)
}

func newPromptCreateCommand(p *cli.Program) *cobra.Command {
	req := &pb.Prompt{}
	var file string
	return p.Client(cli.Verb{
		Use: "create NAME", Short: "Create a managed prompt, or its next version", Args: cobra.ExactArgs(1), Kind: cli.Write,
		Example: `  memory-graph prompt create greeting --text "Greet {{name}}." --label production
  memory-graph prompt create support --type chat --file messages.json --config-json '{"model": "gpt-4o"}'`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.Text, "text", "", "the text, with {{variables}}; - reads standard input")
			f.StringVarP(&file, "file", "f", "", "file with the text")
			_ = cmd.MarkFlagFilename("file")
			f.StringVar(&req.Type, "type", "text", "text, or chat if the text is a JSON array of messages")
			f.StringVar(&req.ConfigJson, "config-json", "", "JSON for the application, such as the model and its parameters")
			f.StringArrayVar(&req.Labels, "label", nil, "label to move to the new version; may be repeated")
			f.StringArrayVar(&req.Tags, "tag", nil, "tag of the prompt; may be repeated, and replaces the earlier tags")
			f.StringVarP(&req.CommitMessage, "message", "m", "", "why this version was created")
			cmd.MarkFlagsOneRequired("text", "file")
			cmd.MarkFlagsMutuallyExclusive("text", "file")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			req.Name = args[0]
			req.Text, err = p.TextOrInput(req.Text)
			if file != "" {
				var text []byte
				text, err = p.ReadText(file)
				req.Text = string(text)
			}
			if err != nil {
				return err
			}
			return cli.ShowReply(ctx, c, prompts(c).CreatePrompt, req, render.Prompt)
		},
	})
}

func newPromptGetCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "get NAME [VERSION|LABEL]", Short: "Show a version of a prompt, by default the one in production",
		Args: cobra.RangeArgs(1, 2), Example: "  memory-graph prompt get greeting latest",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, prompts(c).GetPrompt, cli.PromptRequest(args...), render.Prompt)
		},
	})
}

func addPromptPageFlags(cmd *cobra.Command, limit *int32, token *string) {
	cmd.Flags().Int32Var(limit, "limit", 0, "entries per page, up to 1000; 0 means 100")
	cmd.Flags().StringVar(token, "page-token", "", "continue from the token that the previous page returned")
}

func newPromptListCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListPromptsRequest{IncludeTemplates: true}
	return p.Client(cli.Verb{
		Use: "list", Short: "List managed prompts, and then the names of templates", Args: cobra.NoArgs,
		Example: "  memory-graph prompt list --label production",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&req.Label, "label", "", "only prompts with this label")
			cmd.Flags().StringVar(&req.Tag, "tag", "", "only prompts with this tag")
			addPromptPageFlags(cmd, &req.Limit, &req.PageToken)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, prompts(c).ListPrompts, req, func(reply *pb.ListPromptsResponse) string {
				return render.Prompts(reply.Prompts) + cli.NextPageText(reply.NextPageToken)
			})
		},
	})
}

func newPromptVersionsCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListPromptVersionsRequest{}
	return p.Client(cli.Verb{
		Use: "versions NAME", Short: "List the versions of a prompt, and the moves of its labels", Args: cobra.ExactArgs(1),
		Example: "  memory-graph prompt versions greeting",
		Flags:   func(cmd *cobra.Command) { addPromptPageFlags(cmd, &req.Limit, &req.PageToken) },
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Name = args[0]
			return cli.ShowReply(ctx, c, prompts(c).ListPromptVersions, req, func(reply *pb.ListPromptVersionsResponse) string {
				return render.PromptVersions(reply) + cli.NextPageText(reply.NextPageToken)
			})
		},
	})
}

func newPromptDiffCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "diff NAME FROM TO", Short: "Compare two versions of a prompt, each given by number or label",
		Args: cobra.ExactArgs(3), Example: "  memory-graph prompt diff greeting production latest",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			both := &pb.ListPromptVersionsResponse{}
			for _, selector := range args[1:] {
				version, err := prompts(c).GetPrompt(ctx, cli.PromptRequest(args[0], selector))
				if err != nil {
					return err
				}
				both.Versions = append(both.Versions, version)
			}
			return c.Out.Show(both, func() string { return render.PromptDiff(both.Versions[0], both.Versions[1]) })
		},
	})
}

func newPromptLabelCommand(p *cli.Program) *cobra.Command {
	var remove bool
	var expected int32
	return p.Client(cli.Verb{
		Use: "label NAME VERSION LABEL...", Short: "Move labels to a version of a prompt", Args: cobra.MinimumNArgs(3),
		Kind: cli.Write, Example: "  memory-graph prompt label greeting 2 production",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&remove, "remove", false, "remove the labels from the version instead")
			cmd.Flags().Int32Var(&expected, "from", -1, "fail unless the labels are now on this version; 0 means on none")
			cmd.MarkFlagsMutuallyExclusive("remove", "from")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req := &pb.LabelPromptRequest{Name: args[0], Version: cli.PromptRequest(args...).GetVersion(), Labels: args[2:]}
			if req.Version <= 0 {
				return cli.Usagef("VERSION must be a number from 1, not %q", args[1])
			}
			if remove {
				req.Labels, req.RemoveLabels = nil, req.Labels
			}
			if expected >= 0 {
				req.ExpectedVersion = &expected
			}
			return cli.ShowReply(ctx, c, prompts(c).LabelPrompt, req, render.Prompt)
		},
	})
}

func newPromptDeleteCommand(p *cli.Program) *cobra.Command {
	var all bool
	return p.Client(cli.Verb{
		Use: "delete NAME [VERSION|LABEL]", Short: "Delete a version of a prompt, or all of them", Args: cobra.RangeArgs(1, 2),
		Kind: cli.Write, Example: "  memory-graph prompt delete greeting 1\n  memory-graph prompt delete greeting --all",
		Flags: func(cmd *cobra.Command) { cmd.Flags().BoolVar(&all, "all", false, "delete every version") },
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if all != (len(args) == 1) {
				return cli.Usagef("give either a version or --all")
			}
			return cli.ShowReply(ctx, c, prompts(c).DeletePrompt, cli.PromptRequest(args...), func(*emptypb.Empty) string {
				return "deleted prompt " + render.Sanitize(strings.Join(args, " "))
			})
		},
	})
}
