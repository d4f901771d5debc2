package improve

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newMemoryExtractCommand(p *cli.Program) *cobra.Command {
	req := &pb.ExtractMemoriesRequest{}
	var isKey bool
	return p.Client(cli.Verb{
		Use: "extract SESSION", Short: "Store the facts that a user stated in a session", Kind: cli.Upload, Args: cobra.ExactArgs(1),
		Long: `Ask the server's extraction model for the facts in the user's messages of a session, and store those that quote a
message. Messages that were read before are skipped. SESSION is an id or a session key.`,
		Example: `  memory-graph memory extract chat-42 -n 'users/{user_id}' --dry-run
  memory-graph memory extract "$SESSION" -n users/ada`,
		Flags: func(cmd *cobra.Command) {
			cli.AddNamespaceFlag(cmd, &req.Namespace, "namespace, in which {KEY} is that metadata of the session (default: by the server's rules)")
			cmd.Flags().StringVar(&req.InstructionsPrompt, "instructions", "", "name of a managed prompt that says what to remember (default: the rule's, without --namespace)")
			cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show the facts of the next batch of messages, and store none")
			cmd.Flags().BoolVar(&req.IncludeExperiments, "include-experiments", false, "also read messages in the environment experiment")
			cmd.Flags().BoolVar(&isKey, "key", false, "SESSION is a session key, although it looks like an id")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if _, notID := graph.CheckSessionID("", args[0]); notID != nil || isKey {
				req.SessionKey = args[0]
			} else {
				req.SessionId = args[0]
			}
			all, err := extractAll(ctx, c, req)
			if all == nil {
				return err
			}
			c.PrintWarnings(all.Warnings)
			draw := func() string { return render.Extracted(all, readForgotten(ctx, c, all.ForgottenIds), req.DryRun) }
			return errors.Join(c.Out.Show(all, draw), err)
		},
	})
}

// readForgotten returns the memories that an extraction has forgotten, by their ids. If a read fails, it warns.
func readForgotten(ctx context.Context, c *cli.Call, ids []string) map[string]*pb.Memory {
	const idsPerRead = 100
	found := map[string]*pb.Memory{}
	for chunk := range slices.Chunk(ids, idsPerRead) {
		req := &pb.BatchGetMemoriesRequest{}
		for _, id := range chunk {
			req.Refs = append(req.Refs, &pb.MemoryRef{Id: id})
		}
		reply, err := memories(c).BatchGet(ctx, req)
		if err != nil {
			c.PrintWarnings([]string{"cannot read the texts of the forgotten memories: " + err.Error()})
			break
		}
		for _, m := range reply.Memories {
			found[m.Id] = m
		}
	}
	return found
}

// extractAll repeats a request until the session has no more to read, and joins the replies. After an error it also returns
// what was stored until then.
func extractAll(ctx context.Context, c *cli.Call, req *pb.ExtractMemoriesRequest) (all *pb.ExtractMemoriesResponse, err error) {
	for all == nil || all.More && !req.DryRun {
		reply, err := memories(c).Extract(ctx, req)
		if err != nil {
			return all, err
		}
		reply.Memories = append(all.GetMemories(), reply.Memories...)
		reply.Rejected = append(all.GetRejected(), reply.Rejected...)
		reply.ForgottenIds = append(all.GetForgottenIds(), reply.ForgottenIds...)
		reply.Warnings = slices.Compact(append(all.GetWarnings(), reply.Warnings...))
		all = reply
	}
	return all, nil
}
