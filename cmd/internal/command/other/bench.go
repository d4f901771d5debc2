package other

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/load"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

func newBenchCommand(p *cli.Program) *cobra.Command {
	var f bench.WorkloadOptions
	var names []string
	var table strings.Builder
	for _, w := range load.Workloads() {
		names = append(names, w.Name)
		fmt.Fprintf(&table, "  %-11s %s\n", w.Name, w.Short)
	}
	var etcd strings.Builder
	for _, w := range load.EtcdWorkloads() {
		names = append(names, w.Name)
		fmt.Fprintf(&etcd, "  %-11s %s\n", w.Name, w.Short)
	}
	cmd := &cobra.Command{
		Use: "bench WORKLOAD [-- SERVER FLAGS]", Short: "Benchmark a server",
		Long: `bench puts a server under load and reports throughput and latency. Without --address it starts its own server,
in a separate process and a temporary directory; flags after -- are passed to that server.

Each client makes one call at a time. With --rate, calls start at that rate whether or not earlier ones have
finished, and latency is measured from each call's scheduled start. Several addresses are nodes of one
cluster: connections are spread over them, and the events workload subscribes to each. The warm-up is not
measured. At the end every acknowledged write is read back and compared; if one is missing, no result is
printed.

Workloads:
` + table.String() + `
Workloads for a running etcd, for comparison with the same client:
` + etcd.String(),
		Example: `  memory-graph bench calls
  memory-graph bench traces --batch 10
  memory-graph bench write --clients 1024 --duration 30s -o json
  memory-graph bench mixed --rate 2000 --address 127.0.0.1:50051
  memory-graph bench write --address 10.0.0.1:50051,10.0.0.2:50051,10.0.0.3:50051
  memory-graph tls && memory-graph bench connections --tls-ca tls/ca.pem -- --tls-cert tls/server.pem --tls-key tls/server.key
  memory-graph bench etcd-put --address 127.0.0.1:2379
  memory-graph bench read --data-dir /var/tmp -- --snapshot-threshold 100000`,
		Args:      cobra.MinimumNArgs(1),
		ValidArgs: names,
	}
	p.Printing(cmd, func(args []string, out *render.Printer) error { return runBench(cmd.Context(), p, f, out, args) })
	secureBench(p, cmd, &f.Options)
	addBenchFlags(cmd, &f)
	cmd.AddCommand(newBenchGrowCommand(p), newBenchTransferCommand(p))
	return cmd
}

// secureBench adds the security flags to a bench command, and passes their result to the load generator. Their variables
// describe a running server, so they apply only with --address.
func secureBench(p *cli.Program, cmd *cobra.Command, o *load.Options) {
	p.AddSecurityFlags(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		getenv := p.Getenv
		if o.Address == "" {
			getenv = func(string) string { return "" }
		}
		if err := p.LoadSecurity(cmd, getenv); err != nil {
			return err
		}
		o.TLS = p.TLS.Config
		o.APIKey = p.APIKey.Key
		p.WarnIfKeyExposed(o.Address)
		return run(cmd, args)
	}
}

func addBenchFlags(cmd *cobra.Command, f *bench.WorkloadOptions) {
	flags := cmd.Flags()
	flags.StringVar(&f.Address, "address", "", "host:port of a running server, or of several nodes separated by commas (default: start a server)")
	flags.IntSliceVar(&f.PIDs, "pid", nil, "process ids of that server on this machine, to report their CPU and memory use")
	flags.BoolVar(&f.Local, "local", false, "use local reads for GetNode instead of linearizable ones")
	flags.StringVar(&f.DataDir, "data-dir", "", "parent directory for the started server's data (default: the temporary directory)")
	flags.StringSliceVar(&f.Plugins, "plugins", nil, "plugins to enable on the started server; pass --plugin-dirs after -- for WebAssembly modules")
	flags.IntVar(&f.Clients, "clients", 0, "number of concurrent calls (default: set by the workload)")
	flags.IntVar(&f.Connections, "connections", 0, "number of connections (default: one per 100 clients)")
	flags.DurationVar(&f.WarmUp, "warm-up", load.DefaultWarmUp, "how long to run before measuring")
	flags.DurationVar(&f.Duration, "duration", load.DefaultDuration, "how long to measure")
	flags.Float64Var(&f.Rate, "rate", 0, "calls to start per second; 0 means each client calls again as soon as it has a reply")
	flags.Float64Var(&f.WriteRate, "write-rate", 0, "writes to start per second beside read, batch-read, query or etcd's reads, once their data is loaded")
	flags.StringVar(&f.WriteAddress, "write-address", "", "host:port for those writes (default: --address)")
	flags.IntVar(&f.Size, "size", load.DefaultSize, "content size of each prompt, in bytes")
	flags.IntVar(&f.Batch, "batch", 0, "nodes per call for batch workloads, or traces per export (default: set by the workload)")
	flags.IntVar(&f.Sessions, "sessions", 0, "number of sessions to use (default: set by the workload)")
	flags.IntVar(&f.Preload, "preload", load.DefaultPreload, "prompts to load before measuring, for read workloads; for recall and profile, 0 loads no memories")
	flags.StringVar(&f.CPUProfile, "cpu-profile", "", "write a CPU profile of this client to this file")
	_ = cmd.MarkFlagFilename("cpu-profile")
	_ = cmd.MarkFlagDirname("data-dir")
	setting.SetChoices(cmd, "output", "table", "json", "yaml")
}

func newBenchGrowCommand(p *cli.Program) *cobra.Command {
	var f bench.GrowOptions
	cmd := &cobra.Command{
		Use: "grow [-- SERVER FLAGS]", Short: "Compare the cost of calls on a small and a large graph",
		Long: `grow starts a server, loads a small number of prompts and measures the latency of each call with one client.
It then loads many prompts and measures again. Finally it restarts the server after a kill and after a clean
stop, reads everything back, and compacts the store to report the disk use of each keyspace. The data
directory is removed at the end.`,
		Example: `  memory-graph bench grow --nodes 200000
  memory-graph bench grow --nodes 10000000 --data-dir /var/tmp -o json`,
	}
	p.Printing(cmd, func(args []string, out *render.Printer) error { return benchGrow(cmd.Context(), p, f, out, args) })
	secureBench(p, cmd, &f.Options)
	flags := cmd.Flags()
	flags.Int64Var(&f.Small, "small", 10_000, "prompts in the small graph, in complete sessions of 1000")
	flags.Int64Var(&f.Nodes, "nodes", 10_000_000, "prompts in the large graph")
	flags.StringVar(&f.DataDir, "data-dir", "", "parent directory for the server's data (default: the temporary directory)")
	_ = cmd.MarkFlagDirname("data-dir")
	flags.DurationVar(&f.WarmUp, "warm-up", load.DefaultWarmUp, "how long to run each call before measuring it")
	flags.DurationVar(&f.Duration, "duration", load.DefaultDuration, "how long to measure each call")
	flags.IntVar(&f.Size, "size", load.DefaultSize, "content size of each prompt, in bytes")
	return cmd
}

func newBenchTransferCommand(p *cli.Program) *cobra.Command {
	var f bench.TransferOptions
	cmd := &cobra.Command{
		Use: "transfer [-- SERVER FLAGS]", Short: "Benchmark export to a file and import from it",
		Long: `transfer starts and fills a server, then times memory-graph export from it and memory-graph import of that
file into a second server, each as a separate process. Finally it reads everything back from the second
server.`,
		Example: `  memory-graph bench transfer
  memory-graph bench transfer --nodes 1000000 -o json`,
	}
	p.Printing(cmd, func(args []string, out *render.Printer) error { return benchTransfer(cmd.Context(), p, f, out, args) })
	secureBench(p, cmd, &f.Options)
	flags := cmd.Flags()
	flags.Int64Var(&f.Nodes, "nodes", 100_000, "prompts to export and import")
	flags.StringVar(&f.DataDir, "data-dir", "", "parent directory for the servers' data and the file (default: the temporary directory)")
	_ = cmd.MarkFlagDirname("data-dir")
	flags.IntVar(&f.Size, "size", load.DefaultSize, "content size of each prompt, in bytes")
	return cmd
}

func runBench(ctx context.Context, p *cli.Program, f bench.WorkloadOptions, out *render.Printer, args []string) error {
	f.Workload = args[0]
	if err := f.Validate(); err != nil {
		return cli.UsageError{Err: err}
	}
	if len(args) > 1 && f.Address != "" {
		return cli.Usagef("flags after -- are for a server that bench starts, and cannot be used with --address")
	}
	if strings.HasPrefix(f.Workload, "etcd-") && f.Address == "" {
		return cli.Usagef("%s needs the --address of a running etcd", f.Workload)
	}
	if len(f.PIDs) > 0 && f.Address == "" {
		return cli.Usagef("--pid requires --address")
	}
	if len(f.Plugins) > 0 && f.Address != "" {
		return cli.Usagef("--plugins is for a server that bench starts, and cannot be used with --address")
	}
	p.Started = true
	if strings.Contains(f.Address, ",") && !strings.HasPrefix(f.Workload, "etcd-") {
		if err := p.CheckSameCluster(ctx, f.Address); err != nil {
			return err
		}
	}
	report, err := benchRunner(p).Workload(ctx, f, args[1:])
	if err != nil {
		return err
	}
	return out.ShowValue(report, report.Text)
}

func benchGrow(ctx context.Context, p *cli.Program, f bench.GrowOptions, out *render.Printer, args []string) error {
	grows := f.Small >= 1 && f.Nodes > f.Small
	isValidSize := f.Size >= 1 && f.Size <= load.MaxSize
	if !grows || !isValidSize || f.Duration <= 0 {
		return cli.Usagef("--small must be at least 1, --nodes larger than --small, --size 1 to %d, and --duration positive", load.MaxSize)
	}
	p.Started = true
	report, err := benchRunner(p).Grow(ctx, f, args)
	if err != nil {
		return err
	}
	return out.ShowValue(report, report.Text)
}

func benchTransfer(ctx context.Context, p *cli.Program, f bench.TransferOptions, out *render.Printer, args []string) error {
	if f.Nodes < 1 || f.Size < 1 || f.Size > load.MaxSize {
		return cli.Usagef("--nodes must be at least 1, and --size 1 to %d", load.MaxSize)
	}
	p.Started = true
	report, err := benchRunner(p).Transfer(ctx, f, args)
	if err != nil {
		return err
	}
	return out.ShowValue(report, report.Text)
}

func benchRunner(p *cli.Program) *bench.Runner {
	dial := func(address string) (*client.Client, error) { return p.Dial(address, false) }
	return &bench.Runner{Version: p.Version, Stderr: p.Stderr, Dial: dial, ClientFlags: append(p.TLS.Args(), p.APIKey.Args()...)}
}
