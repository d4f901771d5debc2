package program

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (p *program) newSessionCommand() *cobra.Command {
	return p.group("session", "Create, read, close and delete sessions", `  memory-graph session list
  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11`,
		p.newSessionCreateCommand(), p.newSessionGetCommand(), p.newSessionShowCommand(), p.newSessionListCommand(),
		p.newSessionTotalsCommand(), p.newSessionCloseCommand(), p.newSessionDeleteCommand())
}

func sessionFacts(s *pb.Session) string {
	return render.Fields("id", s.GetId(), "state", render.SessionState(s), "created", render.Timestamp(s.GetCreatedAt()), "updated", render.Timestamp(s.GetUpdatedAt()),
		"written by", s.GetWrittenBy(), "metadata", render.KeyValues(s.GetMetadata()))
}

func (p *program) newSessionCreateCommand() *cobra.Command {
	var metadata []string
	return p.client(verb{
		use: "create", short: "Create a session", args: cobra.NoArgs, kind: write,
		example: "  memory-graph session create --metadata user=ada --metadata app=support",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().StringArrayVar(&metadata, "metadata", nil, "key=value, may be repeated")
		},
		run: func(ctx context.Context, c *call, _ []string) error {
			m, err := parsePairs("metadata", metadata)
			if err != nil {
				return err
			}
			return showReply(ctx, c, c.graph.CreateSession, &pb.CreateSessionRequest{Metadata: m}, sessionFacts)
		},
	})
}

func (p *program) newSessionGetCommand() *cobra.Command {
	return p.client(verb{
		use: "get ID", short: "Show a session's state and metadata, without its content", args: cobra.ExactArgs(1),
		example: "  memory-graph session get 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 -o json",
		run: func(ctx context.Context, c *call, args []string) error {
			s, err := readSession(ctx, c, args[0], func(id string) (*pb.Session, error) {
				return c.graph.GetSession(ctx, &pb.GetSessionRequest{SessionId: id})
			})
			if err != nil {
				return err
			}
			return c.out.Show(s, func() string { return sessionFacts(s) })
		},
	})
}

func sessionRows(list *pb.ListSessionsResponse) string {
	rows := make([][]string, 0, len(list.GetSessions()))
	for _, s := range list.GetSessions() {
		rows = append(rows, []string{s.GetId(), render.SessionState(s), render.Timestamp(s.GetCreatedAt()), render.Timestamp(s.GetUpdatedAt()), render.KeyValues(s.GetMetadata())})
	}
	return render.Table([]string{"id", "state", "created", "updated", "metadata"}, rows) + "\n" +
		page(len(rows), list.GetTotalCount(), false, list.GetNextPageToken())
}

// page tells how much of the whole a table shows, and how to get the rest.
func page(shown int, total int64, atLeast bool, next string) string {
	more := ""
	if atLeast {
		more = "at least "
	}
	line := fmt.Sprintf("%d of %s%d", shown, more, total)
	if next != "" {
		line += "; continue with --page-token " + render.Sanitize(next)
	}
	return line
}

func (p *program) newSessionCloseCommand() *cobra.Command {
	return p.client(verb{
		use: "close ID", short: "Close a session, so that it accepts no more prompts", args: cobra.ExactArgs(1), kind: write,
		example: "  memory-graph session close 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11",
		run: func(ctx context.Context, c *call, args []string) error {
			return showReply(ctx, c, c.graph.CloseSession, &pb.CloseSessionRequest{SessionId: args[0]}, sessionFacts)
		},
	})
}

func (p *program) newSessionDeleteCommand() *cobra.Command {
	return p.client(verb{
		use: "delete ID", short: "Delete a session and everything that belongs to it", args: cobra.ExactArgs(1), kind: write,
		example: "  memory-graph session delete 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11",
		run: func(ctx context.Context, c *call, args []string) error {
			if _, err := c.graph.DeleteSession(ctx, &pb.DeleteSessionRequest{SessionId: args[0]}); err != nil {
				return err
			}
			return c.deleted("session", args[0])
		},
	})
}

// deleted confirms a deletion.
func (c *call) deleted(what, id string) error {
	return c.out.ShowValue(map[string]string{"deleted": id}, func() string { return "deleted " + what + " " + render.Sanitize(id) })
}

func (p *program) newSessionShowCommand() *cobra.Command {
	var draw render.TreeOptions
	return p.client(verb{
		use: "show ID", short: "Show a session as a tree", args: cobra.ExactArgs(1),
		long: `Show a session as a tree of prompts, responses and tool calls, with status, duration, agents, templates, token
counts and timestamps. Long texts are truncated to one line unless --full is set.

ID is a session id, a prefix of at least 4 characters that only one session has, or a session_key, which stands for
the newest session with that key.`,
		example: `  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11
  memory-graph session show 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --full | less`,
		flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&draw.Full, "full", false, "do not truncate texts")
			cmd.Flags().BoolVar(&draw.IDs, "ids", false, "show the id of each node")
			cmd.Flags().IntVar(&draw.Width, "width", 0, "line width in columns; 0 means the terminal's width")
		},
		run: func(ctx context.Context, c *call, args []string) error {
			story, err := readSession(ctx, c, args[0], func(id string) (*render.SessionTree, error) {
				return render.FetchSessionTree(ctx, c.conn, id)
			})
			if err != nil {
				return err
			}
			if draw.Width <= 0 {
				draw.Width = c.out.Width
			}
			if c.out.Format == render.FormatTable {
				return c.out.Text(render.DrawSessionTree(story, draw))
			}
			v, err := render.NewSessionDocument(story)
			if err != nil {
				return err
			}
			return c.out.ShowValue(v, nil)
		},
	})
}
