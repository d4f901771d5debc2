// Command figures measures the throughput and latency figures of docs/reference/benchmarks.md, and prints them as
// Markdown tables with the command for each.
//
// It runs `memory-graph bench`, pgbench and the nodes of clusters, ours and etcd's, as separate processes, and reads the JSON
// that the benchmarks print. They verify the results; this command only compares them with the aims.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	var b bench
	var only string
	flag.StringVar(&b.binary, "binary", "bin/memory-graph", "the program to measure")
	flag.StringVar(&b.released, "released", "", "the last release, whose recalls are compared; none: no comparison")
	flag.StringVar(&b.pgbench, "pgbench", "bin/pgbench", "the program that measures PostgreSQL")
	flag.StringVar(&b.etcd, "etcd", "etcd", "the etcd to compare with: a path, or a name on PATH")
	flag.StringVar(&b.root, "root", ".", "the directory of the repository")
	flag.StringVar(&b.dataDir, "data-dir", "", "folder in which servers get theirs; none: that for temporary files")
	flag.StringVar(&only, "only", "figures,postgres", "which tables: figures, postgres, cluster, plugins, targets")
	flag.StringVar(&b.row, "row", "", "measure only the rows whose name matches this regular expression")
	flag.DurationVar(&b.duration, "duration", 8*time.Second, "how long each run is measured")
	flag.DurationVar(&b.callsDuration, "calls-duration", 80*time.Second, "how long a run of RecordCall is measured, so that it includes compactions")
	flag.Float64Var(&b.callRate, "call-rate", 0, "calls recorded a second while recalls are measured; 0: search for the rate of 70 % CPU")
	flag.Int64Var(&b.nodes, "nodes", 1_000_000, "prompts of the graph that a new follower fetches")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := b.run(ctx, strings.Split(only, ",")); err != nil {
		log.Fatal(err)
	}
}

// A bench is where things are and how long to measure.
type bench struct {
	binary, released, pgbench, etcd, root, dataDir, row string

	duration, callsDuration time.Duration
	callRate                float64
	nodes                   int64
}

// A line is one line of a table: the measurement, its target and its result.
type line struct {
	name, target, figure string
	met                  verdict
	load                 string
	commands             []string
}

type verdict string

const (
	yes  verdict = "yes"
	no   verdict = "**no**"
	open verdict = "–"
)

func judge(met bool) verdict {
	if met {
		return yes
	}
	return no
}

func (b *bench) run(ctx context.Context, tables []string) error {
	selected, err := regexp.Compile(b.row)
	if err != nil {
		return fmt.Errorf("-row: %w", err)
	}
	for _, name := range tables {
		var rows []row
		switch name {
		case "figures":
			rows = figures()
		case "postgres":
			rows = comparisons()
		case "cluster":
			rows = clusterRows(b.nodes)
		case "plugins":
			rows = pluginRows()
		case "targets":
			rows = targetRows()
		default:
			return fmt.Errorf("table %q is unknown: use figures, postgres, cluster, plugins or targets", name)
		}
		var lines []line
		for _, r := range rows {
			if !selected.MatchString(r.name) {
				continue
			}
			l := b.measure(ctx, r)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			log.Printf("%-44s %-28s %s  %s", l.name, l.target, l.met, l.figure)
			lines = append(lines, l)
		}
		fmt.Println(document(lines))
	}
	return nil
}

// measure runs one row. A run that fails has no figure, and says why.
func (b *bench) measure(ctx context.Context, r row) line {
	l := line{name: r.name, target: r.target, met: open, load: loadAverage()}
	run := &session{bench: b, ctx: ctx}
	figure, met, err := r.measure(run)
	l.figure = figure
	l.met = met
	l.commands = run.commands
	if err != nil {
		l.figure = "no figure: " + firstLine(err.Error())
		l.met = no
		if errors.Is(err, errSkipped) {
			l.figure = "not measured: " + firstLine(err.Error())
			l.met = open
		}
	}
	return l
}

func firstLine(s string) string {
	s, _, _ = strings.Cut(strings.TrimSpace(s), "\n")
	return s
}
