package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// errSkipped reports that a prerequisite of a row is missing.
var errSkipped = errors.New("skipped")

// exitAbsent is pgbench's exit code if PostgreSQL is not installed.
const exitAbsent = 3

// A session is the runs of one row.
type session struct {
	bench    *bench
	ctx      context.Context
	commands []string
	// modulesDir is the row's temporary plugin directory. The printed commands show it as DIR.
	modulesDir string
}

// A result has the fields of the programs' output that rows use.
type result struct {
	System string `json:"system"`
	Disk   struct {
		Log  latency `json:"log_store_ms"`
		Sync latency `json:"append_and_sync_ms"`
	} `json:"disk"`
	Seconds      float64   `json:"seconds"`
	Calls        int64     `json:"calls"`
	Operations   int64     `json:"operations"`
	PerSecond    float64   `json:"operations_per_second"`
	Refused      int64     `json:"refused"`
	Latency      latency   `json:"latency_ms"`
	Above        latency   `json:"event_after_write_ms"`
	Acknowledged int64     `json:"acknowledged"`
	ReadBack     int64     `json:"read_back"`
	ServerCores  float64   `json:"server_cpu_cores"`
	ServerCPU    float64   `json:"server_cpu_us_per_operation"`
	NodeCores    []float64 `json:"node_cpu_cores"`
	ServerRSS    int64     `json:"server_rss_bytes"`
	Growth       int64     `json:"server_rss_growth_bytes"`
	ClientCores  float64   `json:"client_cpu_cores"`
	Exported     float64   `json:"exported_nodes_per_second"`
	Imported     float64   `json:"imported_nodes_per_second"`
	Writes       *result   `json:"writes"`
	// writesFellBehind is set if the writes beside this run did not reach their rate.
	writesFellBehind bool
}

// answeredWithin reports whether a run meets a target for its p95. Latencies omit refused calls, so a refusal is a miss.
func (r result) answeredWithin(p95 float64) bool { return r.Refused == 0 && r.Latency.P95 < p95 }

type latency struct {
	Mean float64 `json:"mean"`
	P50  float64 `json:"p50"`
	P95  float64 `json:"p95"`
	P99  float64 `json:"p99"`
}

// ours runs a workload of memory-graph bench.
func (s *session) ours(args ...string) (result, error) {
	return s.check(s.run(s.bench.binary, s.benchArgs(args), "--data-dir", "-o", "json"))
}

// benchArgs returns the arguments of memory-graph for a workload, with a duration unless it has one or ends by itself.
func (s *session) benchArgs(args []string) []string {
	duration := s.bench.duration
	if args[0] == "calls" {
		duration = s.bench.callsDuration
	}
	endsByItself := slices.Contains([]string{"transfer", "fill"}, args[0])
	args = append([]string{"bench"}, args...)
	if endsByItself || slices.Contains(args, "--duration") {
		return args
	}
	return slices.Insert(args, serverFlags(args), "--duration", duration.String())
}

// serverFlags is where the flags of the server begin in the arguments of memory-graph bench: those of bench go before.
func serverFlags(args []string) int {
	if at := slices.Index(args, "--"); at >= 0 {
		return at
	}
	return len(args)
}

// check rejects a result unless every acknowledged write was read back.
func (s *session) check(r result, err error) (result, error) {
	if err != nil {
		return r, err
	}
	if r.ReadBack != r.Acknowledged {
		return r, fmt.Errorf("%d of %d acknowledged writes were read back", r.ReadBack, r.Acknowledged)
	}
	return r, nil
}

// postgres runs pgbench.
func (s *session) postgres(args ...string) (result, error) {
	r, err := s.run(s.bench.pgbench, append(args, "-duration", s.bench.duration.String()), "-data-dir")
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == exitAbsent {
		return r, fmt.Errorf("PostgreSQL is not installed (apt-get install postgresql): %w", errSkipped)
	}
	return r, err
}

// run runs a program and parses its output. The printed command omits the directory and the output format, which differ
// when a reader repeats it.
func (s *session) run(program string, args []string, dataDir string, more ...string) (r result, err error) {
	told := filepath.Base(program) + " " + strings.Join(args, " ")
	if s.modulesDir != "" {
		told = strings.ReplaceAll(told, s.modulesDir, "DIR")
	}
	s.record(told)
	if s.bench.dataDir != "" && dataDir != "" {
		more = append(more, dataDir, s.bench.dataDir)
	}
	args = slices.Insert(slices.Clone(args), serverFlags(args), more...)
	cmd := exec.CommandContext(s.ctx, program, args...)
	// It must stop its server and remove its directory.
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	if err := cmd.Run(); err != nil {
		return r, fmt.Errorf("%s%w", lastLines(errs.String()), err)
	}
	if err := json.Unmarshal(out.Bytes(), &r); err != nil {
		return r, fmt.Errorf("%s: %w", told, err)
	}
	return r, nil
}

// record adds a command to those that are printed with the row, once.
func (s *session) record(command string) {
	if !slices.Contains(s.commands, command) {
		s.commands = append(s.commands, command)
	}
}

// lastLines returns the end of a program's output. A server that fails to start prints the cause just before its parent
// gives up.
func lastLines(s string) string {
	lines := strings.Split(strings.TrimSpace(s), "\n")
	lines = lines[max(0, len(lines)-3):]
	if lines[0] == "" {
		return ""
	}
	return strings.Join(lines, "; ") + ": "
}
