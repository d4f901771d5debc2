package improve

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func newScoreCommand(p *cli.Program) *cobra.Command {
	return p.Group("score", "Rate answers, and find the causes of low scores",
		`  memory-graph score put helpful 0 --call-id chatcmpl-9 --comment "Outdated policy"
  memory-graph score list --name helpful --after 7d
  memory-graph score sources helpful`,
		newScorePutCommand(p), newScoreGetCommand(p), newScoreListCommand(p), newScoreDeleteCommand(p), newScoreSourcesCommand(p),
		newScoreDefineCommand(p), newScoreDefinitionsCommand(p), newScoreUndefineCommand(p), newScoreFoldCommand(p), newScoreRunCommand(p),
		newScoreWatchCommand(p), newScoreRulesCommand(p), newScoreUnwatchCommand(p))
}

func scores(c *cli.Call) graphgrpc.ScoreServiceClient { return graphgrpc.NewScoreServiceClient(c.Conn) }

func addScoreTargetFlags(cmd *cobra.Command, s *pb.Score) {
	f := cmd.Flags()
	f.StringVar(&s.ResponseId, "response", "", "id of a response")
	f.StringVar(&s.CallId, "call-id", "", "call_id that a response was recorded with")
	f.StringVar(&s.SessionKey, "session-key", "", "session_key of a session")
	f.StringVar(&s.TraceId, "trace", "", "id of a trace")
	f.StringVar(&s.SpanId, "span", "", "id of a span of that trace")
	f.StringVar(&s.RunId, "run", "", "id or name of a dataset run")
	f.StringVar(&s.Source, "source", "", "who or what gave the score, such as user or eval")
}

// parseScoreValue reads a number or a boolean, unless the data type asks for a text.
func parseScoreValue(text, dataType string) *structpb.Value {
	switch number, err := strconv.ParseFloat(text, 64); {
	case !slices.Contains([]string{"", "numeric", "boolean"}, strings.ToLower(dataType)):
	case err == nil:
		return structpb.NewNumberValue(number)
	case strings.EqualFold(text, "true") || strings.EqualFold(text, "false"):
		return structpb.NewBoolValue(strings.EqualFold(text, "true"))
	}
	return structpb.NewStringValue(text)
}

func newScorePutCommand(p *cli.Program) *cobra.Command {
	req := &pb.Score{}
	return p.Client(cli.Verb{
		Use: "put NAME VALUE", Short: "Create or replace a score", Kind: cli.Write, Args: cobra.ExactArgs(2),
		Long: `Score a response, a trace, a session or a dataset run. VALUE is a number, true, false or a label; put -- before
a negative number. A score whose target has not been recorded waits for it for 24 hours.`,
		Example: `  memory-graph score put helpful true --call-id chatcmpl-9 --id vote-17 --source user
  memory-graph score put tone rude --session-key chat-42`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			addScoreTargetFlags(cmd, req)
			f.StringVar(&req.SessionId, "session", "", "a session: its id, a unique prefix, or a session_key for the newest with that key")
			f.StringVar(&req.Id, "id", "", "id of the score; a known id replaces that score (default: a new id)")
			f.StringVar(&req.Comment, "comment", "", "the reason for the score")
			f.StringVar(&req.DataType, "type", "", "numeric, boolean, categorical, text or correction (default: by the value)")
			targets := []string{"response", "call-id", "session", "session-key", "trace", "run"}
			cmd.MarkFlagsOneRequired(targets...)
			cmd.MarkFlagsMutuallyExclusive(targets...)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Name = args[0]
			req.Value = parseScoreValue(args[1], req.DataType)
			if err := c.ResolveNodeIDs(ctx, &req.ResponseId); err != nil {
				return err
			}
			if req.SessionId != "" {
				id, err := cli.ReadSession(ctx, c, req.SessionId, func(id string) (string, error) { return id, nil })
				if err != nil {
					return err
				}
				req.SessionId = id
			}
			return cli.ShowReply(ctx, c, scores(c).Put, req, render.Score)
		},
	})
}

func newScoreGetCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "get ID", Short: "Show a score", Args: cobra.ExactArgs(1), Example: "  memory-graph score get vote-17",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, scores(c).Get, &pb.ScoreRequest{Id: args[0]}, render.Score)
		},
	})
}

func newScoreDeleteCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "delete ID", Short: "Delete a score", Kind: cli.Write, Args: cobra.ExactArgs(1), Example: "  memory-graph score delete vote-17",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, scores(c).Delete, &pb.ScoreRequest{Id: args[0]}, func(*emptypb.Empty) string {
				return "deleted score " + render.Sanitize(args[0])
			})
		},
	})
}

func newScoreListCommand(p *cli.Program) *cobra.Command {
	req, of := &pb.ListScoresRequest{}, &pb.Score{}
	var all bool
	var selection *cli.Selection
	return p.Client(cli.Verb{
		Use: "list", Short: "List scores, last stored first", Args: cobra.NoArgs, Formats: []render.Format{render.FormatCSV},
		Example: "  memory-graph score list --name helpful --user ada --after yesterday -o csv",
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			addScoreTargetFlags(cmd, of)
			for _, name := range []string{"response", "trace", "span"} {
				f.Lookup(name).Usage += ", or a call_id"
			}
			selection = p.AddSelectionFlags(f, req)
			f.Int32Var(&req.Limit, "limit", 0, "scores per page, up to 1000; 0 means 100")
			f.StringVar(&req.PageToken, "page-token", "", "continue from the token that the previous page returned")
			cli.AddAllFlag(f, &all)
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			if err := resolveScoreTarget(ctx, c, of); err != nil {
				return err
			}
			cli.CopyFields(req, of)
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := cli.ReadList(ctx, c, scores(c).List, req, all)
			if err != nil {
				return err
			}
			if c.Out.Format != render.FormatCSV {
				return c.Out.Show(reply, func() string { return render.Scores(reply) })
			}
			if reply.NextPageToken != "" {
				c.PrintWarnings([]string{"there are more scores: --page-token " + reply.NextPageToken})
			}
			return c.Out.CSV(render.ScoreCSV(reply.Scores))
		},
	})
}

func resolveScoreTarget(ctx context.Context, c *cli.Call, s *pb.Score) error {
	if err := cmp.Or(c.ResolveResponse(ctx, &s.ResponseId), c.ResolveTrace(ctx, &s.TraceId)); err != nil {
		return err
	}
	return c.ResolveSpan(ctx, s.TraceId, &s.SpanId)
}

// defaultSources is the limit that the server applies to a request without one.
const defaultSources = 20

func newScoreSourcesCommand(p *cli.Program) *cobra.Command {
	req := &pb.ScoreSourcesRequest{}
	var selection *cli.Selection
	return p.Client(cli.Verb{
		Use: "sources NAME", Short: "List the documents, memories and prompt versions behind low scores", Args: cobra.ExactArgs(1),
		Long: `List the documents, memories and prompt versions that the low-scored answers were given, with their counts among
the other scored answers. Sources typical of low scores come first. A source that is not marked as beyond chance may be
a coincidence. The score's definition says which answers are low. Without one or a flag, they are those whose mean is in
the lower half of the scale.`,
		Example: `  memory-graph score sources helpful --after 7d --time-of call
  memory-graph score sources hallucination --above 0.5
  memory-graph score sources tone --label rude`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			selection = p.AddSelectionFlags(f, req, "name")
			f.StringVar(&req.TimeOf, "time-of", "", "what --after and --before apply to: score, the default, for when it was given, or call")
			f.Func("below", "an answer is low if its mean is below this `number`", optionalNumber(&req.Below))
			f.Func("above", "an answer is low if its mean is above this `number`", optionalNumber(&req.Above))
			f.StringArrayVar(&req.Labels, "label", nil, "an answer is low if it has this label; may be repeated")
			f.Int32Var(&req.Limit, "limit", 0, "sources to show, up to 1000; 0 means 20")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			req.Name = args[0]
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := scores(c).Sources(ctx, req)
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			if reply.Assumption != "" {
				c.PrintWarnings([]string{reply.Assumption})
			}
			if limit := cmp.Or(int(req.Limit), defaultSources); len(reply.Sources) == limit {
				c.PrintWarnings([]string{fmt.Sprintf("the list stops at %s; raise --limit to see any others",
					plural.Count(limit, "source"))})
			}
			return c.Out.Show(reply, func() string { return render.ScoreSources(reply) })
		},
	})
}

// optionalNumber returns the parser of a flag that sets a field.
func optionalNumber(field **float64) func(string) error {
	return func(text string) error {
		number, err := strconv.ParseFloat(text, 64)
		*field = &number
		return err
	}
}
