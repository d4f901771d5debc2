package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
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

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

const (
	DefaultAddress = "127.0.0.1:50051"
	defaultTimeout = 30 * time.Second
	// AddressVariable is the environment variable for --address.
	AddressVariable = "MEMORY_GRAPH_ADDRESS"
	// TenantVariable is the environment variable for --tenant.
	TenantVariable = "MEMORY_GRAPH_TENANT"
	// MaxReplyBytes is the largest message that the client accepts: a reply of 4 MiB and some framing.
	MaxReplyBytes = 8 << 20
)

// Names of request and reply metadata.
const (
	KeyIdempotency = "idempotency-key"
	KeyConsistency = "memory-graph-consistency"
	KeyMinRevision = "memory-graph-min-revision"
	KeyRevision    = "memory-graph-revision"
	KeyCascade     = "memory-graph-cascade"
	KeyLastEvent   = "memory-graph-last-event"
	KeyPastOnly    = "memory-graph-past-only"
	KeyLineage     = "memory-graph-lineage"
	KeyTenant      = "memory-graph-tenant"
)

// A Kind of call decides which flags a client command has.
type Kind int

const (
	// Read calls may ask for less than the default consistency.
	Read Kind = iota
	// Write calls may carry an idempotency key.
	Write
	// Streaming reads have no time limit unless one is asked for.
	Streaming
	// Uploads write without a default time limit, and are idempotent.
	Upload
	// Downloads read without a default time limit, and have their own output format.
	Download
	// Plain calls are about the cluster, not the graph: neither consistency nor a key applies.
	Plain
	// Watching calls are plain calls without a time limit.
	Watching
)

// Connection holds the flags that every client command has.
type Connection struct {
	Address        string
	Tenant         string
	Timeout        time.Duration
	output         string
	Verbose        bool
	IdempotencyKey string
	consistency    string
	minRevision    uint64
}

// A Verb describes one client command.
type Verb struct {
	Use, Short, Long, Example string
	Args                      cobra.PositionalArgs
	Kind                      Kind
	// Formats are the values of --output that the command supports besides table, json and yaml.
	Formats []render.Format
	// Flags adds the command's own flags.
	Flags func(*cobra.Command)
	Run   func(context.Context, *Call, []string) error
}

// A Call is one running client command.
type Call struct {
	*Program
	Connection
	Conn       grpc.ClientConnInterface
	Graph      graphgrpc.MemoryGraphServiceClient
	Transfer   graphgrpc.GraphTransferServiceClient
	Cluster    graphgrpc.ClusterServiceClient
	Backup     graphgrpc.BackupServiceClient
	Plugins    graphgrpc.PluginServiceClient
	Registry   graphgrpc.RegistryServiceClient
	Archives   graphgrpc.ArchiveServiceClient
	Erasures   graphgrpc.ErasureServiceClient
	Audit      graphgrpc.AuditServiceClient
	Calls      graphgrpc.CallServiceClient
	Tenants    graphgrpc.TenantServiceClient
	Keys       graphgrpc.KeyServiceClient
	Encryption graphgrpc.EncryptionServiceClient
	Out        *render.Printer
	// addresses are the servers behind Conn.
	addresses []string
}

// Addresses returns the servers that the command was given.
func (c *Call) Addresses() []string { return c.addresses }

// Client returns the command for a verb. It reads the flags, connects, runs the verb and closes the connection.
func (p *Program) Client(v Verb) *cobra.Command {
	var c Connection
	cmd := &cobra.Command{Use: v.Use, Short: v.Short, Long: v.Long, Example: v.Example, Args: v.Args}
	c.addFlags(cmd, v.Kind, v.Formats...)
	p.AddSecurityFlags(cmd)
	if v.Flags != nil {
		v.Flags(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		format, err := ParseOutput(c.output, v.Formats...)
		if err != nil {
			return err
		}
		if c.Tenant, err = p.TenantName(cmd, c.Tenant); err != nil {
			return err
		}
		address := cmp.Or(c.Address, p.Getenv(AddressVariable), DefaultAddress)
		if p.TLS.Probe {
			address, err = p.prepareProbe(cmd.Context(), c.Address)
		} else {
			err = p.LoadSecurity(cmd, p.Getenv)
		}
		if err != nil {
			return err
		}
		p.WarnIfKeyExposed(address)
		conn, err := p.Dial(address, c.Verbose)
		if err != nil {
			return err
		}
		p.Started = true
		defer func() { err = cmp.Or(err, conn.Close()) }()
		if err := p.CheckSameCluster(cmd.Context(), address); err != nil {
			return err
		}
		addresses, _ := client.ParseAddresses(address) // Dial has checked them
		ctx, cancel := c.Context(cmd.Context())
		defer cancel()
		call := p.newCall(conn, format)
		call.Connection = c
		call.addresses = addresses
		return v.Run(ctx, call, args)
	}
	return cmd
}

// InProcess returns a call on which the server runs the code of a command. The call has no environment,
// so the credential and the tenant must come from conn or from the context.
func InProcess(conn grpc.ClientConnInterface, stdout, stderr io.Writer) *Call {
	p := &Program{Stdin: strings.NewReader(""), Stdout: stdout, Stderr: stderr, Getenv: func(string) string { return "" }}
	return p.newCall(conn, render.FormatJSON)
}

func (p *Program) newCall(conn grpc.ClientConnInterface, format render.Format) *Call {
	return &Call{
		Program: p, Conn: conn, Out: &render.Printer{W: p.Stdout, Format: format, Width: cmp.Or(p.TerminalWidth(), render.DefaultWidth)},
		Graph: graphgrpc.NewMemoryGraphServiceClient(conn), Transfer: graphgrpc.NewGraphTransferServiceClient(conn),
		Cluster: graphgrpc.NewClusterServiceClient(conn), Backup: graphgrpc.NewBackupServiceClient(conn),
		Plugins: graphgrpc.NewPluginServiceClient(conn), Registry: graphgrpc.NewRegistryServiceClient(conn),
		Audit:    graphgrpc.NewAuditServiceClient(conn),
		Archives: graphgrpc.NewArchiveServiceClient(conn), Erasures: graphgrpc.NewErasureServiceClient(conn),
		Calls: graphgrpc.NewCallServiceClient(conn), Tenants: graphgrpc.NewTenantServiceClient(conn), Keys: graphgrpc.NewKeyServiceClient(conn),
		Encryption: graphgrpc.NewEncryptionServiceClient(conn),
	}
}

// ShowReply makes one call and prints its reply. text formats the reply for a table.
func ShowReply[Q any, A proto.Message](
	ctx context.Context, c *Call, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q, text func(A) string,
) error {
	reply, err := method(ctx, req)
	if err != nil {
		return err
	}
	return c.Out.Show(reply, func() string { return text(reply) })
}

// AddSecurityFlags adds the flags that secure a connection. Every command that connects to a server has them.
func (p *Program) AddSecurityFlags(cmd *cobra.Command) {
	p.TLS.addFlags(cmd)
	p.APIKey.AddFlags(cmd)
}

// LoadSecurity completes those flags from the environment and reads their files, for dial.
func (p *Program) LoadSecurity(cmd *cobra.Command, getenv func(string) string) error {
	return cmp.Or(p.TLS.load(cmd, getenv), p.APIKey.Load(cmd, getenv))
}

func (c *Connection) addFlags(cmd *cobra.Command, k Kind, formats ...render.Format) {
	f := cmd.Flags()
	timeout := defaultTimeout
	switch k {
	case Streaming, Upload, Download, Watching:
		timeout = 0
	}
	f.StringVar(&c.Address, "address", "", "server address, or several separated by commas (environment "+AddressVariable+"; default "+DefaultAddress+")")
	f.StringVar(&c.Tenant, "tenant", "", "tenant to act for; only an operator may choose a different tenant (environment "+TenantVariable+")")
	f.DurationVar(&c.Timeout, "timeout", timeout, "time limit for the command; 0 means no limit")
	f.BoolVarP(&c.Verbose, "verbose", "v", false, "print the revision of each reply to standard error")
	c.output = string(render.FormatTable)
	if k != Download {
		names, choice := outputFormats(formats)
		f.StringVarP(&c.output, "output", "o", c.output, choice)
		setting.SetChoices(cmd, "output", names...)
	}
	switch k {
	case Read, Streaming, Download:
		c.AddConsistencyFlag(cmd)
		f.Uint64Var(&c.minRevision, "min-revision", 0, "wait until the node has applied at least this revision")
	case Write:
		f.StringVar(&c.IdempotencyKey, "idempotency-key", "", "key that makes the command safe to repeat: it takes effect only once")
	case Upload, Plain, Watching:
	}
}

// IsConnectionFlag reports whether a flag is one of those that client commands share. Other commands, such as server,
// use some of the same names for their own settings.
func IsConnectionFlag(cmd *cobra.Command, name string) bool {
	shared := []string{"address", "tenant", "timeout", "verbose", "consistency", "min-revision", "idempotency-key", APIKeyFileFlag}
	isClient := cmd.Flags().Lookup("address") != nil
	return isClient && (slices.Contains(shared, name) || strings.HasPrefix(name, "tls"))
}

// AddConsistencyFlag adds --consistency.
func (c *Connection) AddConsistencyFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&c.consistency, "consistency", "", "read consistency: linearizable (the server's default), bounded or local")
}

// Context puts the time limit and the request metadata of the flags into the context.
func (c *Connection) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	var pairs []string
	if c.Tenant != "" {
		pairs = append(pairs, KeyTenant, c.Tenant)
	}
	if c.IdempotencyKey != "" {
		pairs = append(pairs, KeyIdempotency, c.IdempotencyKey)
	}
	if c.consistency != "" {
		pairs = append(pairs, KeyConsistency, c.consistency)
	}
	if c.minRevision > 0 {
		pairs = append(pairs, KeyMinRevision, strconv.FormatUint(c.minRevision, 10))
	}
	if len(pairs) > 0 {
		ctx = metadata.AppendToOutgoingContext(ctx, pairs...)
	}
	if c.Timeout > 0 {
		return context.WithTimeout(ctx, c.Timeout)
	}
	return context.WithCancel(ctx)
}

// RevisionTo returns a function that prints the revision in a reply's metadata, or nil unless verbose is set.
func (p *Program) RevisionTo(verbose bool) func(metadata.MD) {
	if !verbose {
		return nil
	}
	return func(md metadata.MD) {
		for _, r := range md.Get(KeyRevision) {
			fmt.Fprintf(p.Stderr, "revision %s\n", render.Sanitize(r))
		}
	}
}

const (
	// longestCall is the timeout of a call if the command has none. No server allows a longer one.
	longestCall = 10 * time.Minute
	// reconnecting is how long a followed event stream waits for an unreachable server.
	reconnecting = time.Minute
)

// Dial returns a client of the servers at the addresses. The first call connects, and reports any failure to do so.
func (p *Program) Dial(addresses string, verbose bool) (*client.Client, error) {
	list, err := client.ParseAddresses(addresses)
	if err != nil {
		return nil, Usagef("%v", err)
	}
	cfg := client.Config{
		FailFast: true, Timeout: longestCall, Patience: reconnecting, MaxReplyBytes: MaxReplyBytes,
		Watch: client.Watch{Lost: p.ReportLostStream}, TLS: p.TLS.Config, DialOptions: RefuseOldServers(),
	}
	p.keyFor(list).Apply(&cfg)
	if report := p.RevisionTo(verbose); report != nil {
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithUnaryInterceptor(func(
			ctx context.Context, method string, req, reply any,
			cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
		) error {
			if slices.Contains(opts, grpc.CallOption(versionCheck{})) {
				return invoke(ctx, method, req, reply, cc, opts...)
			}
			var md metadata.MD
			err := invoke(ctx, method, req, reply, cc, append(opts, grpc.Header(&md))...)
			report(md)
			return err
		}))
	}
	return cfg.Dial(list...)
}

// ReportLostStream says why an event stream was interrupted. A node that ended it on purpose gives a reason.
func (p *Program) ReportLostStream(_, address string, err error) {
	cause := "lost the connection to " + address
	if s, _, ok := Remote(err); ok && ReasonOf(s) != "" {
		cause = address + " ended the stream: " + s.Message()
	}
	fmt.Fprintf(p.Stderr, "%s; resuming as soon as a server answers\n", render.Sanitize(cause))
}

// ParsePairs reads key=value flags.
func ParsePairs(flag string, pairs []string) (map[string]string, error) {
	m := make(map[string]string, len(pairs))
	for _, p := range pairs {
		k, v, ok := strings.Cut(p, "=")
		if !ok || k == "" || !utf8.ValidString(p) {
			return nil, Usagef("--%s %q: want key=value, valid UTF-8", flag, p)
		}
		m[k] = v
	}
	return m, nil
}

// ParseEnum finds the value of a generated enum by its name with or without prefix, in any case, with - for _.
func ParseEnum[E ~int32](what, prefix string, names map[int32]string, s string) (E, error) {
	want := strings.ToUpper(strings.ReplaceAll(s, "-", "_"))
	var known []string
	for _, n := range slices.Sorted(maps.Keys(names)) {
		short := strings.TrimPrefix(names[n], prefix)
		if n == 0 {
			continue
		}
		isAlias := want == "TOOL" && short == "TOOL_INVOCATION"
		if want == short || want == names[n] || isAlias {
			return E(n), nil
		}
		known = append(known, strings.ToLower(short))
	}
	return 0, Usagef("%s %q is unknown; use one of %s", what, s, strings.Join(known, ", "))
}

// ParseOutput reads the value of --output.
func ParseOutput(s string, extra ...render.Format) (render.Format, error) {
	names, choice := outputFormats(extra)
	if !slices.Contains(names, s) {
		return "", Usagef("--output %q is unknown; use %s", s, choice)
	}
	return render.Format(s), nil
}

// Printing adds --output to a command that has no verb, and makes it call run with a printer for that format.
func (p *Program) Printing(cmd *cobra.Command, run func(args []string, out *render.Printer) error) *cobra.Command {
	output := cmd.Flags().StringP("output", "o", string(render.FormatTable), "table, json or yaml")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		format, err := ParseOutput(*output)
		if err != nil {
			return err
		}
		return run(args, &render.Printer{W: p.Stdout, Format: format})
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

// TenantName returns the tenant that --tenant or the environment names, or "". An empty flag is an error, so that an
// unset shell variable does not send a command to another tenant.
func (p *Program) TenantName(cmd *cobra.Command, flag string) (string, error) {
	source, name := "--tenant", flag
	if !cmd.Flags().Changed("tenant") {
		if ignoresTenantVariable(cmd) {
			return "", nil
		}
		source, name = TenantVariable, strings.TrimSpace(p.Getenv(TenantVariable))
		if name == "" {
			return "", nil
		}
	}
	if name == "" || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
		return "", Usagef("%s %.80q is not a tenant name: use a-z, 0-9, - and _", source, name)
	}
	return name, nil
}

// ignoresTenantVariable reports whether a command is about all tenants. A variable left in the environment must not
// narrow a key rotation, or block the management of tenants.
func ignoresTenantVariable(cmd *cobra.Command) bool {
	group := cmd.Parent().Name()
	rotatesKeys := group == "archive" && cmd.Name() == "rekey"
	managesTenants := group == "tenant" && cmd.Name() != "usage"
	return rotatesKeys || managesTenants
}

// Usage returns the client of the usage service.
func (c *Call) Usage() graphgrpc.UsageServiceClient { return graphgrpc.NewUsageServiceClient(c.Conn) }
