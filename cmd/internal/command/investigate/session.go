package investigate

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newSessionCommand(p *cli.Program) *cobra.Command {
	return p.Group("session", "Create, read, close and delete sessions", `  memory-graph session list
  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11`,
		newSessionCreateCommand(p), newSessionGetCommand(p), newSessionShowCommand(p), newSessionListCommand(p),
		newSessionTotalsCommand(p), newSessionCloseCommand(p), newSessionDeleteCommand(p))
}

func sessionDetails(s *pb.Session) string {
	return render.Fields(
		"id", s.GetId(),
		"state", render.SessionState(s),
		"created", render.Timestamp(s.GetCreatedAt()),
		"updated", render.Timestamp(s.GetUpdatedAt()),
		"written by", s.GetWrittenBy(), "metadata", render.KeyValues(s.GetMetadata()))
}

func newSessionCreateCommand(p *cli.Program) *cobra.Command {
	var metadata []string
	return p.Client(cli.Verb{
		Use: "create", Short: "Create a session", Args: cobra.NoArgs, Kind: cli.Write,
		Example: "  memory-graph session create --metadata user_id=ada --metadata app=support",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().StringArrayVar(&metadata, "metadata", nil, "key=value, may be repeated")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			m, err := cli.ParsePairs("metadata", metadata)
			if err != nil {
				return err
			}
			return cli.ShowReply(ctx, c, c.Graph.CreateSession, &pb.CreateSessionRequest{Metadata: m}, sessionDetails)
		},
	})
}

func newSessionGetCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "get ID", Short: "Show a session's state and metadata, without its content", Args: cobra.ExactArgs(1),
		Example: "  memory-graph session get 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 -o json",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			s, err := cli.ReadSession(ctx, c, args[0], func(id string) (*pb.Session, error) {
				return c.Graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
			})
			if err != nil {
				return err
			}
			return c.Out.Show(s, func() string { return sessionDetails(s) })
		},
	})
}

func sessionRows(list *pb.ListSessionsResponse) string {
	rows := make([][]string, 0, len(list.GetSessions()))
	for _, s := range list.GetSessions() {
		rows = append(rows, []string{
			s.GetId(), render.SessionState(s), render.Timestamp(s.GetCreatedAt()), render.Timestamp(s.GetUpdatedAt()),
			render.KeyValues(s.GetMetadata()),
		})
	}
	return render.Table([]string{"id", "state", "created", "updated", "metadata"}, rows) + "\n" +
		cli.PageText(len(rows), list.GetTotalCount(), false, list.GetNextPageToken())
}

func newSessionCloseCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "close ID", Short: "Close a session, so that it accepts no more prompts", Args: cobra.ExactArgs(1), Kind: cli.Write,
		Example: "  memory-graph session close 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, c.Graph.CloseSession, &pb.CloseSessionRequest{SessionId: args[0]}, sessionDetails)
		},
	})
}

func newSessionDeleteCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "delete ID", Short: "Delete a session and everything that belongs to it", Args: cobra.ExactArgs(1), Kind: cli.Write,
		Example: "  memory-graph session delete 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if _, err := c.Graph.DeleteSession(ctx, &pb.DeleteSessionRequest{SessionId: args[0]}); err != nil {
				return err
			}
			return c.Deleted("session", args[0])
		},
	})
}

func newSessionShowCommand(p *cli.Program) *cobra.Command {
	var draw render.TreeOptions
	return p.Client(cli.Verb{
		Use: "show ID", Short: "Show a session as a tree or a diagram", Args: cobra.ExactArgs(1),
		Long: `Show a session as a tree of prompts, responses and tool calls, with status, duration, agents, templates, token
counts and timestamps. Long texts are truncated to one line unless --full is set.

With -o dot or -o mermaid, print the session's graph with all its edges: also its system prompts, documents and
memories, and every stored edge but BELONGS_TO. A dotted arrow is an id that a record keeps.

ID is a session id, a prefix of at least 4 characters that only one session has, or a session_key, which stands for
the newest session with that key.`,
		Example: `  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11
  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --full | less
  memory-graph session show ticket-4711 -o dot | dot -Tsvg > session.svg`,
		Formats: []render.Format{render.FormatDOT, render.FormatMermaid},
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&draw.Full, "full", false, "do not truncate texts")
			cmd.Flags().BoolVar(&draw.IDs, "ids", false, "show the id of each node")
			cmd.Flags().IntVar(&draw.Width, "width", 0, "line width in columns; 0 means the terminal's width")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if c.Out.Format == render.FormatDOT || c.Out.Format == render.FormatMermaid {
				return showSessionGraph(ctx, c, args[0])
			}
			story, err := cli.ReadSession(ctx, c, args[0], func(id string) (*render.SessionTree, error) {
				return render.FetchSessionTree(ctx, c.Conn, id)
			})
			if err != nil {
				return err
			}
			if draw.Width <= 0 {
				draw.Width = c.Out.Width
			}
			if c.Out.Format == render.FormatTable {
				return c.Out.Text(render.DrawSessionTree(story, draw))
			}
			v, err := render.NewSessionDocument(story)
			if err != nil {
				return err
			}
			return c.Out.ShowValue(v, nil)
		},
	})
}

func showSessionGraph(ctx context.Context, c *cli.Call, ref string) error {
	g, err := cli.ReadSession(ctx, c, ref, func(id string) (*render.SessionGraph, error) {
		return render.FetchSessionGraph(ctx, c.Conn, id)
	})
	if err != nil {
		return err
	}
	text, warnings := g.Diagram(c.Out.Format)
	c.PrintWarnings(warnings)
	return c.Out.Text(text)
}
