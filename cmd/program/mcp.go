package program

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/localserver"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const (
	maxMemoryFileBytes = 256 << 20
	// maxHookQueryBytes is the limit of a recall's query.
	maxHookQueryBytes = 65_536
	hookTimeout       = 10 * time.Second
	localStartTimeout = time.Minute
)

func (p *program) newMCPCommand() *cobra.Command {
	cmd := p.mcpClient(&cobra.Command{
		Use: "mcp", GroupID: groupClient, Short: "Serve memory to an agent over the Model Context Protocol", Args: cobra.NoArgs,
		Long: `mcp speaks the Model Context Protocol on standard input and output. Its tools are remember, recall, get_session,
why and forget, and the nine of @modelcontextprotocol/server-memory.

Unless --address or ` + addressVariable + ` names a server, it uses a local one that is private to this user. The first
mcp command starts that server in the background, and it stops after the last one has exited.`,
		Example: `  claude mcp add memory -- memory-graph mcp
  memory-graph mcp --namespace projects/shop
  memory-graph mcp --address graph.example.com:50051 --tls --api-key-file ~/.config/graph.key`,
	}, func(ctx context.Context, b *rpc.MCPBridge, _ []string) error {
		if p.getenv("MEMORY_FILE_PATH") != "" {
			fmt.Fprintln(p.stderr, "warning: MEMORY_FILE_PATH is ignored; load that file once with memory-graph mcp import")
		}
		return b.Serve(ctx, version, p.stdin, p.stdout)
	})
	cmd.AddCommand(p.newMCPImportCommand(), p.newMCPHookCommand(), p.newMCPOpenCommand(), p.newMCPLocalServerCommand())
	return cmd
}

func (p *program) newMCPImportCommand() *cobra.Command {
	return p.mcpClient(&cobra.Command{
		Use: "import FILE", Short: "Import the file of @modelcontextprotocol/server-memory", Args: cobra.ExactArgs(1),
		Long: `Merge a JSONL file of @modelcontextprotocol/server-memory into the knowledge graph. Entities that exist gain the
observations that they lack. Nothing is written unless the whole file is valid. FILE - reads standard input.`,
		Example: "  memory-graph mcp import memory.jsonl",
	}, func(ctx context.Context, b *rpc.MCPBridge, args []string) error {
		data, err := p.readTextAtMost(args[0], maxMemoryFileBytes)
		if err != nil {
			return err
		}
		summary, err := b.Import(ctx, data)
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		_, err = fmt.Fprintln(p.stdout, summary)
		return err
	})
}

func (p *program) newMCPHookCommand() *cobra.Command {
	req, floor := &pb.RecallRequest{}, 0.0
	cmd := &cobra.Command{
		Use: "hook", Short: "Print what is relevant to a prompt, as an agent's UserPromptSubmit hook", Args: cobra.NoArgs,
		Long: `Read a hook's JSON from standard input, and print what recall finds for its "prompt", or nothing. Turns of the
session whose session_key is its "session_id" are left out. A failure has exit code 1, which does not block the prompt.`,
		Example: `  echo '{"prompt": "Which tea does Ada like?"}' | memory-graph mcp hook`,
	}
	cmd.Flags().Int32Var(&req.MaxChars, "max-chars", 2000, "size of the output, 200 to 200000")
	cmd.Flags().Float64Var(&floor, "min-relevance", 0, "leave out items below this relevance, from 0 to 1 (default: that of recall)")
	run := p.mcpClient(cmd, func(ctx context.Context, b *rpc.MCPBridge, _ []string) error {
		req.Namespace, req.Metadata = b.Namespace, b.Metadata
		if cmd.Flags().Changed("min-relevance") {
			req.MinRelevance = &floor
		}
		return p.recallForHook(ctx, b, req)
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		p.started = true
		err := run(cmd, args)
		if wrong := (usageError{}); errors.As(err, &wrong) {
			return errors.New(err.Error()) // with exit code 2 the agent would discard the prompt
		}
		return err
	}
	return cmd
}

func (p *program) recallForHook(ctx context.Context, b *rpc.MCPBridge, req *pb.RecallRequest) error {
	raw, err := p.readText(standardInput)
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
	req.Q, req.ExcludeSession = strings.ToValidUTF8(prompt[:min(len(prompt), maxHookQueryBytes)], ""), input.SessionID
	ctx, cancel := context.WithTimeout(ctx, hookTimeout)
	defer cancel()
	reply, err := graphgrpc.NewMemoryServiceClient(b.Conn).Recall(ctx, req)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("recall did not finish within %v; check the server with: memory-graph health", hookTimeout)
	}
	for _, warning := range reply.GetWarnings() {
		fmt.Fprintln(p.stderr, "warning:", render.Sanitize(warning))
	}
	if err == nil && reply.Text != "" {
		_, err = fmt.Fprintln(p.stdout, render.Recalled(reply, false))
	}
	return err
}

// mcpClient completes a command that works on a named server or else on the local one.
func (p *program) mcpClient(cmd *cobra.Command, run func(context.Context, *rpc.MCPBridge, []string) error) *cobra.Command {
	var c connection
	var local localFlags
	var metadata []string
	b, f := &rpc.MCPBridge{}, cmd.Flags()
	f.StringVar(&c.address, "address", "", "server address, or several separated by commas (environment "+addressVariable+"; default: the local server)")
	f.StringVar(&c.tenant, "tenant", "", "tenant to act for; only an operator may name another than its own (environment "+tenantVariable+")")
	f.StringArrayVar(&metadata, "metadata", nil, "key=value that new memories get and recalled sessions must have; may be repeated")
	addNamespaceFlag(cmd, &b.Namespace, "keep the memories under this prefix")
	local.add(cmd)
	p.addSecurityFlags(cmd)
	cmd.MarkFlagsMutuallyExclusive("address", "local-dir")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if b.Metadata, err = parsePairs("metadata", metadata); err != nil {
			return err
		}
		if err := graph.CheckMemoryKey("--namespace", b.Namespace, ""); err != nil {
			return err
		}
		serve := func(conn *client.Client) error {
			b.Conn = conn
			ctx, cancel := c.context(cmd.Context())
			defer cancel()
			return cmp.Or(run(ctx, b, args), conn.Close())
		}
		address := cmp.Or(c.address, p.getenv(addressVariable))
		if address == "" || local.dir != "" {
			if c.tenant != "" || p.apiKey.file != "" {
				return usagef("--tenant and --%s need --address", apiKeyFileFlag)
			}
			return p.withLocalServer(cmd.Context(), local, func(conn *client.Client, _ string, _ localserver.Dir) error { return serve(conn) })
		}
		if c.tenant, err = p.tenantName(cmd, c.tenant); err != nil {
			return err
		}
		if err := p.loadSecurity(cmd, p.getenv); err != nil {
			return err
		}
		p.warnIfKeyExposed(address)
		conn, err := p.dial(address, false)
		if err != nil {
			return err
		}
		p.started = true
		if err := p.checkSameCluster(cmd.Context(), address); err != nil {
			return errors.Join(err, conn.Close())
		}
		return serve(conn)
	}
	return cmd
}

// localFlags select the local server.
type localFlags struct {
	dir  string
	idle time.Duration
}

func (l *localFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.dir, "local-dir", "", "directory of the local server (default ~/.memory-graph)")
	cmd.Flags().DurationVar(&l.idle, "local-idle", time.Minute, "how long a local server that this command starts outlives its last client")
	_ = cmd.MarkFlagDirname("local-dir")
}

// withLocalServer calls use with a connection that restarts the local server whenever it is gone.
func (p *program) withLocalServer(ctx context.Context, l localFlags, use func(conn *client.Client, address string, dir localserver.Dir) error) (err error) {
	p.started = true
	if l.dir == "" {
		home, err := p.homeDirectory("~")
		if err != nil {
			return fmt.Errorf("%w; pass --local-dir or --address", err)
		}
		l.dir = filepath.Join(home, ".memory-graph")
	}
	if l.dir, err = filepath.Abs(l.dir); err != nil {
		return err
	}
	starting, cancel := context.WithTimeout(ctx, localStartTimeout)
	defer cancel()
	dir := localserver.Dir(l.dir)
	server, err := dir.Join(starting, "mcp", "local-server", "--local-dir", l.dir, "--local-idle", l.idle.String())
	if err != nil {
		return err
	}
	defer func() { err = cmp.Or(err, server.Close()) }()
	address, err := server.Address(starting)
	if err != nil {
		return err
	}
	key := clientKey{file: dir.KeyFile()}
	if key.key, err = key.readFile(); err != nil {
		return err
	}
	cfg := client.Config{Dialer: server.Dial, ConnectTimeout: localStartTimeout, MaxReplyBytes: maxReplyBytes}
	key.apply(&cfg)
	conn, err := cfg.Dial(address)
	if err != nil {
		return err
	}
	return use(conn, address, dir)
}

func (p *program) newMCPOpenCommand() *cobra.Command {
	var local localFlags
	cmd := &cobra.Command{
		Use: "open", Short: "Print how to reach the local server, and keep it running", Args: cobra.NoArgs,
		Long:    "Start the local server if necessary, print its console's URL and the settings for other commands, and wait for an interrupt.",
		Example: "  memory-graph mcp open",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return p.withLocalServer(cmd.Context(), local, func(conn *client.Client, address string, dir localserver.Dir) error {
				key := render.ShellQuote(dir.KeyFile())
				_, err := fmt.Fprintf(p.stdout, "console: http://%s/ui/ (sign in with the key in %s)\nfor other commands:\n  export %s=%s %s=%s\nstop with ctrl-c\n",
					address, key, addressVariable, address, apiKeyFileVariable, key)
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

func (p *program) newMCPLocalServerCommand() *cobra.Command {
	var local localFlags
	cmd := &cobra.Command{
		Use: "local-server", Short: "Run the local server; the other mcp commands start it", Hidden: true, Args: cobra.NoArgs,
		Example: "  memory-graph mcp local-server --local-dir ~/.memory-graph",
		RunE: func(cmd *cobra.Command, _ []string) error {
			p.started = true
			return localserver.Dir(local.dir).Run(cmd.Context(), local.idle, func(ctx context.Context, flags []string) error {
				// The environment is that of whichever agent came first, and variables such as DB_PATH are not meant for this server.
				dev := &program{stdout: p.stdout, stderr: p.stderr, getenv: func(string) string { return "" }, self: p.self, now: p.now}
				root := dev.root()
				root.SetArgs(append([]string{"dev"}, flags...))
				return root.ExecuteContext(ctx)
			})
		},
	}
	local.add(cmd)
	require(cmd, "local-dir")
	return cmd
}
