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

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/load"
)

// A Runner runs benchmarks.
type Runner struct {
	// Version is the program's version, for the reports.
	Version string
	// Stderr receives progress and the logs of child processes.
	Stderr io.Writer
	// Dial connects to a server that the Runner has started.
	Dial func(address string) (*client.Client, error)
}

// WorkloadOptions are what the command's flags are read into.
type WorkloadOptions struct {
	load.Options
	DataDir    string
	CPUProfile string
	PIDs       []int
	Plugins    []string
}

// Workload runs one workload against f.Address or, if that is empty, against a server that it starts with serverFlags.
func (b *Runner) Workload(ctx context.Context, f WorkloadOptions, serverFlags []string) (report WorkloadReport, err error) {
	server := ServerInfo{Version: b.Version}
	f.Server = processMeter(f.PIDs)
	var disk *load.Disk
	if f.Address == "" {
		started, err := b.startServer(ctx, f.DataDir, serverFlags)
		if err != nil {
			return report, err
		}
		defer closing(&err, started.stop)
		f.Address, f.Server, server = started.address, started.process, started.ServerInfo
		if err := b.enablePlugins(ctx, f.Address, f.Plugins); err != nil {
			return report, err
		}
		d, err := load.MeasureDisk(ctx, f.DataDir, f.Size, diskProbeDuration)
		if err != nil {
			return report, err
		}
		disk = &d
	}
	stop, err := startCPUProfile(f.CPUProfile)
	if err != nil {
		return report, err
	}
	defer closing(&err, stop)
	result, err := load.Run(ctx, f.Options)
	if err != nil {
		return report, err
	}
	report = WorkloadReport{Server: server, Disk: disk, Result: result}
	return report, nil
}

// enablePlugins has a server run plugins, in the order of their priorities and names.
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

// processMeter measures processes of this machine; none: nobody measures.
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

// startCPUProfile starts a CPU profile; no name, no profile.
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

// A WorkloadReport is a result with the server that it is of.
type WorkloadReport struct {
	Server ServerInfo `json:"server"`
	Disk   *load.Disk `json:"disk,omitempty"`
	load.Result
}

// diskProbeDuration is how long the log store, and a file, are written to before a run.
const diskProbeDuration = time.Second

func (r WorkloadReport) Text() string {
	ms := func(v float64) string { return strconv.FormatFloat(v, 'f', 2, 64) + " ms" }
	latency := func(l load.Latency) string {
		return fmt.Sprintf("p50 %s, p95 %s, p99 %s, p99.9 %s, most %s", ms(l.P50), ms(l.P95), ms(l.P99), ms(l.P999), ms(l.Max))
	}
	clients := fmt.Sprintf("%d on %d connections", r.Clients, r.Connections)
	if r.Rate > 0 {
		clients += fmt.Sprintf(", %g calls a second", r.Rate)
	}
	var refused, cpu, memory, above, disk string
	if r.Disk != nil {
		disk = fmt.Sprintf("one entry into the log store alone p50 %s; append and sync p50 %s", ms(r.Disk.Log.P50), ms(r.Disk.Sync.P50))
	}
	if r.Refused > 0 {
		refused = strconv.FormatInt(r.Refused, 10)
	}
	if r.ServerRSS > 0 {
		cpu = fmt.Sprintf("server %.2f cores, %.1f µs each; client %.2f cores", r.ServerCores, r.ServerCPU, r.ClientCores)
		memory = fmt.Sprintf("server %d MiB at most, %d MiB more than at the start", r.ServerRSS>>20, r.ServerGrowth>>20)
	}
	if r.Above != nil {
		above = latency(*r.Above)
	}
	return render.Fields("workload", r.Workload, "server", r.Server.String(), "clients", clients,
		"per second", fmt.Sprintf("%.0f (%d in %.1f s)", r.PerSecond, r.Operations, r.Seconds),
		"latency", latency(r.Latency), "event after write", above, "refused", refused, "CPU", cpu, "memory", memory, "disk", disk,
		"read back", fmt.Sprintf("%d of %d acknowledged writes", r.ReadBack, r.Acknowledged))
}

// closing runs closeFn in a deferred call and joins its error to the function's result.
func closing(err *error, closeFn func() error) { *err = errors.Join(*err, closeFn()) }
