package bench

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/bench/load"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// GrowOptions configure [Runner.Grow]. Small and Nodes are the two sizes of the graph, in prompts.
type GrowOptions struct {
	load.Options
	Small, Nodes int64
	DataDir      string
}

// A GrowReport is the result of [Runner.Grow].
type GrowReport struct {
	Server       ServerInfo  `json:"server"`
	Acknowledged int64       `json:"acknowledged"`
	ReadBack     int64       `json:"read_back"`
	Growth       GrowFigures `json:"growth"`
}

// GrowFigures are the measurements of one server at two sizes.
type GrowFigures struct {
	Small   int64      `json:"small_nodes"`
	Large   int64      `json:"large_nodes"`
	Costs   []GrowCost `json:"costs"`
	Loaded  float64    `json:"loaded_nodes_per_second"`
	RSS     int64      `json:"server_rss_bytes"`
	Killed  float64    `json:"kill_to_ready_ms"`
	Restart float64    `json:"restart_to_ready_ms"`
	Content int64      `json:"content_bytes"`
	IDs     int64      `json:"id_bytes"`
	OnDisk  int64      `json:"graph_disk_bytes"`
	Spaces  diskBytes  `json:"disk_bytes"`
}

// diskBytes are the bytes on disk of each keyspace.
type diskBytes map[string]int64

// A GrowCost is the latency of one call at both sizes, in milliseconds.
type GrowCost struct {
	Call  string       `json:"call"`
	Small load.Latency `json:"small_ms"`
	Large load.Latency `json:"large_ms"`
}

// A growRun is the state of one run of Grow.
type growRun struct {
	*Runner
	GrowOptions
	args   []string
	server *serverProcess
	growth *load.Growth
	report GrowReport
}

// Grow starts a server with serverFlags and compares the cost of calls at two sizes of the graph.
func (b *Runner) Grow(ctx context.Context, f GrowOptions, serverFlags []string) (report GrowReport, err error) {
	g := &growRun{Runner: b, GrowOptions: f, args: serverFlags}
	if g.server, err = b.startServer(ctx, f.DataDir, serverFlags); err != nil {
		return report, err
	}
	dir := g.server.dir
	defer closing(&err, func() error { return os.RemoveAll(dir) })
	defer closing(&err, func() error {
		if g.server == nil {
			return nil
		}
		return g.server.kill()
	})
	if err := g.run(ctx); err != nil {
		return report, err
	}
	return g.report, nil
}

func (g *growRun) run(ctx context.Context) (err error) {
	g.report.Server = g.server.ServerInfo
	g.Address = g.server.address
	g.Server = g.server.process
	if g.growth, err = load.NewGrowth(ctx, g.Options); err != nil {
		return err
	}
	defer g.growth.Close()
	if err := g.measure(ctx); err != nil {
		return err
	}
	figures := &g.report.Growth
	if figures.Killed, err = g.restart(ctx, (*serverProcess).kill); err != nil {
		return err
	}
	if figures.Restart, err = g.restart(ctx, (*serverProcess).terminate); err != nil {
		return err
	}
	held := g.growth.Held()
	if g.report.ReadBack, err = g.growth.ReadBack(ctx); err != nil {
		return fmt.Errorf("read back, no result reported: %w", err)
	}
	g.report.Acknowledged = g.growth.Acknowledged()
	figures.RSS = g.growth.RSS()
	figures.Content = held.Content
	figures.IDs = held.IDs
	g.growth.Close()
	server := g.server
	g.server = nil
	if err := server.terminate(); err != nil {
		return err
	}
	return g.measureDisk(ctx, server.dir)
}

// measure fills the server and measures at both sizes.
func (g *growRun) measure(ctx context.Context) (err error) {
	figures := &g.report.Growth
	figures.Small = g.Small
	figures.Large = g.Nodes
	var costs [2][]load.CallCost
	for i, nodes := range []int64{g.Small, g.Nodes} {
		fmt.Fprintf(g.Stderr, "filling to %s\n", plural.Count(nodes, "prompt"))
		if figures.Loaded, err = g.growth.Fill(ctx, nodes); err != nil {
			return err
		}
		g.growth.Settle(ctx)
		if costs[i], err = g.growth.Measure(ctx); err != nil {
			return err
		}
	}
	for i, small := range costs[0] {
		figures.Costs = append(figures.Costs, GrowCost{Call: small.Call, Small: small.Latency, Large: costs[1][i].Latency})
	}
	return nil
}

// restart stops the server with end and starts it again. It returns the time to ready in milliseconds.
func (g *growRun) restart(ctx context.Context, end func(*serverProcess) error) (float64, error) {
	server := g.server
	g.server = nil
	g.growth.Close()
	if err := end(server); err != nil {
		return 0, err
	}
	start := time.Now()
	server, err := g.startServerIn(ctx, server.dir, g.args)
	if err != nil {
		return 0, err
	}
	took := time.Since(start)
	g.server = server
	return took.Seconds() * 1000, g.growth.Connect(ctx, server.address, server.process)
}

// serverKeys returns the encryption keys of a server that was started with args and this process's environment.
func serverKeys(args []string) (*keyring.Keyring, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.ParseErrorsAllowlist.UnknownFlags = true
	file := flags.String(config.EncryptionKeyFileFlag, os.Getenv(config.EncryptionKeyFileVariable), "")
	if err := flags.Parse(args); err != nil {
		return nil, err
	}
	return config.ReadEncryptionKeys(*file, os.Getenv(config.EncryptionKeyVariable))
}

// measureDisk compacts the store of the stopped server and sums its size on disk.
func (g *growRun) measureDisk(ctx context.Context, dir string) (err error) {
	keys, err := serverKeys(g.args)
	if err != nil {
		return err
	}
	rows, err := store.OpenPebble(identity.Folder(dir).Store(), store.Options{Keys: keys})
	if err != nil {
		return err
	}
	defer closing(&err, rows.Close)
	if err := rows.CompactAll(ctx); err != nil {
		return err
	}
	usage, err := rows.DiskUsage(graph.DefaultTenant)
	if err != nil {
		return err
	}
	figures := &g.report.Growth
	figures.Spaces = diskBytes{}
	for _, u := range usage {
		figures.Spaces[u.Space] = int64(u.Bytes)
		if u.Graph {
			figures.OnDisk += int64(u.Bytes)
		}
	}
	return nil
}

// Text formats the report for a terminal.
func (r GrowReport) Text() string {
	f := r.Growth
	rows := [][]string{}
	for _, c := range f.Costs {
		rows = append(rows, []string{
			c.Call, fmt.Sprintf("%.3f ms", c.Small.P50), fmt.Sprintf("%.3f ms", c.Large.P50),
			fmt.Sprintf("%.2f", c.Large.P50/c.Small.P50),
		})
	}
	heading := []string{"p50 of", plural.Count(f.Small, "prompt"), plural.Count(f.Large, "prompt"), "ratio"}
	costs := render.Table(heading, rows)
	var spaces []string
	for name, bytes := range f.Spaces {
		spaces = append(spaces, fmt.Sprintf("%s %.1f MiB", name, float64(bytes)/(1<<20)))
	}
	slices.Sort(spaces)
	return costs + "\n\n" + render.Fields("server", r.Server.String(),
		"loaded at", fmt.Sprintf("%.0f prompts/s", f.Loaded),
		"memory", fmt.Sprintf("server %d MiB peak", f.RSS>>20),
		"ready", fmt.Sprintf("%.0f ms after a kill, %.0f ms after a stop", f.Killed, f.Restart),
		"graph on disk", fmt.Sprintf("%.1f MiB, %.2f × contents (%.1f MiB) and ids (%.1f MiB)",
			float64(f.OnDisk)/(1<<20), float64(f.OnDisk)/float64(f.Content+f.IDs),
			float64(f.Content)/(1<<20), float64(f.IDs)/(1<<20)),
		"by keyspace", strings.Join(spaces, "\n"),
		"read back", fmt.Sprintf("%d of %s", r.ReadBack, plural.Count(r.Acknowledged, "acknowledged write")))
}
