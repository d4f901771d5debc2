package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// The targets for plugins: microseconds per hook, MB per idle plugin, and the share of write throughput that ten may
// cost.
const (
	compiledHook, moduleHook = 5, 50
	idleMB                   = 8
	tenCost                  = 0.20
	manyPlugins              = 10
)

func pluginRows() []row {
	return []row{
		{"a compiled-in plugin, prompt of 1 KB", "overhead < 5 µs per hook", compiledIn},
		{"a module, prompt of 1 KB", "p99 < 50 µs per hook", oneModule(moduleHook)},
		{"ten modules, AddPrompt of 256 clients", "< 20 % fewer writes", tenModules},
		{"an idle module", "< 8 MB", idleModule},
	}
}

// compiledIn measures the host's overhead for a hook that inspects every text.
func compiledIn(s *session) (string, verdict, error) {
	ns, err := s.goBench("./rpc/plugin", "^BenchmarkHook$/^look$", "ns/op")
	return fmt.Sprintf("%.1f µs mean", ns/1e3), judge(ns < compiledHook*1e3), err
}

func idleModule(s *session) (string, verdict, error) {
	mib, err := s.goBench("./rpc/plugin/module", "^BenchmarkIdle$", "MiB")
	return fmt.Sprintf("%.0f MiB of memory (a module written in Go)", mib), judge(mib*(1<<20) < idleMB*1e6), err
}

// goBench runs a Go benchmark of the repository and reads one of its figures.
func (s *session) goBench(dir, name, unit string) (float64, error) {
	figures, err := s.goBenchFigures(dir, name, unit)
	return figures[unit], err
}

// goBenchFigures runs a Go benchmark of the repository and reads the figures with the given units.
func (s *session) goBenchFigures(dir, name string, units ...string) (map[string]float64, error) {
	args := []string{"test", dir, "-run", "^$", "-bench", name, "-benchtime", "1s"}
	s.commands = append(s.commands, "go "+strings.Join(args, " "))
	cmd := exec.CommandContext(s.ctx, "go", args...)
	cmd.Dir = s.bench.root
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%s: %s: %w", name, strings.Join(strings.Fields(string(out)), " "), err)
	}
	figures := map[string]float64{}
	for _, unit := range units {
		found := regexp.MustCompile(`([0-9.]+) ` + regexp.QuoteMeta(unit)).FindSubmatch(out)
		if found == nil {
			return nil, fmt.Errorf("%s reports no %s", name, unit)
		}
		figures[unit], err = strconv.ParseFloat(string(found[1]), 64)
		if err != nil {
			return nil, err
		}
	}
	return figures, nil
}

// measured is the plugin whose module is measured. Like a guard, it inspects every text.
const measured = "content_validator"

// oneModule times the hook of a module, whose p99 must be below a limit in microseconds.
func oneModule(limit float64) func(*session) (string, verdict, error) {
	return func(s *session) (string, verdict, error) {
		folder, err := s.modules(1)
		if err != nil {
			return "", open, err
		}
		defer os.RemoveAll(folder) //nolint:errcheck // a temporary directory that remains does not change the figure
		s.commands = append(s.commands, "memory-graph plugin bench "+measured)
		out, err := exec.CommandContext(s.ctx, s.bench.binary, "plugin", "bench", filepath.Join(folder, measured+"_0"), "--calls", "100000", "-o", "json").Output()
		if err != nil {
			return "", open, err
		}
		var took struct {
			P50 float64 `json:"p50_ns"`
			P99 float64 `json:"p99_ns"`
		}
		err = json.Unmarshal(out, &took)
		return fmt.Sprintf("%s: p50 %.0f, p99 %.0f µs", measured, took.P50/1e3, took.P99/1e3), judge(took.P99 < limit*1e3), err
	}
}

// tenModules compares writes with and without plugins, in turn.
func tenModules(s *session) (string, verdict, error) {
	folder, err := s.modules(manyPlugins)
	if err != nil {
		return "", open, err
	}
	defer os.RemoveAll(folder)
	var names []string
	for i := range manyPlugins {
		names = append(names, measured+"_"+strconv.Itoa(i))
	}
	var with, without [2]result
	for i := range with {
		if without[i], err = s.ours("write", "--clients", "256"); err != nil {
			return "", open, err
		}
		if with[i], err = s.ours("write", "--clients", "256", "--plugins", strings.Join(names, ","), "--", "--plugin-dirs", folder); err != nil {
			return "", open, err
		}
	}
	share := 1 - (with[0].PerSecond+with[1].PerSecond)/(without[0].PerSecond+without[1].PerSecond)
	return fmt.Sprintf("%.0f %% fewer: %s and %s/s with them (server %.1f µs CPU per operation), %s and %s/s without (%.1f µs)", share*100,
		whole(with[0].PerSecond), whole(with[1].PerSecond), with[0].ServerCPU, whole(without[0].PerSecond), whole(without[1].PerSecond), without[0].ServerCPU), judge(share < tenCost), nil
}

// modules makes a folder with copies of the measured plugin under names of their own.
func (s *session) modules(count int) (folder string, err error) {
	source := filepath.Join(s.bench.root, "rpc", "plugin", "examples", measured, "module")
	if folder, err = os.MkdirTemp(s.bench.dataDir, "modules-"); err != nil {
		return "", err
	}
	if folder, err = filepath.Abs(folder); err != nil {
		return "", err
	}
	s.modulesDir = folder
	code := filepath.Join(folder, "plugin.wasm")
	build := exec.CommandContext(s.ctx, "go", "build", "-buildmode=c-shared", "-ldflags=-s -w", "-o", code, ".")
	build.Dir = source
	build.Env = append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	if out, err := build.CombinedOutput(); err != nil {
		return folder, fmt.Errorf("build %s: %s%w", measured, lastLines(string(out)), err)
	}
	manifest, err := os.ReadFile(filepath.Join(source, "plugin.json"))
	if err != nil {
		return folder, err
	}
	for i := range count {
		name := measured + "_" + strconv.Itoa(i)
		if err := os.Mkdir(filepath.Join(folder, name), 0o755); err != nil {
			return folder, err
		}
		if err := os.Link(code, filepath.Join(folder, name, "plugin.wasm")); err != nil {
			return folder, err
		}
		own := bytes.Replace(manifest, []byte(`"`+measured+`"`), []byte(`"`+name+`"`), 1)
		if err := os.WriteFile(filepath.Join(folder, name, "plugin.json"), own, 0o644); err != nil {
			return folder, err
		}
	}
	return folder, os.Remove(code)
}
