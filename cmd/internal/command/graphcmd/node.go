package graphcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func newNodeCommand(p *cli.Program) *cobra.Command {
	return p.Group("node", "Create, read, update and delete nodes", `  memory-graph node get 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11
  memory-graph node add-prompt --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --content "What is a heron?"`,
		newNodeCreateCommand(p), newNodeGetCommand(p), newNodeUpdateCommand(p), newNodeDeleteCommand(p),
		newAddPromptCommand(p), newAddResponseCommand(p), newAddToolCommand(p))
}

func newNode() *pb.Node { return &pb.Node{} }

func newNodeCreateCommand(p *cli.Program) *cobra.Command {
	var file string
	return p.Client(cli.Verb{
		Use: "create", Short: "Create nodes from JSON: one object, or an array that is created atomically",
		Args: cobra.NoArgs, Kind: cli.Write,
		Example: `  echo '{"agent": {"name": "planner", "role": "plans"}}' | memory-graph node create
  memory-graph node create --file nodes.json`,
		Flags: func(cmd *cobra.Command) { cli.AddFileFlag(cmd, &file, "a node or an array of nodes") },
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			nodes, list, err := cli.ReadMessages(p, file, newNode)
			if err != nil {
				return err
			}
			if list {
				req := &pb.BatchCreateNodesRequest{Nodes: nodes}
				return cli.ShowReply(ctx, c, c.Graph.BatchCreateNodes, req, func(made *pb.BatchCreateNodesResponse) string {
					return render.NodeTable(made.GetNodes())
				})
			}
			return cli.ShowReply(ctx, c, c.Graph.CreateNode, &pb.CreateNodeRequest{Node: nodes[0]}, render.NodeFields)
		},
	})
}

func newNodeGetCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "get ID…", Short: "Show nodes of any type", Args: cobra.MinimumNArgs(1),
		Long: `Show nodes of any type. With one id, show all fields, and fail if the node does not exist. With several ids,
list the nodes that exist. A single ID may also be a call_id, a session's prefix or key, or a name.`,
		Example: `  memory-graph node get 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11
  memory-graph node get one two three -o json`,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if len(args) == 1 {
				n, err := readNode(ctx, c, args[0])
				if err != nil {
					return err
				}
				return c.Out.Show(n, func() string { return render.NodeFields(n) })
			}
			ids := make([]*string, len(args))
			for i := range args {
				ids[i] = &args[i]
			}
			if err := c.ResolveNodeIDs(ctx, ids...); err != nil {
				return err
			}
			found := &pb.BatchGetNodesResponse{}
			for some := range slices.Chunk(args, render.PageSize) {
				nodes, err := render.BatchGetNodes(ctx, c.Graph, some)
				if err != nil {
					return err
				}
				found.Nodes = append(found.Nodes, nodes...)
			}
			reportMissing(c, args, found.Nodes)
			return c.Out.Show(found, func() string { return render.NodeTable(found.GetNodes()) })
		},
	})
}

// readNode returns the node that a reference names.
func readNode(ctx context.Context, c *cli.Call, ref string) (*pb.Node, error) {
	return cli.ReadReference(ctx, c, ref, cli.NodeTarget, func(id string) (*pb.Node, error) {
		return c.Graph.GetNode(ctx, &pb.GetNodeRequest{NodeId: id})
	})
}

// reportMissing names the requested ids that are not among the nodes.
func reportMissing(c *cli.Call, ids []string, nodes []*pb.Node) {
	found := make(map[string]bool, len(nodes))
	for _, n := range nodes {
		found[n.GetId()] = true
	}
	for _, id := range ids {
		if !found[id] {
			fmt.Fprintf(c.Stderr, "not found: %s\n", render.Sanitize(id))
		}
	}
}

func newNodeUpdateCommand(p *cli.Program) *cobra.Command {
	var file string
	var expected uint64
	return p.Client(cli.Verb{
		Use: "update", Short: "Replace the data of a node from JSON", Args: cobra.NoArgs, Kind: cli.Write,
		Long: `Replace the data of the node whose id is in the JSON input. Its type, parents and timestamps do not change.
With --expected-revision, the update succeeds only if the node is still at that revision (compare-and-set).`,
		Example: `  memory-graph node get planner -o json | sed 's/idle/busy/' | memory-graph node update`,
		Flags: func(cmd *cobra.Command) {
			cli.AddFileFlag(cmd, &file, "the node")
			cmd.Flags().Uint64Var(&expected, "expected-revision", 0, "update only if the node is at this revision; 0 means any")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			n, err := cli.ReadOne(p, file, newNode)
			if err != nil {
				return err
			}
			req := &pb.UpdateNodeRequest{Node: n}
			if expected > 0 {
				req.ExpectedRevision = &expected
			}
			if n, err = c.Graph.UpdateNode(ctx, req); err != nil {
				return err
			}
			return c.Out.Show(n, func() string { return render.NodeFields(n) })
		},
	})
}

func newNodeDeleteCommand(p *cli.Program) *cobra.Command {
	var cascade bool
	return p.Client(cli.Verb{
		Use: "delete ID", Short: "Delete a node with its edges", Args: cobra.ExactArgs(1), Kind: cli.Write,
		Example: "  memory-graph node delete 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --cascade",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&cascade, "cascade", false, "also delete its responses and tool calls")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			if err := c.ResolveNodeIDs(ctx, &args[0]); err != nil {
				return err
			}
			if cascade {
				ctx = metadata.AppendToOutgoingContext(ctx, cli.KeyCascade, "true")
			}
			if _, err := c.Graph.DeleteNode(ctx, &pb.DeleteNodeRequest{NodeId: args[0]}); err != nil {
				return err
			}
			return c.Deleted("node", args[0])
		},
	})
}

func newAddPromptCommand(p *cli.Program) *cobra.Command {
	req := &pb.AddPromptRequest{}
	meta := &pb.PromptMetadata{}
	var custom, tools []string
	return p.Client(cli.Verb{
		Use: "add-prompt", Short: "Add a prompt to a session", Args: cobra.NoArgs, Kind: cli.Write,
		Example: `  memory-graph node add-prompt --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --content "What is a heron?"
  memory-graph node add-prompt --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11 --content - --model gpt-4 < question.txt`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.SessionId, "session", "", "id of the session")
			f.StringVar(&req.Content, "content", "", "the text; - reads standard input")
			f.StringVar(&meta.Model, "model", "", "name of the model")
			f.Float64Var(&meta.Temperature, "temperature", 0.7, "sampling temperature")
			f.StringArrayVar(&tools, "tool", nil, "name of a tool that the model may call, may be repeated")
			f.StringArrayVar(&custom, "custom", nil, "key=value, may be repeated")
			cli.Require(cmd, "session", "content")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) (err error) {
			if meta.Custom, err = cli.ParsePairs("custom", custom); err != nil {
				return err
			}
			if req.Content, err = p.TextOrInput(req.Content); err != nil {
				return err
			}
			meta.ToolsAvailable = tools
			req.Metadata = meta
			return cli.ShowReply(ctx, c, c.Graph.AddPrompt, req, func(made *pb.PromptNode) string {
				return render.NodeFields(&pb.Node{Id: made.Id, Type: pb.NodeType_NODE_TYPE_PROMPT, SessionId: made.SessionId, NodeData: &pb.Node_Prompt{Prompt: made}})
			})
		},
	})
}

func newAddResponseCommand(p *cli.Program) *cobra.Command {
	req := &pb.AddResponseRequest{TokenUsage: &pb.TokenUsage{}}
	meta := &pb.ResponseMetadata{}
	var custom []string
	return p.Client(cli.Verb{
		Use: "add-response", Short: "Add a response to a prompt", Args: cobra.NoArgs, Kind: cli.Write,
		Example: `  memory-graph node add-response --prompt 0196fd1e-8c30-7b11-8a44-2f1d9b7c0a52 --content "A wading bird." \
    --model gpt-4 --prompt-tokens 12 --completion-tokens 5 --latency-ms 640`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&req.PromptId, "prompt", "", "id of the prompt")
			f.StringVar(&req.Content, "content", "", "the text, may be empty; - reads standard input")
			f.Int64Var(&req.TokenUsage.PromptTokens, "prompt-tokens", 0, "number of prompt tokens")
			f.Int64Var(&req.TokenUsage.CompletionTokens, "completion-tokens", 0, "number of completion tokens")
			f.Int64Var(&req.TokenUsage.TotalTokens, "total-tokens", 0, "total number of tokens (default: the sum)")
			f.StringVar(&meta.Model, "model", "", "name of the model")
			f.StringVar(&meta.FinishReason, "finish-reason", "", "why the model stopped")
			f.Int64Var(&meta.LatencyMs, "latency-ms", 0, "response latency, in milliseconds")
			f.StringArrayVar(&custom, "custom", nil, "key=value, may be repeated")
			cli.Require(cmd, "prompt")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) (err error) {
			if meta.Custom, err = cli.ParsePairs("custom", custom); err != nil {
				return err
			}
			if req.Content, err = p.TextOrInput(req.Content); err != nil {
				return err
			}
			if err := c.ResolveNodeIDs(ctx, &req.PromptId); err != nil {
				return err
			}
			req.Metadata = meta
			return cli.ShowReply(ctx, c, c.Graph.AddResponse, req, func(made *pb.ResponseNode) string {
				return render.NodeFields(&pb.Node{Id: made.Id, Type: pb.NodeType_NODE_TYPE_RESPONSE, NodeData: &pb.Node_Response{Response: made}})
			})
		},
	})
}

func newAddToolCommand(p *cli.Program) *cobra.Command {
	tool := &pb.ToolInvocationNode{}
	var result, failure string
	var custom []string
	return p.Client(cli.Verb{
		Use: "add-tool", Short: "Add a tool call to a response", Args: cobra.NoArgs, Kind: cli.Write,
		Example: `  memory-graph node add-tool --response 0196fd1e-8c31-7c05-9d10-6b3e2a1f4c77 --name search \
    --parameters '{"query":"heron"}' --status success --result '["Ardea cinerea"]' --duration-ms 120`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.StringVar(&tool.ResponseId, "response", "", "id of the response")
			f.StringVar(&tool.ToolName, "name", "", "name of the tool")
			f.StringVar(&tool.Parameters, "parameters", "", "arguments of the call, JSON by convention; - reads standard input")
			f.StringVar(&tool.Status, "status", "", "pending, running, success or failed")
			f.StringVar(&result, "result", "", "what the tool returned")
			f.StringVar(&failure, "error", "", "why the tool failed")
			f.Int64Var(&tool.DurationMs, "duration-ms", 0, "duration of the call, in milliseconds")
			f.Int32Var(&tool.RetryCount, "retries", 0, "number of retries")
			f.StringArrayVar(&custom, "metadata", nil, "key=value, may be repeated")
			cli.Require(cmd, "response", "name")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) (err error) {
			if tool.Metadata, err = cli.ParsePairs("metadata", custom); err != nil {
				return err
			}
			if tool.Parameters, err = p.TextOrInput(tool.Parameters); err != nil {
				return err
			}
			if result != "" {
				tool.Result = &result
			}
			if failure != "" {
				tool.Error = &failure
			}
			if err := c.ResolveNodeIDs(ctx, &tool.ResponseId); err != nil {
				return err
			}
			req := &pb.AddToolInvocationRequest{ToolInvocation: tool}
			return cli.ShowReply(ctx, c, c.Graph.AddToolInvocation, req, func(made *pb.ToolInvocationNode) string {
				return render.NodeFields(&pb.Node{Id: made.Id, Type: pb.NodeType_NODE_TYPE_TOOL_INVOCATION, NodeData: &pb.Node_ToolInvocation{ToolInvocation: made}})
			})
		},
	})
}
