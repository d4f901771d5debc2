package start

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/localserver"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

const (
	maxMemoryFileBytes = 256 << 20
	// maxHookQueryBytes is the limit of a recall's query.
	maxHookQueryBytes = 65_536
	hookTimeout       = 10 * time.Second
	localStartTimeout = time.Minute
)

func newMCPCommand(p *cli.Program) *cobra.Command {
	var tools []string
	cmd := mcpClient(p, &cobra.Command{
		Use: "mcp", Short: "Serve memory or recorded calls to an agent over the Model Context Protocol", Args: cobra.NoArgs,
		Long: `mcp speaks the Model Context Protocol on standard input and output. Its tools are remember, recall, list_memories,
get_session, why and forget, and the nine of @modelcontextprotocol/server-memory. With --tools investigate it has
read-only tools for recorded calls instead: changes, traces, trace, context, search, usage, runs and compare.

Unless --address or ` + cli.AddressVariable + ` names a server, it uses a local one that is private to this user. The first
mcp command starts that server in the background, and it stops after the last one has exited. On any other
server, tools that get no user, metadata or namespace read only what has no user.`,
		Example: `  claude mcp add memory -- memory-graph mcp --local-embeddings
  memory-graph mcp --namespace projects/shop
  memory-graph mcp --tools investigate --address 127.0.0.1:50051
  memory-graph mcp --address graph.example.com:50051 --tls --api-key-file ~/.config/graph.key`,
	}, func(ctx context.Context, b *rpc.MCPBridge, _ []string) error {
		if p.Getenv("MEMORY_FILE_PATH") != "" {
			fmt.Fprintln(p.Stderr, "warning: MEMORY_FILE_PATH is ignored; load that file once with memory-graph mcp import")
		}
		b.Tools = tools
		return b.Serve(ctx, p.Version, p.Stdin, p.Stdout)
	})
	cmd.Flags().StringSliceVar(&tools, "tools", []string{"memory"}, "sets of tools to offer: memory, investigate, or both with a comma")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		isUnknown := func(name string) bool { return name != "memory" && name != "investigate" }
		if len(tools) == 0 || slices.ContainsFunc(tools, isUnknown) {
			return cli.Usagef("--tools must be memory, investigate or both, not %.80q", strings.Join(tools, ","))
		}
		return nil
	}
	cmd.AddCommand(newMCPImportCommand(p), newMCPHookCommand(p), newMCPOpenCommand(p), newMCPLocalServerCommand(p))
	return cmd
}

func newMCPImportCommand(p *cli.Program) *cobra.Command {
	var includeErased bool
	cmd := mcpClient(p, &cobra.Command{
		Use: "import FILE", Short: "Import the file of @modelcontextprotocol/server-memory", Args: cobra.ExactArgs(1),
		Long: `Merge a JSONL file of @modelcontextprotocol/server-memory into the knowledge graph. Entities that exist gain the
observations that they lack. Nothing is written unless the whole file is valid. FILE - reads standard input.`,
		Example: "  memory-graph mcp import memory.jsonl",
	}, func(ctx context.Context, b *rpc.MCPBridge, args []string) error {
		data, err := p.ReadTextAtMost(args[0], maxMemoryFileBytes)
		if err != nil {
			return err
		}
		summary, err := b.Import(importer.WithErased(ctx, includeErased), data)
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		_, err = fmt.Fprintln(p.Stdout, summary)
		return err
	})
	cmd.Flags().BoolVar(&includeErased, "include-erased", false, "also store the entities and relations that were erased or deleted")
	return cmd
}

func newMCPHookCommand(p *cli.Program) *cobra.Command {
	req, floor := &pb.RecallRequest{}, 0.0
	cmd := &cobra.Command{
		Use: "hook", Short: "Print what is relevant to a prompt, as an agent's UserPromptSubmit hook", Args: cobra.NoArgs,
		Long: `Read a hook's JSON from standard input, and print what recall finds for its "prompt", or nothing. Turns of the
session whose session_key is its "session_id" are left out. A failure has exit code 1, which does not block the prompt.`,
		Example: `  echo '{"prompt": "Which tea does Ada like?"}' | memory-graph mcp hook`,
	}
	cmd.Flags().Int32Var(&req.MaxChars, "max-chars", 2000, "size of the output, 200 to 200000")
	cmd.Flags().Float64Var(&floor, "min-relevance", 0, "leave out items below this relevance, from 0 to 1 (default: that of recall)")
	run := mcpClient(p, cmd, func(ctx context.Context, b *rpc.MCPBridge, _ []string) error {
		req.Namespace = b.Namespace
		req.Metadata = b.Metadata
		if cmd.Flags().Changed("min-relevance") {
			req.MinRelevance = &floor
		}
		return recallForHook(ctx, p, b, req)
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p.Started = true
		err := run(cmd, args)
		if wrong := (cli.UsageError{}); errors.As(err, &wrong) {
			return errors.New(err.Error()) // with exit code 2 the agent would discard the prompt
		}
		return err
	}
	return cmd
}

func recallForHook(ctx context.Context, p *cli.Program, b *rpc.MCPBridge, req *pb.RecallRequest) error {
	raw, err := p.ReadText(cli.StandardInput)
	if err != nil {
		return err
	}
	var input struct {
		Prompt    *string `json:"prompt"`
		SessionID string  `json:"session_id"`
	}
	if err := json.Unmarshal(raw, &input); err != nil || input.Prompt == nil {
		return errors.Join(errors.New(`standard input must be a JSON object with the string "prompt"`), err)
	}
	prompt := strings.TrimSpace(*input.Prompt)
	if prompt == "" {
		return nil
	}
	req.Q = strings.ToValidUTF8(prompt[:min(len(prompt), maxHookQueryBytes)], "")
	req.ExcludeSession = input.SessionID
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	reply, err := graphgrpc.NewMemoryServiceClient(b.Conn).Recall(ctx, req)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("recall did not finish within %v; check the server with: memory-graph health", hookTimeout)
	}
	for _, warning := range reply.GetWarnings() {
		fmt.Fprintln(p.Stderr, "warning:", render.Sanitize(warning))
	}
	if err == nil && reply.Text != "" {
		_, err = fmt.Fprintln(p.Stdout, render.Recalled(reply, false))
	}
	return err
}

// mcpClient completes a command that works on a named server or else on the local one.
func mcpClient(p *cli.Program, cmd *cobra.Command, run func(context.Context, *rpc.MCPBridge, []string) error) *cobra.Command {
	var c cli.Connection
	var local localFlags
	var metadata []string
	b, f := &rpc.MCPBridge{}, cmd.Flags()
	f.StringVar(&c.Address, "address", "", "server address, or several separated by commas (environment "+cli.AddressVariable+"; default: the local server)")
	f.StringVar(&c.Tenant, "tenant", "", "tenant to act for; only an operator may choose a different tenant (environment "+cli.TenantVariable+")")
	f.StringArrayVar(&metadata, "metadata", nil, "key=value that new memories get and recalled sessions must have; may be repeated")
	cli.AddScopeFlag(cmd, &b.Namespace, "keep the memories under this prefix")
	if cmd.Name() != "import" { // it writes
		c.AddConsistencyFlag(cmd)
	}
	local.add(cmd)
	p.AddSecurityFlags(cmd)
	cmd.MarkFlagsMutuallyExclusive("address", "local-dir")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if b.Metadata, err = p.ParseFilterPairs("metadata", metadata); err != nil {
			return err
		}
		if err := cmp.Or(graph.CheckMemoryKey("--namespace", b.Namespace, ""), b.CheckUser()); err != nil {
			return err
		}
		serve := func(conn *client.Client) error {
			b.Conn = conn
			ctx, cancel := c.Context(cmd.Context())
			defer cancel()
			return cmp.Or(run(ctx, b, args), conn.Close())
		}
		address := cmp.Or(c.Address, p.Getenv(cli.AddressVariable))
		if address == "" || local.dir != "" {
			if c.Tenant != "" || p.APIKey.File != "" {
				return cli.Usagef("--tenant and --%s need --address", cli.APIKeyFileFlag)
			}
			return withLocalServer(cmd.Context(), p, local, func(conn *client.Client, _ string, _ localserver.Dir) error { return serve(conn) })
		}
		if c.Tenant, err = p.TenantName(cmd, c.Tenant); err != nil {
			return err
		}
		if err := p.LoadSecurity(cmd, p.Getenv); err != nil {
			return err
		}
		p.WarnIfKeyExposed(address)
		conn, err := p.Dial(address, false)
		if err != nil {
			return err
		}
		p.Started = true
		if err := p.CheckSameCluster(cmd.Context(), address); err != nil {
			return errors.Join(err, conn.Close())
		}
		return serve(conn)
	}
	return cmd
}

// localFlags select the local server.
type localFlags struct {
	dir             string
	idle            time.Duration
	embeddings      bool
	embeddingsModel string
	embeddingsDir   string
	isGiven         func(flag string) bool
}

func (l *localFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.dir, "local-dir", "", "directory of the local server (default ~/.memory-graph)")
	cmd.Flags().DurationVar(&l.idle, "local-idle", time.Minute, "how long a local server that this command starts outlives its last client")
	cmd.Flags().BoolVar(&l.embeddings, "local-embeddings", false, "make a local server that this command starts rank memories by meaning; "+
		"it downloads a model once (environment LOCAL_EMBEDDINGS)")
	cmd.Flags().StringVar(&l.embeddingsModel, "local-embeddings-model", "",
		"that model: english (91 MB) or multilingual (480 MB) (environment LOCAL_EMBEDDINGS_MODEL; default: english)")
	cmd.Flags().StringVar(&l.embeddingsDir, "local-embeddings-dir", "",
		"directory of that model (environment LOCAL_EMBEDDINGS_DIR; default: in the user's cache directory)")
	setting.SetChoices(cmd, "local-embeddings-model", "english", "multilingual")
	_ = cmd.MarkFlagDirname("local-dir")
	_ = cmd.MarkFlagDirname("local-embeddings-dir")
	l.isGiven = cmd.Flags().Changed
}

// embeddingArgs returns the flags of the local model that were given. The server has another working directory.
func (l *localFlags) embeddingArgs(p *cli.Program) (args []string, err error) {
	if l.isGiven("local-embeddings") {
		args = append(args, "--local-embeddings="+strconv.FormatBool(l.embeddings))
	}
	if model := cmp.Or(l.embeddingsModel, p.Getenv("LOCAL_EMBEDDINGS_MODEL")); model != "" {
		if err := config.CheckLocalModel(model); err != nil {
			return nil, err
		}
		args = append(args, "--local-embeddings-model", model)
	}
	dir := cmp.Or(l.embeddingsDir, p.Getenv("LOCAL_EMBEDDINGS_DIR"))
	if dir == "" {
		return args, nil
	}
	if dir, err = p.ExpandLocalPath(dir); err != nil {
		return nil, err
	}
	dir, err = filepath.Abs(dir)
	return append(args, "--local-embeddings-dir", dir), err
}

// withLocalServer calls use with a connection that restarts the local server whenever it is gone.
func withLocalServer(ctx context.Context, p *cli.Program, l localFlags, use func(conn *client.Client, address string, dir localserver.Dir) error) (err error) {
	p.Started = true
	if l.dir == "" {
		home, err := p.HomeDirectory("~")
		if err != nil {
			return fmt.Errorf("%w; pass --local-dir or --address", err)
		}
		l.dir = filepath.Join(home, ".memory-graph")
	}
	if l.dir, err = filepath.Abs(l.dir); err != nil {
		return err
	}
	embeddingArgs, err := l.embeddingArgs(p)
	if err != nil {
		return err
	}
	starting, cancel := context.WithTimeout(ctx, localStartTimeout)
	defer cancel()
	dir := localserver.Dir(l.dir)
	args := []string{"mcp", "local-server", "--local-dir", l.dir, "--local-idle", l.idle.String()}
	server, err := dir.Join(starting, append(args, embeddingArgs...)...)
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, server.Close()) }()
	address, err := server.Address(starting)
	if err != nil {
		return err
	}
	key := cli.ClientKey{File: dir.KeyFile()}
	if key.Key, err = key.ReadFile(); err != nil {
		return err
	}
	cfg := client.Config{
		Dialer: server.Dial, ConnectTimeout: localStartTimeout, MaxReplyBytes: cli.MaxReplyBytes, DialOptions: cli.RefuseOldServers(),
	}
	key.Apply(&cfg)
	conn, err := cfg.Dial(address)
	if err != nil {
		return err
	}
	return use(conn, address, dir)
}

func newMCPOpenCommand(p *cli.Program) *cobra.Command {
	var local localFlags
	cmd := &cobra.Command{
		Use: "open", Short: "Print how to reach the local server, and keep it running", Args: cobra.NoArgs,
		Long:    "Start the local server if necessary, print its console's URL and the settings for other commands, and wait for an interrupt.",
		Example: "  memory-graph mcp open",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return withLocalServer(cmd.Context(), p, local, func(conn *client.Client, address string, dir localserver.Dir) error {
				key := render.ShellQuote(dir.KeyFile())
				_, err := fmt.Fprintf(p.Stdout, "console: http://%s/ui/ (sign in with the key in %s)\nfor other commands:\n  export %s=%s %s=%s\nstop with ctrl-c\n",
					address, key, cli.AddressVariable, address, cli.APIKeyFileVariable, key)
				if err == nil {
					<-cmd.Context().Done()
				}
				return cmp.Or(err, conn.Close())
			})
		},
	}
	local.add(cmd)
	return cmd
}

func newMCPLocalServerCommand(p *cli.Program) *cobra.Command {
	var local localFlags
	cmd := &cobra.Command{
		Use: "local-server", Short: "Run the local server; the other mcp commands start it", Hidden: true, Args: cobra.NoArgs,
		Example: "  memory-graph mcp local-server --local-dir ~/.memory-graph",
		RunE: func(cmd *cobra.Command, _ []string) error {
			p.Started = true
			embeddingArgs, err := local.embeddingArgs(p)
			if err != nil {
				return err
			}
			// The environment is that of whichever agent came first, and variables such as DB_PATH are not meant for this server.
			getenv := func(name string) string {
				if name == "LOCAL_EMBEDDINGS" || name == "HF_ENDPOINT" {
					return p.Getenv(name)
				}
				return ""
			}
			return localserver.Dir(local.dir).Run(cmd.Context(), local.idle, func(ctx context.Context, flags []string) error {
				isolated := &cli.Program{
					Version: p.Version, CompiledIn: p.CompiledIn,
					Stdout: p.Stdout, Stderr: p.Stderr, Getenv: getenv, Self: p.Self, Now: p.Now,
				}
				cfg := devConfig(isolated)
				cfg.IsOnePersons = true
				dev := newDevCommand(isolated, cfg)
				dev.SilenceErrors = true
				dev.SilenceUsage = true
				isolated.NormalizeInput(dev)
				dev.SetArgs(append(flags, embeddingArgs...))
				return dev.ExecuteContext(ctx)
			})
		},
	}
	local.add(cmd)
	cli.Require(cmd, "local-dir")
	return cmd
}
