package administer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newAliasCommand(p *cli.Program) *cobra.Command {
	return p.Group("alias", "Choose the span attributes that hold a user, a session, a model or a cost", `  memory-graph alias set --user shop.customer
  memory-graph alias list`, newAliasListCommand(p), newAliasSetCommand(p))
}

func showAliases(c *cli.Call, names *pb.Aliases, err error) error {
	if err != nil {
		return err
	}
	join := func(list []string) string { return cmp.Or(strings.Join(list, ", "), "none") }
	return c.Out.Show(names, func() string {
		text := fmt.Sprintf("user     %s\nsession  %s\nignore   %s\n", join(names.User), join(names.Session), join(names.Ignore))
		if names.Model != nil {
			text += "model    " + join(names.Model.Names) + "\n"
		}
		if names.Cost != nil {
			text += "cost     " + join(names.Cost.Names) + "\n"
		}
		for _, name := range names.NotACall.GetNames() {
			text += "not a call: " + name + "\n"
		}
		return text
	})
}

func newAliasListCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "list", Short: "List the tenant's own attribute names", Args: cobra.NoArgs,
		Example: "  memory-graph alias list",
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			names, err := graphgrpc.NewTraceServiceClient(c.Conn).GetAliases(ctx, &pb.GetAliasesRequest{})
			return showAliases(c, names, err)
		},
	})
}

func newAliasSetCommand(p *cli.Program) *cobra.Command {
	var user, session, ignore, model, cost, notCalls []string
	return p.Client(cli.Verb{
		Use: "set", Short: "Set the tenant's own attribute names", Args: cobra.NoArgs, Kind: cli.Plain,
		Long: `set replaces the lists that you give, and keeps the others; an empty value clears one. A name matches the last words of
a key, also inside metadata, and outranks the built-in names. It applies to the spans that arrive afterwards.
A span whose whole name is in --not-a-call is stored, and does not count as a model call.`,
		Example: `  memory-graph alias set --user shop.customer --session ticket_no,case_no
  memory-graph alias set --model gateway.upstream --cost gateway.usd --not-a-call "cache lookup"`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringSliceVar(&user, "user", nil, "attributes that hold the end user")
			cmd.Flags().StringSliceVar(&session, "session", nil, "attributes that hold the session key")
			cmd.Flags().StringSliceVar(&ignore, "ignore", nil, "attributes never to read as a user or session, even if a built-in name matches")
			cmd.Flags().StringSliceVar(&model, "model", nil, "attributes that hold the model of a call")
			cmd.Flags().StringSliceVar(&cost, "cost", nil, "attributes that hold the cost of a call in USD; 0 in them means unknown")
			cmd.Flags().StringArrayVar(&notCalls, "not-a-call", nil, "the name of a span that is no model call; repeat it for several")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if !slices.ContainsFunc([][]string{user, session, ignore, model, cost, notCalls}, func(list []string) bool { return list != nil }) {
				return cli.Usagef("give --user, --session, --ignore, --model, --cost or --not-a-call")
			}
			traces := graphgrpc.NewTraceServiceClient(c.Conn)
			names, err := traces.GetAliases(ctx, &pb.GetAliasesRequest{})
			if err != nil {
				return err
			}
			for list, given := range map[*[]string][]string{&names.User: user, &names.Session: session, &names.Ignore: ignore} {
				if given != nil {
					*list = given
				}
			}
			names.Model = givenNames(model)
			names.Cost = givenNames(cost)
			names.NotACall = givenNames(notCalls)
			if _, err := traces.SetAliases(ctx, names); err != nil {
				return err
			}
			names, err = traces.GetAliases(ctx, &pb.GetAliasesRequest{}) // with the lists that the request left as they were
			return showAliases(c, names, err)
		},
	})
}

// givenNames returns the list of a flag, or nil if it was not given.
func givenNames(values []string) *pb.AliasNames {
	if values == nil {
		return nil
	}
	return &pb.AliasNames{Names: slices.DeleteFunc(values, func(name string) bool { return name == "" })}
}
