package investigate

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// searchFlags are the flags of `search`. Those that need no conversion are read into request.
type searchFlags struct {
	request        *pb.SearchRequest
	selection      *cli.Selection
	types          []string
	explain, index bool
}

func newSearchCommand(p *cli.Program) *cobra.Command {
	f := searchFlags{request: &pb.SearchRequest{}}
	return p.Client(cli.Verb{
		Use: "search TEXT...", Short: "Find prompts, responses, tool calls and templates by their words", Args: cobra.ArbitraryArgs,
		Long: `Find prompts, responses, tool calls and templates by their words, best first. Case, accents and word
endings do not matter. A node matches if it has one of the words; "a phrase in double quotes" is required, -word is
excluded, and word* matches words with that prefix. Put the whole text in single quotes, so that the shell and the flag
parser leave those alone. A path, URL or identifier that matches exactly ranks first. The id of a trace, a call or a node
finds what it names, and with --sessions a session is also found by its title or key.

--after and --before take the same times as in query.`,
		Example: `  memory-graph search refund policy
  memory-graph search '"connection reset" -staging' --type tool --status failed --after 7d
  memory-graph search invoice --sessions --user ada
  memory-graph search 'timeout billing*' --order-by time
  memory-graph search refund --type document --environment production
  memory-graph search --index`,
		Flags: func(cmd *cobra.Command) { f.add(p, cmd) },
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			service := graphgrpc.NewSearchServiceClient(c.Conn)
			if f.index != (len(args) == 0) {
				return cli.Usagef("give either the text to search for, or --index")
			}
			if f.index {
				return cli.ShowReply(ctx, c, service.Status, &pb.SearchStatusRequest{}, render.SearchStatus)
			}
			if err := f.complete(ctx, c, strings.Join(args, " ")); err != nil {
				return err
			}
			reply, err := service.Search(ctx, f.request)
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			bold := p.TerminalWidth() > 0 && p.Getenv("NO_COLOR") == "" && p.Getenv("TERM") != "dumb"
			return c.Out.Show(reply, func() string {
				return render.SearchResults(reply, render.SearchOptions{Width: c.Out.Width, Bold: bold, Explain: f.explain})
			})
		},
	})
}

func (s *searchFlags) add(p *cli.Program, cmd *cobra.Command) {
	f := cmd.Flags()
	r := s.request
	s.selection = p.AddSelectionFlags(f, r)
	f.StringSliceVar(&s.types, "type", nil, "prompt, response, tool, template, memory, document, session, or message for system prompts; may be repeated")
	f.Lookup("model").Usage = "only prompts and responses of this model"
	f.Lookup("agent").Usage = "only what the agent with this name or id handled"
	f.StringVar(&r.Status, "status", "", "only tool calls that are pending, running, success or failed; failed includes model calls")
	f.StringVar(&r.OrderBy, "order-by", "", "relevance (the default), time (newest first) or time_asc; by time, a hit needs every word")
	f.BoolVar(&r.GroupBySession, "sessions", false, "group the hits by session, and match titles and keys too")
	f.BoolVar(&r.WordsOnly, "words-only", false, "do not rank by vectors, even if the server has them")
	f.BoolVar(&r.MatchesOnly, "matches-only", false, "leave out turns that match only through their neighbors")
	f.Int32Var(&r.Limit, "limit", 0, "hits or sessions per page, up to 100; 0 means 10")
	f.StringVar(&r.PageToken, "page-token", "", "continue from the token that the previous page returned")
	f.BoolVar(&s.explain, "explain", false, "show each signal's share of the score")
	f.BoolVar(&s.index, "index", false, "show the state of the node's index instead of searching")
	setting.SetChoices(cmd, "type", "prompt", "response", "tool", "template", "memory", "document", "session", "message")
	setting.SetChoices(cmd, "order-by", "relevance", "time", "time_asc")
}

// complete fills in the fields of the request that need conversion.
func (s *searchFlags) complete(ctx context.Context, c *cli.Call, text string) error {
	r := s.request
	r.Q = strings.ToValidUTF8(text, " ")
	for _, name := range s.types {
		t, err := cli.ParseEnum[pb.NodeType]("node type", "NODE_TYPE_", pb.NodeType_name, name)
		if err != nil {
			return err
		}
		r.Types = append(r.Types, t)
	}
	return s.selection.Fill(ctx, c, r)
}
