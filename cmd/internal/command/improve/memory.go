package improve

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

func newMemoryCommand(p *cli.Program) *cobra.Command {
	return p.Group("memory", "Store, list and delete the memories of agents",
		`  memory-graph memory put "Prefers green tea" -n users/ada --key drink
  memory-graph memory list -n users
  memory-graph memory delete drink -n users/ada`,
		newMemoryPutCommand(p), newMemoryGetCommand(p), newMemoryListCommand(p, false), newMemoryListCommand(p, true),
		newMemoryNamespacesCommand(p), newMemoryPinCommand(p, true), newMemoryPinCommand(p, false),
		newMemoryDeleteCommand(p), newMemoryExtractCommand(p))
}

func memories(c *cli.Call) graphgrpc.MemoryServiceClient {
	return graphgrpc.NewMemoryServiceClient(c.Conn)
}

// noCondition is the value of --if-version when it is not given.
const noCondition = -1

func addVersionFlag(cmd *cobra.Command, version *int64) {
	cmd.Flags().Int64Var(version, "if-version", noCondition, "fail unless the memory has this version; 0 means that it must not exist")
	cmd.Flags().Lookup("if-version").DefValue = "0" // so that the help shows no default
}

func versionCondition(version int64) *int64 {
	if version == noCondition {
		return nil
	}
	return &version
}

func newMemoryPutCommand(p *cli.Program) *cobra.Command {
	req := &pb.PutMemoryRequest{}
	var isJSON, ifAbsent bool
	var version int64
	var expires, saidAt string
	var metadata []string
	return p.Client(cli.Verb{
		Use: "put VALUE", Short: "Create or replace a memory", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Long: `Create a memory, or replace the one with the same namespace and key. VALUE - reads standard input. Without --key,
a value that the namespace has already is not stored again.`,
		Example: `  memory-graph memory put "Prefers green tea" -n users/ada --user ada --source "$SESSION"
  memory-graph memory put '{"theme": "dark"}' --json -n users/ada --key settings --if-absent --expires 30d
  memory-graph memory put "Prefers coffee now" -n users/ada --supersedes "$MEMORY"`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			cli.AddNamespaceFlag(cmd, &req.Namespace, "namespace")
			addVersionFlag(cmd, &version)
			f.StringVar(&req.Key, "key", "", "key within the namespace (default: the memory's id)")
			f.BoolVar(&isJSON, "json", false, "the value is JSON")
			f.StringVar(&req.User, "user", "", "the user whom it is about, stored as the metadata user_id")
			f.StringArrayVar(&metadata, "metadata", nil, "key=value, by which an erasure can find the memory; may be repeated")
			f.StringArrayVar(&req.SourceIds, "source", nil, "id of a node, session or memory that it was derived from; may be repeated")
			f.StringVar(&req.Supersedes, "supersedes", "", "id of the memory that it corrects")
			f.StringVar(&expires, "expires", "", "lifetime such as 12h or 90d, or a time (default: never)")
			f.StringVar(&saidAt, "said-at", "", "when it was said: a time, a date, or an age such as 7d (default: now)")
			f.BoolVar(&ifAbsent, "if-absent", false, "fail if the key exists")
			f.BoolFunc("pinned", "recall it for every query; if not given, a replaced memory keeps its setting", func(text string) error {
				pinned, err := strconv.ParseBool(text)
				req.Pinned = &pinned
				return err
			})
			cmd.MarkFlagsMutuallyExclusive("if-absent", "if-version")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			if req.Text, err = c.TextOrInput(args[0]); err != nil {
				return err
			}
			if isJSON {
				req.Text, req.Json = "", req.Text
			}
			req.IfVersion = versionCondition(version)
			if ifAbsent {
				req.IfVersion = new(int64)
			}
			if lifetime, err := client.ParseDuration(expires); err == nil && lifetime > 0 {
				req.TtlSeconds = lifetime.Seconds()
			} else if req.ExpiresAt, err = cli.ParseExpiry(expires, c.Now()); err != nil {
				return err
			}
			if req.SaidAt, err = p.ParseTime("said-at", saidAt); err != nil {
				return err
			}
			if req.Metadata, err = cli.ParsePairs("metadata", metadata); err != nil {
				return err
			}
			m, err := memories(c).Put(ctx, req)
			if err != nil {
				return err
			}
			c.PrintWarnings(m.Warnings)
			return c.Out.Show(m, func() string { return render.Memory(m) })
		},
	})
}

const memoryArgumentHelp = "The argument is a key. Without --namespace, a UUID is the id of a memory."

func memoryRef(namespace []string, argument string) *pb.MemoryRef {
	if _, notUUID := graph.CheckSessionID("", argument); namespace == nil && notUUID == nil {
		return &pb.MemoryRef{Id: argument}
	}
	return &pb.MemoryRef{Namespace: namespace, Key: argument}
}

func newMemoryGetCommand(p *cli.Program) *cobra.Command {
	var namespace []string
	return p.Client(cli.Verb{
		Use: "get KEY|ID", Short: "Show a memory", Long: "Show a memory. " + memoryArgumentHelp, Args: cobra.ExactArgs(1),
		Example: "  memory-graph memory get drink -n users/ada",
		Flags:   func(cmd *cobra.Command) { cli.AddNamespaceFlag(cmd, &namespace, "namespace of the key") },
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return cli.ShowReply(ctx, c, memories(c).Get, memoryRef(namespace, args[0]), render.Memory)
		},
	})
}

func newMemoryDeleteCommand(p *cli.Program) *cobra.Command {
	var namespace []string
	var version int64
	return p.Client(cli.Verb{
		Use: "delete KEY|ID", Short: "Delete a memory", Kind: cli.Write, Args: cobra.ExactArgs(1),
		Long:    "Delete a memory and, by key, the superseded memories with that key.\n" + memoryArgumentHelp,
		Example: "  memory-graph memory delete drink -n users/ada",
		Flags: func(cmd *cobra.Command) {
			cli.AddNamespaceFlag(cmd, &namespace, "namespace of the key")
			addVersionFlag(cmd, &version)
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			ref := memoryRef(namespace, args[0])
			ref.IfVersion = versionCondition(version)
			reply, err := memories(c).Delete(ctx, ref)
			if err != nil {
				return err
			}
			return c.Out.Show(reply, func() string { return "deleted memory " + render.Sanitize(render.MemoryPath(namespace, args[0])) })
		},
	})
}

// newMemoryPinCommand returns `pin` or `unpin`.
func newMemoryPinCommand(p *cli.Program, pin bool) *cobra.Command {
	name, short := "pin", "Recall a memory for every query"
	if !pin {
		name, short = "unpin", "Recall a memory only when it is relevant"
	}
	var namespace []string
	return p.Client(cli.Verb{
		Use: name + " KEY|ID", Short: short, Long: short + ". " + memoryArgumentHelp, Kind: cli.Write, Args: cobra.ExactArgs(1),
		Example: "  memory-graph memory " + name + " allergy -n users/ada",
		Flags:   func(cmd *cobra.Command) { cli.AddNamespaceFlag(cmd, &namespace, "namespace of the key") },
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			ref := memoryRef(namespace, args[0])
			batch := &pb.BatchMemoriesRequest{Pins: []*pb.MemoryRef{ref}}
			if !pin {
				batch.Pins, batch.Unpins = nil, batch.Pins
			}
			if _, err := memories(c).Batch(ctx, batch); err != nil {
				return err
			}
			return cli.ShowReply(ctx, c, memories(c).Get, ref, render.Memory)
		},
	})
}

// newMemoryListCommand returns `list`, or `search`, which is a list with words.
func newMemoryListCommand(p *cli.Program, byWords bool) *cobra.Command {
	req := &pb.ListMemoriesRequest{}
	var selection *cli.Selection
	v := cli.Verb{
		Use: "list", Short: "List the memories under a namespace, oldest first", Args: cobra.NoArgs,
		Example: `  memory-graph memory list -n users --filter '{"stars": {"$gte": 4}}'`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			cli.AddNamespaceFlag(cmd, &req.Namespace, "only memories under this prefix")
			f.StringVar(&req.Filter, "filter", "", "JSON object that the JSON value must match")
			selection = p.AddSelectionFlags(f, req)
			f.Lookup("metadata").Usage = "only memories with this key=value; may be repeated"
			f.BoolVar(&req.IncludeSuperseded, "superseded", false, "include superseded memories")
			f.BoolVar(&req.IncludeQuarantined, "quarantined", false, "include memories that a source quarantine withholds")
			f.BoolVar(&req.PinnedOnly, "pinned", false, "only pinned memories")
			f.Int32Var(&req.Limit, "limit", 0, "memories per page; 0 means 100 for list and 10 for search")
			f.StringVar(&req.PageToken, "page-token", "", "continue from the token that the previous page returned")
			if !byWords {
				f.BoolVar(&req.NewestFirst, "newest-first", false, "reverse the order")
			}
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			req.Q = strings.ToValidUTF8(strings.Join(args, " "), " ")
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			reply, err := memories(c).List(ctx, req)
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			return c.Out.Show(reply, func() string { return render.Memories(reply) })
		},
	}
	if byWords {
		v.Use = "search TEXT..."
		v.Short = "Find memories by their words, best first"
		v.Args = cobra.MinimumNArgs(1)
		v.Example = "  memory-graph memory search green tea -n users/ada"
	}
	return p.Client(v)
}

func newMemoryNamespacesCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListNamespacesRequest{}
	return p.Client(cli.Verb{
		Use: "namespaces", Short: "List the namespaces that have memories", Args: cobra.NoArgs,
		Example: "  memory-graph memory namespaces -n users --depth 2",
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			cli.AddNamespaceFlag(cmd, &req.Prefix, "only those with this prefix, in which * is any element")
			f.Var(cli.NamespaceFlag{Value: &req.Suffix}, "suffix", "only those that end with these elements")
			f.Int32Var(&req.MaxDepth, "depth", 0, "truncate namespaces to this many elements")
			f.Int32Var(&req.Limit, "limit", 0, "namespaces per page, up to 1000; 0 means 100")
			f.Int32Var(&req.Offset, "offset", 0, "namespaces to skip")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			return cli.ShowReply(ctx, c, memories(c).ListNamespaces, req, render.Namespaces)
		},
	})
}

func newRecallCommand(p *cli.Program) *cobra.Command {
	req := &pb.RecallRequest{MinRelevance: new(float64)}
	var selection *cli.Selection
	var minRelevance *pflag.Flag
	var sources bool
	return p.Client(cli.Verb{
		Use: "recall TEXT...", Short: "Print the memories and past turns that are relevant to a question", Args: cobra.MinimumNArgs(1),
		Long: `Print the best memories and past turns for a question, as one block for a prompt. If nothing is pinned or
relevant, the output is empty, except with --profile. Without --user, --metadata or --namespace, it reads only
what has no user. TEXT - reads standard input.`,
		Example: `  memory-graph recall "Which tea does Ada like?" -n users/ada --user ada
  memory-graph recall "What do you know about me?" --user ada --profile
  memory-graph recall deploy checklist --max-chars 1000 --sources`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			cli.AddScopeFlag(cmd, &req.Namespace, "only memories under this prefix, and no turns without --user or --metadata")
			selection = p.AddSelectionFlags(f, req)
			f.Lookup("metadata").Usage = "only sessions and memories with this key=value, and under --namespace those without the key; may be repeated"
			f.StringVar(&req.ExcludeSession, "exclude-session", "", "id or session_key of a session to leave out")
			f.BoolVar(&req.MemoriesOnly, "memories-only", false, "leave out past turns")
			f.BoolVar(&req.IncludeExperiments, "include-experiments", false, "also return turns in the environment experiment")
			f.StringArrayVar(&req.ExperimentTraceIds, "experiment-trace", nil,
				"also return an experiment's turns in the trace with this id, or of the call with this call_id; may be repeated")
			f.Int32Var(&req.MaxChars, "max-chars", 0, "size of the block, 200 to 200000; 0 means 4000")
			f.Int32Var(&req.Limit, "limit", 0, "items, up to 100; 0 means 10, or 100 with --fill or --profile")
			f.BoolVar(&req.Profile, "profile", false, "begin with the user's memories, relevant or not; turns get up to half of the block")
			f.BoolVar(&req.RecentMessages, "recent-messages", false, "with --profile, add the user's messages of the last day that a rule has yet to extract")
			f.StringArrayVar(&req.EarlierMessages, "earlier-message", nil, "a message of the user before TEXT, for which memories are ranked too; at most twice")
			f.BoolVar(&req.OmitUuidKeys, "omit-uuid-keys", false, "leave keys that are UUIDs out of the block")
			f.BoolVar(&req.Fill, "fill", false, "use the rest of the block for other memories, newest first")
			f.Float64Var(req.MinRelevance, "min-relevance", 0.15, "leave out items below this relevance, from 0 to 1; by default 0.3 for turns, "+
				"and 0.4 for a match by cues alone and for turns with --profile, which keeps all memories")
			minRelevance = f.Lookup("min-relevance")
			f.BoolVar(&sources, "sources", false, "show a table with the id and relevance of each item")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			if req.Q, err = c.TextOrInput(strings.Join(args, " ")); err != nil {
				return err
			}
			if err := selection.Fill(ctx, c, req); err != nil {
				return err
			}
			if !minRelevance.Changed {
				req.MinRelevance = nil
			}
			for i := range req.ExperimentTraceIds {
				if err := c.ResolveTrace(ctx, &req.ExperimentTraceIds[i]); err != nil {
					return err
				}
			}
			reply, err := memories(c).Recall(ctx, req)
			if err != nil {
				return err
			}
			c.PrintWarnings(reply.Warnings)
			return c.Out.Show(reply, func() string { return render.Recalled(reply, sources) })
		},
	})
}
