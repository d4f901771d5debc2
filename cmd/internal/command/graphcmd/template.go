package graphcmd

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newTemplateCommand(p *cli.Program) *cobra.Command {
	return p.Group("template", "Create, list, read and instantiate prompt templates", `  memory-graph template create --name greeting --text "Hey {{name}}, how are you?" --variable name
  memory-graph template list`,
		newTemplateCreateCommand(p), newTemplateListCommand(p), newTemplateGetCommand(p), newTemplateInstantiateCommand(p))
}

func templateDetails(t *pb.TemplateNode) string {
	return render.Fields(append([]string{"id", t.GetId(), "created", render.Timestamp(t.GetCreatedAt())}, render.TemplatePairs(t)...)...)
}

func newTemplateCreateCommand(p *cli.Program) *cobra.Command {
	t := &pb.TemplateNode{}
	var file, parent string
	var variables []string
	return p.Client(cli.Verb{
		Use: "create", Short: "Create a template, from flags or from JSON", Args: cobra.NoArgs, Kind: cli.Write,
		Long: `Create a template, from flags or from JSON. Write variables in the text as {{name}}. A variable declared with
--variable is required and accepts any text; use JSON for defaults, patterns and types.`,
		Example: `  memory-graph template create --name greeting --text "Hey {{name}}, how are you?" --variable name
  memory-graph template create --file greeting.json`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVarP(&file, "file", "f", "", "JSON file with the template; - is standard input; cannot be combined with the other flags")
			_ = cmd.MarkFlagFilename("file")
			f.StringVar(&t.Name, "name", "", "name of the template")
			f.StringVar(&t.TemplateText, "text", "", "the text; - reads standard input")
			f.StringVar(&t.Version, "template-version", "", "MAJOR.MINOR.PATCH; the server's default is 1.0.0")
			f.StringArrayVar(&variables, "variable", nil, "name of a required variable, may be repeated")
			f.StringVar(&parent, "parent", "", "id of the template that this one inherits from")
			cmd.MarkFlagsOneRequired("file", "name")
			cmd.MarkFlagsMutuallyExclusive("file", "name")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) (err error) {
			if file != "" {
				t, err = cli.ReadOne(p, file, func() *pb.TemplateNode { return &pb.TemplateNode{} })
			} else {
				t.TemplateText, err = p.TextOrInput(t.TemplateText)
			}
			if err != nil {
				return err
			}
			for _, v := range variables {
				t.Variables = append(t.Variables, &pb.VariableSpec{Name: v, Required: true})
			}
			if err := c.ResolveNodeIDs(ctx, &parent); err != nil {
				return err
			}
			if parent != "" {
				t.Metadata = map[string]string{"parent_id": parent}
			}
			return cli.ShowReply(ctx, c, c.Graph.CreateTemplate, &pb.CreateTemplateRequest{Template: t}, templateDetails)
		},
	})
}

func newTemplateListCommand(p *cli.Program) *cobra.Command {
	req := &pb.QueryRequest{NodeType: pb.NodeType_NODE_TYPE_TEMPLATE.Enum()}
	return p.Client(cli.Verb{
		Use: "list", Short: "List templates, newest first", Args: cobra.NoArgs,
		Example: "  memory-graph template list --limit 20",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().Int32Var(&req.Limit, "limit", 0, "maximum number of templates, up to 10000; 0 means the server's default")
			cmd.Flags().StringVar(&req.PageToken, "page-token", "", "continue from the token that the previous page returned")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return queryPage(ctx, c, req)
		},
	})
}

func newTemplateGetCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "get ID", Short: "Show a template", Args: cobra.ExactArgs(1),
		Example: "  memory-graph template get 0196fd1e-8c33-7e55-a1b2-6f7a8b9c0d1e",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			n, err := readNode(ctx, c, args[0])
			if err != nil {
				return err
			}
			if n.GetTemplate() == nil {
				return cli.Usagef("%s is a %s, not a template; see it with: memory-graph node get %s", args[0], render.NodeTypeName(n.GetType()), args[0])
			}
			return c.Out.Show(n.GetTemplate(), func() string { return templateDetails(n.GetTemplate()) })
		},
	})
}

func newTemplateInstantiateCommand(p *cli.Program) *cobra.Command {
	req := &pb.InstantiateTemplateRequest{}
	var values []string
	return p.Client(cli.Verb{
		Use: "instantiate ID", Short: "Create a prompt from a template", Args: cobra.ExactArgs(1), Kind: cli.Write,
		Example: `  memory-graph template instantiate 0196fd1e-8c33-7e55-a1b2-6f7a8b9c0d1e \
    --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --var name=Alice`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&req.SessionId, "session", "", "id of the session to add the prompt to")
			cmd.Flags().StringArrayVar(&values, "var", nil, "name=value, may be repeated")
			cli.Require(cmd, "session")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			if req.VariableValues, err = cli.ParsePairs("var", values); err != nil {
				return err
			}
			if err := c.ResolveNodeIDs(ctx, &args[0]); err != nil {
				return err
			}
			req.TemplateId = args[0]
			made, err := c.Graph.InstantiateTemplate(ctx, req)
			if err != nil {
				return err
			}
			warnOfUnfilled(p, made.GetContent(), req.VariableValues)
			return c.Out.Show(made, func() string {
				return render.NodeFields(&pb.Node{Id: made.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, SessionId: made.SessionId, NodeData: &pb.Node_Prompt{Prompt: made}})
			})
		},
	})
}

var placeholderPattern = regexp.MustCompile(`\{\{\s*([\pL\pN_.-]+(?: [\pL\pN_.-]+)*)\s*\}\}`)

// maxPlaceholders bounds the placeholders of a prompt that are checked.
const maxPlaceholders = 100

// warnOfUnfilled names the placeholders that remain in a rendered prompt. One that came with a value is only text.
func warnOfUnfilled(p *cli.Program, prompt string, values map[string]string) {
	given := strings.Join(slices.Collect(maps.Values(values)), "\x00")
	warned := map[string]bool{}
	for _, match := range placeholderPattern.FindAllStringSubmatch(prompt, maxPlaceholders) {
		placeholder, name := match[0], match[1]
		if warned[placeholder] || strings.Contains(given, placeholder) {
			continue
		}
		warned[placeholder] = true
		remedy := "create the template with --variable " + name
		if placeholder != "{{"+name+"}}" {
			remedy = "write {{" + name + "}} without spaces, and " + remedy
		} else if _, hasValue := values[name]; !hasValue {
			remedy = "give --var " + name + "=VALUE; the template must declare that variable"
		}
		fmt.Fprintf(p.Stderr, "warning: the prompt was stored with %q unfilled: %s\n", placeholder, remedy)
	}
}
