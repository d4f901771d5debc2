// Package bench runs the benchmarks of `memory-graph bench` and builds their reports.
//
// It starts this program as a server in a child process, loads it through package load, and reads every acknowledged
// write back: a run that lost a write returns an error and no figures. It knows nothing of flags or output formats.
package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/pprof"
	"strconv"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/load"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// A Runner runs benchmarks.
type Runner struct {
	// Version is the program's version, for the reports.
	Version string
	// Stderr receives progress and the logs of child processes.
	Stderr io.Writer
	// Dial connects to a server that the Runner has started.
	Dial func(address string) (*client.Client, error)
	// ClientFlags are added to the client commands that run as child processes.
	ClientFlags []string
}

// WorkloadOptions configure [Runner.Workload].
type WorkloadOptions struct {
	load.Options
	DataDir    string
	CPUProfile string
	PIDs       []int
	Plugins    []string
}

// Workload runs one workload against opts.Address or, if that is empty, a server that it starts with serverFlags.
func (b *Runner) Workload(ctx context.Context, opts WorkloadOptions, serverFlags []string) (report WorkloadReport, err error) {
	server := ServerInfo{Version: b.Version}
	opts.Server = processMeter(opts.PIDs)
	var disk *load.Disk
	if opts.Address == "" {
		started, err := b.startServer(ctx, opts.DataDir, serverFlags)
		if err != nil {
			return report, err
		}
		defer closing(&err, started.stop)
		opts.Address = started.address
		opts.Server = started.process
		server = started.ServerInfo
		if err := b.enablePlugins(ctx, opts.Address, opts.Plugins); err != nil {
			return report, err
		}
		d, err := load.MeasureDisk(ctx, opts.DataDir, opts.Size, diskProbeDuration)
		if err != nil {
			return report, err
		}
		disk = &d
	}
	stop, err := startCPUProfile(opts.CPUProfile)
	if err != nil {
		return report, err
	}
	defer closing(&err, stop)
	result, err := load.Run(ctx, opts.Options)
	if err != nil {
		return report, err
	}
	report = WorkloadReport{Server: server, Disk: disk, Result: result}
	return report, nil
}

// enablePlugins enables plugins on a server. They run in the order of their priorities and names.
func (b *Runner) enablePlugins(ctx context.Context, address string, names []string) (err error) {
	if len(names) == 0 {
		return nil
	}
	conn, err := b.Dial(address)
	if err != nil {
		return err
	}
	defer closing(&err, conn.Close)
	for _, name := range names {
		if _, err := graphgrpc.NewPluginServiceClient(conn).Enable(ctx, &pb.EnablePluginRequest{Name: name}); err != nil {
			return fmt.Errorf("enable plugin %s: %w", name, err)
		}
	}
	return nil
}

// processMeter returns a meter of the CPU and memory of local processes, or nil if there are none.
func processMeter(pids []int) load.Meter {
	var all load.Processes
	for _, pid := range pids {
		all = append(all, load.Process(pid))
	}
	if all == nil {
		return nil
	}
	return all
}

// startCPUProfile starts writing a CPU profile to the named file. It does nothing if name is empty.
func startCPUProfile(name string) (stop func() error, err error) {
	if name == "" {
		return func() error { return nil }, nil
	}
	file, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return func() error {
		pprof.StopCPUProfile()
		return file.Close()
	}, nil
}

// A WorkloadReport is the result of [Runner.Workload], with a description of the server and its disk.
type WorkloadReport struct {
	Server ServerInfo `json:"server"`
	Disk   *load.Disk `json:"disk,omitempty"`
	load.Result
}

// diskProbeDuration is how long the bare log store, and a plain file, are measured before a run.
const diskProbeDuration = time.Second

// Text formats the report for a terminal.
func (r WorkloadReport) Text() string {
	ms := func(v float64) string { return strconv.FormatFloat(v, 'f', 2, 64) + " ms" }
	latency := func(l load.Latency) string {
		return fmt.Sprintf("p50 %s, p95 %s, p99 %s, p99.9 %s, most %s", ms(l.P50), ms(l.P95), ms(l.P99), ms(l.P999), ms(l.Max))
	}
	clients := fmt.Sprintf("%d on %s", r.Clients, plural.Count(r.Connections, "connection"))
	if r.Rate > 0 {
		clients += fmt.Sprintf(", %g calls/s", r.Rate)
	}
	var refused, cpu, memory, above, writes, disk string
	if r.Disk != nil {
		disk = fmt.Sprintf("log store append p50 %s; file append and fsync p50 %s", ms(r.Disk.Log.P50), ms(r.Disk.Sync.P50))
	}
	if r.Refused > 0 {
		refused = strconv.FormatInt(r.Refused, 10)
	}
	if r.ServerRSS > 0 {
		cpu = fmt.Sprintf("server %.2f cores, %.1f µs per operation; client %.2f cores",
			r.ServerCores, r.ServerCPU, r.ClientCores)
		memory = fmt.Sprintf("server %d MiB peak, %d MiB above the start", r.ServerRSS>>20, r.ServerGrowth>>20)
	}
	if r.Above != nil {
		above = latency(*r.Above)
	}
	if r.Writes != nil {
		writes = fmt.Sprintf("%.0f per second; %s", r.Writes.PerSecond, latency(r.Writes.Latency))
	}
	return render.Fields("workload", r.Workload, "server", r.Server.String(), "clients", clients,
		"per second", fmt.Sprintf("%.0f (%d in %.1f s)", r.PerSecond, r.Operations, r.Seconds),
		"latency", latency(r.Latency), "event after write", above, "writes", writes, "refused", refused,
		"CPU", cpu, "memory", memory, "disk", disk,
		"read back", fmt.Sprintf("%d of %s", r.ReadBack, plural.Count(r.Acknowledged, "acknowledged write")))
}

// closing runs closeFn in a deferred call and joins its error to the function's result.
func closing(err *error, closeFn func() error) { *err = errors.Join(*err, closeFn()) }
