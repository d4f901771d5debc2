package program

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/load"
)

func (p *program) newBenchCommand() *cobra.Command {
	var f bench.WorkloadOptions
	var output string
	var names []string
	var table strings.Builder
	for _, w := range load.Workloads() {
		names = append(names, w.Name)
		fmt.Fprintf(&table, "  %-10s %s\n", w.Name, w.Short)
	}
	var etcd strings.Builder
	for _, w := range load.EtcdWorkloads() {
		names = append(names, w.Name)
		fmt.Fprintf(&etcd, "  %-10s %s\n", w.Name, w.Short)
	}
	cmd := &cobra.Command{
		Use: "bench WORKLOAD [-- SERVER FLAGS]", GroupID: groupClient, Short: "Load a server and measure it",
		Long: `bench puts a server under load and tells how fast it answers. Without --address it starts a server of its own, in a process
of its own and a folder that it removes afterwards; flags behind -- are given to that server.

Each client makes one call at a time; with --rate calls begin at that rate, whether or not earlier ones have ended, and their
latency is measured from when they were meant to begin. Several addresses are nodes of one cluster: connections are spread over
them, and the workload events subscribes to each. What happens in the warm-up does not count. Every write that was
acknowledged is read back and compared at the end: if one is not there, there is no figure.

Workloads:
` + table.String() + `
Those of an etcd that runs, to compare with, by the same client:
` + etcd.String(),
		Example: `  memory-graph bench write
  memory-graph bench write --clients 1024 --duration 30s -o json
  memory-graph bench mixed --rate 2000 --address 127.0.0.1:50051
  memory-graph bench write --address 10.0.0.1:50051,10.0.0.2:50051,10.0.0.3:50051
  memory-graph bench etcd-put --address 127.0.0.1:2379
  memory-graph bench read --data-dir /var/tmp -- --snapshot-threshold 100000`,
		Args:      cobra.MinimumNArgs(1),
		ValidArgs: names,
		RunE:      func(cmd *cobra.Command, args []string) error { return p.bench(cmd.Context(), f, output, args) },
	}
	addBenchFlags(cmd, &f, &output)
	cmd.AddCommand(p.newBenchGrowCommand(), p.newBenchTransferCommand())
	return cmd
}

func addBenchFlags(cmd *cobra.Command, f *bench.WorkloadOptions, output *string) {
	flags := cmd.Flags()
	flags.StringVar(&f.Address, "address", "", "host:port of a server that runs, or of several nodes, separated by commas; none: start one")
	flags.IntSliceVar(&f.PIDs, "pid", nil, "processes of that server on this machine, whose CPU and memory are to be told")
	flags.BoolVar(&f.Local, "local", false, "let GetNode read what its node has, without asking the leader")
	flags.StringVar(&f.DataDir, "data-dir", "", "folder in which the server that is started gets its own; none: that for temporary files")
	flags.StringSliceVar(&f.Plugins, "plugins", nil, "plugins to enable on the server that is started, which finds modules by --plugin-dirs behind --")
	flags.IntVar(&f.Clients, "clients", 0, "calls under way at once (default: the workload's)")
	flags.IntVar(&f.Connections, "connections", 0, "connections that carry them (default: one for 100 clients)")
	flags.DurationVar(&f.WarmUp, "warm-up", load.DefaultWarmUp, "how long to run before measuring")
	flags.DurationVar(&f.Duration, "duration", load.DefaultDuration, "how long to measure")
	flags.Float64Var(&f.Rate, "rate", 0, "calls to begin a second; 0: each client as soon as it is answered")
	flags.IntVar(&f.Size, "size", load.DefaultSize, "bytes of content of each prompt")
	flags.IntVar(&f.Batch, "batch", 0, "nodes that a call creates, for workloads that create many (default: the workload's)")
	flags.IntVar(&f.Sessions, "sessions", 0, "sessions to write to and read from (default: the workload's)")
	flags.IntVar(&f.Preload, "preload", load.DefaultPreload, "prompts that are there before the clock starts, for workloads that read")
	flags.StringVarP(output, "output", "o", string(render.FormatTable), "table, json or yaml")
	flags.StringVar(&f.CPUProfile, "cpu-profile", "", "file that gets a CPU profile of this client")
	_ = cmd.MarkFlagDirname("data-dir")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml"}, cobra.ShellCompDirectiveNoFileComp))
}

func (p *program) newBenchGrowCommand() *cobra.Command {
	var f bench.GrowOptions
	var output string
	cmd := &cobra.Command{
		Use: "grow [-- SERVER FLAGS]", Short: "Fill a server and compare what calls cost before and after",
		Long: `grow starts a server of its own, fills it with a few prompts, measures what calls cost one client, fills it with many, and
measures again. Then it kills the server, starts it, stops it and starts it again, reads everything back, and compacts
what the stopped server has left, to see what each part takes on disk. The folder is removed at the end.`,
		Example: `  memory-graph bench grow --nodes 200000
  memory-graph bench grow --nodes 10000000 --data-dir /var/tmp -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return p.benchGrow(cmd.Context(), f, output, args) },
	}
	flags := cmd.Flags()
	flags.Int64Var(&f.Small, "small", 10_000, "prompts at first; whole sessions of 1000")
	flags.Int64Var(&f.Nodes, "nodes", 10_000_000, "prompts at last")
	flags.StringVar(&f.DataDir, "data-dir", "", "folder in which the server gets its own; none: that for temporary files")
	flags.DurationVar(&f.WarmUp, "warm-up", load.DefaultWarmUp, "how long each call is made before it is measured")
	flags.DurationVar(&f.Duration, "duration", load.DefaultDuration, "how long each call is measured")
	flags.IntVar(&f.Size, "size", load.DefaultSize, "bytes of content of each prompt")
	flags.StringVarP(&output, "output", "o", string(render.FormatTable), "table, json or yaml")
	return cmd
}

func (p *program) newBenchTransferCommand() *cobra.Command {
	var f bench.TransferOptions
	var output string
	cmd := &cobra.Command{
		Use: "transfer [-- SERVER FLAGS]", Short: "Measure export to a file, and import from it",
		Long: `transfer fills a server of its own, runs memory-graph export against it and memory-graph import of that file against another
server of its own, as processes, and takes their time. Then it reads everything back from the second server.`,
		Example: `  memory-graph bench transfer
  memory-graph bench transfer --nodes 1000000 -o json`,
		RunE: func(cmd *cobra.Command, args []string) error { return p.benchTransfer(cmd.Context(), f, output, args) },
	}
	flags := cmd.Flags()
	flags.Int64Var(&f.Nodes, "nodes", 100_000, "prompts to export and import")
	flags.StringVar(&f.DataDir, "data-dir", "", "folder in which servers and the file get theirs; none: that for temporary files")
	flags.IntVar(&f.Size, "size", load.DefaultSize, "bytes of content of each prompt")
	flags.StringVarP(&output, "output", "o", string(render.FormatTable), "table, json or yaml")
	return cmd
}

func (p *program) bench(ctx context.Context, f bench.WorkloadOptions, output string, args []string) error {
	format, err := parseOutput(output)
	if err != nil {
		return err
	}
	f.Workload = args[0]
	if err := f.Validate(); err != nil {
		return usageError{err}
	}
	if len(args) > 1 && f.Address != "" {
		return usagef("flags behind -- are for a server that is started here, not for the one at --address")
	}
	if strings.HasPrefix(f.Workload, "etcd-") && f.Address == "" {
		return usagef("%s is for an etcd that runs: say where by --address", f.Workload)
	}
	if len(f.PIDs) > 0 && f.Address == "" {
		return usagef("--pid is for a server that runs at --address, not for one that is started here")
	}
	if len(f.Plugins) > 0 && f.Address != "" {
		return usagef("--plugins is for a server that is started here, not for the one at --address")
	}
	p.started = true
	report, err := p.benchRunner().Workload(ctx, f, args[1:])
	if err != nil {
		return err
	}
	return p.benchPrinter(format).ShowValue(report, report.Text)
}

func (p *program) benchGrow(ctx context.Context, f bench.GrowOptions, output string, args []string) error {
	format, err := parseOutput(output)
	if err != nil {
		return err
	}
	if f.Small < 1 || f.Nodes <= f.Small || f.Duration <= 0 || f.Size < 1 || f.Size > load.MaxSize {
		return usagef("want 1 or more prompts at first, more at last, of 1 to %d bytes, and a duration", load.MaxSize)
	}
	p.started = true
	report, err := p.benchRunner().Grow(ctx, f, args)
	if err != nil {
		return err
	}
	return p.benchPrinter(format).ShowValue(report, report.Text)
}

func (p *program) benchTransfer(ctx context.Context, f bench.TransferOptions, output string, args []string) error {
	format, err := parseOutput(output)
	if err != nil {
		return err
	}
	if f.Nodes < 1 || f.Size < 1 || f.Size > load.MaxSize {
		return usagef("want 1 or more nodes of 1 to %d bytes", load.MaxSize)
	}
	p.started = true
	report, err := p.benchRunner().Transfer(ctx, f, args)
	if err != nil {
		return err
	}
	return p.benchPrinter(format).ShowValue(report, report.Text)
}

func (p *program) benchRunner() *bench.Runner {
	dial := func(address string) (*client.Client, error) { return p.dial(address, false) }
	return &bench.Runner{Version: version, Stderr: p.stderr, Dial: dial}
}

func (p *program) benchPrinter(format render.Format) *render.Printer {
	return &render.Printer{W: p.stdout, Format: format, Width: cmp.Or(p.terminalWidth(), render.DefaultWidth)}
}
