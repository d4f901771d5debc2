package program

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const (
	defaultAddress = "127.0.0.1:50051"
	defaultTimeout = 30 * time.Second
	// addressVariable stands in for --address.
	addressVariable = "MEMORY_GRAPH_ADDRESS"
	// tenantVariable stands in for --tenant.
	tenantVariable = "MEMORY_GRAPH_TENANT"
	// maxReplyBytes is what the client takes in one message: a reply of 4 MiB and some framing.
	maxReplyBytes = 8 << 20
)

// Names of request and reply metadata.
const (
	keyIdempotency = "idempotency-key"
	keyConsistency = "memory-graph-consistency"
	keyMinRevision = "memory-graph-min-revision"
	keyRevision    = "memory-graph-revision"
	keyCascade     = "memory-graph-cascade"
	keyLastEvent   = "memory-graph-last-event"
	keyLineage     = "memory-graph-lineage"
	keyTenant      = "memory-graph-tenant"
)

// A kind of call decides which flags a client command has.
type kind int

const (
	// read calls may ask for less than the default consistency.
	read kind = iota
	// write calls may carry an idempotency key.
	write
	// streaming reads have no time limit unless one is asked for.
	streaming
	// uploads write for as long as it takes; repeating one changes nothing.
	upload
	// downloads read for as long as it takes and have a form of output of their own.
	download
	// plain calls are about the cluster, not the graph: neither consistency nor a key applies.
	plain
	// watching calls are plain calls without a time limit.
	watching
)

// connection is what the flags that every client command has are read into.
type connection struct {
	address        string
	tenant         string
	timeout        time.Duration
	output         string
	verbose        bool
	idempotencyKey string
	consistency    string
	minRevision    uint64
}

// A verb describes one client command.
type verb struct {
	use, short, long, example string
	args                      cobra.PositionalArgs
	kind                      kind
	// formats are the values of --output that the command supports besides table, json and yaml.
	formats []render.Format
	// flags adds the command's own flags.
	flags func(*cobra.Command)
	run   func(context.Context, *call, []string) error
}

// A call is one client command at work.
type call struct {
	*program
	connection
	conn       grpc.ClientConnInterface
	graph      graphgrpc.MemoryGraphServiceClient
	transfer   graphgrpc.GraphTransferServiceClient
	cluster    graphgrpc.ClusterServiceClient
	backup     graphgrpc.BackupServiceClient
	plugins    graphgrpc.PluginServiceClient
	registry   graphgrpc.RegistryServiceClient
	archives   graphgrpc.ArchiveServiceClient
	erasures   graphgrpc.ErasureServiceClient
	audit      graphgrpc.AuditServiceClient
	calls      graphgrpc.CallServiceClient
	tenants    graphgrpc.TenantServiceClient
	keys       graphgrpc.KeyServiceClient
	encryption graphgrpc.EncryptionServiceClient
	out        *render.Printer
}

// client makes a command of a verb: it reads the flags, connects, runs and closes.
func (p *program) client(v verb) *cobra.Command {
	var c connection
	cmd := &cobra.Command{Use: v.use, Short: v.short, Long: v.long, Example: v.example, Args: v.args}
	c.addFlags(cmd, v.kind, v.formats...)
	p.addSecurityFlags(cmd)
	if v.flags != nil {
		v.flags(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		format, err := parseOutput(c.output, v.formats...)
		if err != nil {
			return err
		}
		if c.tenant, err = p.tenantName(cmd, c.tenant); err != nil {
			return err
		}
		address := cmp.Or(c.address, p.getenv(addressVariable), defaultAddress)
		if p.tls.probe {
			err = p.tls.loadForProbe(cmd.Context(), address)
		} else {
			err = p.loadSecurity(cmd, p.getenv)
		}
		if err != nil {
			return err
		}
		p.warnIfKeyExposed(address)
		conn, err := p.dial(address, c.verbose)
		if err != nil {
			return err
		}
		p.started = true
		defer func() { err = cmp.Or(err, conn.Close()) }()
		if err := p.checkSameCluster(cmd.Context(), address); err != nil {
			return err
		}
		ctx, cancel := c.context(cmd.Context())
		defer cancel()
		return v.run(ctx, &call{
			program: p, connection: c, conn: conn, out: &render.Printer{W: p.stdout, Format: format, Width: cmp.Or(p.terminalWidth(), render.DefaultWidth)},
			graph: graphgrpc.NewMemoryGraphServiceClient(conn), transfer: graphgrpc.NewGraphTransferServiceClient(conn),
			cluster: graphgrpc.NewClusterServiceClient(conn), backup: graphgrpc.NewBackupServiceClient(conn),
			plugins: graphgrpc.NewPluginServiceClient(conn), registry: graphgrpc.NewRegistryServiceClient(conn),
			audit:    graphgrpc.NewAuditServiceClient(conn),
			archives: graphgrpc.NewArchiveServiceClient(conn), erasures: graphgrpc.NewErasureServiceClient(conn),
			calls: graphgrpc.NewCallServiceClient(conn), tenants: graphgrpc.NewTenantServiceClient(conn), keys: graphgrpc.NewKeyServiceClient(conn),
			encryption: graphgrpc.NewEncryptionServiceClient(conn),
		}, args)
	}
	return cmd
}

// topLevelClient is client for a command that the root lists directly.
func (p *program) topLevelClient(v verb) *cobra.Command {
	cmd := p.client(v)
	cmd.GroupID = groupClient
	return cmd
}

// showReply makes one call and prints its reply. text formats the reply for a table.
func showReply[Q any, A proto.Message](
	ctx context.Context, c *call, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q, text func(A) string,
) error {
	reply, err := method(ctx, req)
	if err != nil {
		return err
	}
	return c.out.Show(reply, func() string { return text(reply) })
}

// addSecurityFlags adds the flags that secure a connection. Every command that connects to a server has them.
func (p *program) addSecurityFlags(cmd *cobra.Command) {
	p.tls.addFlags(cmd)
	p.apiKey.addFlags(cmd)
}

// loadSecurity completes those flags from the environment and reads their files, for dial.
func (p *program) loadSecurity(cmd *cobra.Command, getenv func(string) string) error {
	return cmp.Or(p.tls.load(cmd, getenv), p.apiKey.load(cmd, getenv))
}

func (c *connection) addFlags(cmd *cobra.Command, k kind, formats ...render.Format) {
	f := cmd.Flags()
	timeout := defaultTimeout
	if k == streaming || k == upload || k == download || k == watching {
		timeout = 0
	}
	f.StringVar(&c.address, "address", "", "server address, or several separated by commas (environment "+addressVariable+"; default "+defaultAddress+")")
	f.StringVar(&c.tenant, "tenant", "", "tenant to act for; only an operator may name another than its own (environment "+tenantVariable+")")
	f.DurationVar(&c.timeout, "timeout", timeout, "time limit for the command; 0 means no limit")
	f.BoolVarP(&c.verbose, "verbose", "v", false, "print the revision of each reply to standard error")
	c.output = string(render.FormatTable)
	if k != download {
		names, choice := outputFormats(formats)
		f.StringVarP(&c.output, "output", "o", c.output, choice)
		config.SetChoices(cmd, "output", names...)
	}
	switch k {
	case read, streaming, download:
		f.StringVar(&c.consistency, "consistency", "", "read consistency: linearizable (the server's default), bounded or local")
		f.Uint64Var(&c.minRevision, "min-revision", 0, "wait until the node has applied at least this revision")
	case write:
		f.StringVar(&c.idempotencyKey, "idempotency-key", "", "key that makes the command safe to repeat: it takes effect only once")
	case upload, plain, watching:
	}
}

// context puts the time limit and the request metadata of the flags into the context.
func (c *connection) context(ctx context.Context) (context.Context, context.CancelFunc) {
	var pairs []string
	if c.tenant != "" {
		pairs = append(pairs, keyTenant, c.tenant)
	}
	if c.idempotencyKey != "" {
		pairs = append(pairs, keyIdempotency, c.idempotencyKey)
	}
	if c.consistency != "" {
		pairs = append(pairs, keyConsistency, c.consistency)
	}
	if c.minRevision > 0 {
		pairs = append(pairs, keyMinRevision, strconv.FormatUint(c.minRevision, 10))
	}
	if len(pairs) > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, pairs...)
	}
	if c.timeout > 0 {
		return context.WithTimeout(ctx, c.timeout)
	}
	return context.WithCancel(ctx)
}

// revisionTo is an interceptor's report of reply metadata; nil when nobody wants it.
func (p *program) revisionTo(verbose bool) func(metadata.MD) {
	if !verbose {
		return nil
	}
	return func(md metadata.MD) {
		for _, r := range md.Get(keyRevision) {
			fmt.Fprintf(p.stderr, "revision %s\n", render.Sanitize(r))
		}
	}
}

const (
	// longestCall is what a call may take when the command has no limit: servers give none more.
	longestCall = 10 * time.Minute
	// reconnecting is how long events that are followed wait for a server that is gone.
	reconnecting = time.Minute
)

// dial makes a client of the servers at the addresses. Connecting happens with the first call, which reports what goes wrong.
func (p *program) dial(addresses string, verbose bool) (*client.Client, error) {
	list, err := client.ParseAddresses(addresses)
	if err != nil {
		return nil, usagef("%v", err)
	}
	cfg := client.Config{
		FailFast: true, Timeout: longestCall, Patience: reconnecting, MaxReplyBytes: maxReplyBytes,
		Watch: client.Watch{Lost: p.reportLostStream}, TLS: p.tls.config,
	}
	p.apiKey.apply(&cfg)
	if report := p.revisionTo(verbose); report != nil {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			var md metadata.MD
			err := invoke(ctx, method, req, reply, cc, append(opts, grpc.Header(&md))...)
			report(md)
			return err
		}))
	}
	return cfg.Dial(list...)
}

// reportLostStream says why an event stream was interrupted. A node that ended it on purpose gives a reason.
func (p *program) reportLostStream(_, address string, err error) {
	cause := "lost the connection to " + address
	if s, _, ok := remote(err); ok && reasonOf(s) != "" {
		cause = address + " ended the stream: " + s.Message()
	}
	fmt.Fprintf(p.stderr, "%s; resuming as soon as a server answers\n", render.Sanitize(cause))
}

// parsePairs reads key=value flags.
func parsePairs(flag string, pairs []string) (map[string]string, error) {
	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		k, v, ok := strings.Cut(p, "=")
		if !ok || k == "" || !utf8.ValidString(p) {
			return nil, usagef("--%s %q: want key=value, valid UTF-8", flag, p)
		}
		m[k] = v
	}
	return m, nil
}

// parseEnum finds the value of a generated enum by its name with or without prefix, in any case, with - for _.
func parseEnum[E ~int32](what, prefix string, names map[int32]string, s string) (E, error) {
	want := strings.ToUpper(strings.ReplaceAll(s, "-", "_"))
	var known []string
	for _, n := range slices.Sorted(maps.Keys(names)) {
		short := strings.TrimPrefix(names[n], prefix)
		if n == 0 {
			continue
		}
		if want == short || want == names[n] || want == "TOOL" && short == "TOOL_INVOCATION" {
			return E(n), nil
		}
		known = append(known, strings.ToLower(short))
	}
	return 0, usagef("%s %q is unknown; use one of %s", what, s, strings.Join(known, ", "))
}

func parseOutput(s string, extra ...render.Format) (render.Format, error) {
	names, choice := outputFormats(extra)
	if !slices.Contains(names, s) {
		return "", usagef("--output %q is unknown; use %s", s, choice)
	}
	return render.Format(s), nil
}

// printing adds --output to a command that has no verb, and makes it call run with a printer for that format.
func (p *program) printing(cmd *cobra.Command, run func(args []string, out *render.Printer) error) *cobra.Command {
	output := cmd.Flags().StringP("output", "o", string(render.FormatTable), "table, json or yaml")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		format, err := parseOutput(*output)
		if err != nil {
			return err
		}
		return run(args, &render.Printer{W: p.stdout, Format: format})
	}
	return cmd
}

// outputFormats returns the values of --output, as a list and as a phrase.
func outputFormats(extra []render.Format) (names []string, choice string) {
	for _, f := range append([]render.Format{render.FormatTable, render.FormatJSON, render.FormatYAML}, extra...) {
		names = append(names, string(f))
	}
	return names, strings.Join(names[:len(names)-1], ", ") + " or " + names[len(names)-1]
}
