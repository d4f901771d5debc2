package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/load"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/process"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// TransferOptions configure [Runner.Transfer].
type TransferOptions struct {
	load.Options
	Nodes   int64
	DataDir string
}

// A TransferReport is the result of [Runner.Transfer].
type TransferReport struct {
	Server       ServerInfo `json:"server"`
	Nodes        int64      `json:"nodes"`
	Edges        int64      `json:"edges"`
	FileBytes    int64      `json:"file_bytes"`
	Exported     float64    `json:"exported_nodes_per_second"`
	Imported     float64    `json:"imported_nodes_per_second"`
	ServerCores  float64    `json:"server_cpu_cores"`
	ServerCPU    float64    `json:"server_cpu_us_per_operation"`
	Acknowledged int64      `json:"acknowledged"`
	ReadBack     int64      `json:"read_back"`
}

// Text formats the report for a terminal.
func (r TransferReport) Text() string {
	return render.Fields("server", r.Server.String(),
		"graph", fmt.Sprintf("%s, %s, %d MiB of JSON Lines", plural.Count(r.Nodes, "node"),
			plural.Count(r.Edges, "edge"), r.FileBytes>>20),
		"export", fmt.Sprintf("%.0f nodes/s", r.Exported), "import", fmt.Sprintf("%.0f nodes/s", r.Imported),
		"CPU", fmt.Sprintf("server %.2f cores while importing, %.1f µs per node", r.ServerCores, r.ServerCPU),
		"read back", fmt.Sprintf("%d of %s", r.ReadBack, plural.Count(r.Acknowledged, "acknowledged write")))
}

// Transfer measures an export from one server and the import into another. Both are started with serverFlags.
func (b *Runner) Transfer(ctx context.Context, opts TransferOptions, serverFlags []string) (report TransferReport, err error) {
	dir, err := os.MkdirTemp(opts.DataDir, "memory-graph-bench-")
	if err != nil {
		return report, err
	}
	defer closing(&err, func() error { return os.RemoveAll(dir) })
	return b.transferThrough(ctx, opts, filepath.Join(dir, "graph.jsonl"), serverFlags)
}

// transferThrough fills one server, exports it to the file, and imports that into another.
func (b *Runner) transferThrough(ctx context.Context, opts TransferOptions, file string,
	args []string) (r TransferReport, err error) {
	from, err := b.startServer(ctx, opts.DataDir, args)
	if err != nil {
		return r, err
	}
	defer closing(&err, from.stop)
	opts.Address = from.address
	opts.Server = from.process
	growth, err := load.NewGrowth(ctx, opts.Options)
	if err != nil {
		return r, err
	}
	defer growth.Close()
	if _, err := growth.Fill(ctx, opts.Nodes); err != nil {
		return r, err
	}
	exported, err := b.timed(ctx, "export", "--address", from.address, "-o", file)
	if err != nil {
		return r, err
	}
	to, err := b.startServer(ctx, opts.DataDir, args)
	if err != nil {
		return r, err
	}
	defer closing(&err, to.stop)
	before, err := to.process.Usage()
	imported, err2 := b.timed(ctx, "import", "--address", to.address, file)
	after, err3 := to.process.Usage()
	if err := errors.Join(err2, growth.Connect(ctx, to.address, to.process)); err != nil {
		return r, err
	}
	held := growth.Held()
	r = TransferReport{
		Server: to.ServerInfo, Nodes: held.Nodes, Edges: held.Edges, Acknowledged: growth.Acknowledged(),
		Exported: float64(held.Nodes) / exported.Seconds(), Imported: float64(held.Nodes) / imported.Seconds(),
	}
	if err == nil && err3 == nil { // otherwise the CPU usage is unknown
		used := (after.CPU - before.CPU).Seconds()
		r.ServerCores = used / imported.Seconds()
		r.ServerCPU = used * 1e6 / float64(held.Nodes)
	}
	info, err := os.Stat(file)
	if err != nil {
		return r, err
	}
	r.FileBytes = info.Size()
	if r.ReadBack, err = growth.ReadBack(ctx); err != nil {
		return r, fmt.Errorf("read back, no result reported: %w", err)
	}
	return r, nil
}

// timed runs this program as a child process and returns the elapsed time.
func (b *Runner) timed(ctx context.Context, args ...string) (time.Duration, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	// #nosec G204 -- this program starts itself, without a shell
	cmd := exec.CommandContext(ctx, self, append(args, b.ClientFlags...)...)
	cmd.Stderr = b.Stderr
	process.KillWithParent(cmd)
	start := time.Now()
	if err := cmd.Run(); err != nil {
		return 0, fmt.Errorf("%s: %w", args[0], err)
	}
	return time.Since(start), nil
}
