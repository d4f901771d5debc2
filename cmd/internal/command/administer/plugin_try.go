package administer

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/module"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/plugintest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Files in a plugin directory that `plugin new` created.
const (
	pluginProgram = "main.go"
	pluginCases   = "cases.json"
)

// readPlugin reads a plugin's file or directory. It first builds Go source where possible, so that the current code is
// tested.
func readPlugin(p *cli.Program, path string) (*module.Module, error) {
	_, missing := os.Stat(filepath.Join(path, pluginProgram))
	if _, err := exec.LookPath("go"); err != nil || missing != nil {
		return module.Read(path)
	}
	fmt.Fprintf(p.Stderr, "building %s\n", render.Sanitize(path))
	return plugintest.Build(path)
}

// local returns a command that works on a plugin's file or directory, without a server.
func local(p *cli.Program, cmd *cobra.Command, run func(context.Context, *module.Module, *render.Printer, string) error) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	return p.Printing(cmd, func(args []string, out *render.Printer) error {
		p.Started = true
		m, err := readPlugin(p, args[0])
		if err != nil {
			return err
		}
		return run(cmd.Context(), m, out, args[0])
	})
}

// trying runs an action on a plugin, in a sandbox that grants every capability that the plugin requests.
func trying(ctx context.Context, p *cli.Program, m *module.Module, do func(plugin.Source) error) (err error) {
	sandbox, err := module.NewSandbox(ctx, module.Options{
		MemoryMiB: max(module.DefaultMemoryMiB, m.Manifest().MemoryMiB), Allow: func(string, module.Grant) bool { return true }, Output: p.Stderr,
	})
	if err != nil {
		return err
	}
	defer cli.Closing(&err, func() error { return sandbox.Close(context.WithoutCancel(ctx)) })
	return do(sandbox.Source(m))
}

func newPluginValidateCommand(p *cli.Program) *cobra.Command {
	return local(p, &cobra.Command{
		Use: "validate PATH", Short: "Check that a server would accept a plugin, and show its manifest",
		Long: `validate reads a plugin's file or directory and starts the plugin once. The digest that it prints is the value
for a server's --plugin-sha256.`,
		Example: "  memory-graph plugin validate my_guard",
	}, func(ctx context.Context, m *module.Module, out *render.Printer, _ string) error {
		err := trying(ctx, p, m, func(s plugin.Source) error {
			if err := plugin.CheckMetadata(s.Metadata()); err != nil {
				return err
			}
			return starts(ctx, s)
		})
		if err != nil {
			return err
		}
		about := m.Manifest()
		return out.ShowValue(struct {
			module.Manifest
			Digest   string `json:"digest"`
			Bytes    int    `json:"bytes"`
			SignedBy string `json:"signed_by,omitempty"`
		}{about, m.Digest(), len(m.Packed()), config.FormatPublicKey(m.Signer())}, func() string {
			return render.Fields(
				"plugin", about.Name,
				"version", about.Version,
				"description", about.Description,
				"hooks", words(about.Hooks),
				"requests", words(about.Grants),
				"digest", m.Digest(), "bytes", cli.FormatUint(uint64(len(m.Packed()))), "signed by", config.FormatPublicKey(m.Signer()))
		})
	})
}

func newPluginBuildCommand(p *cli.Program) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "build PATH", Short: "Build a plugin into a single file for --plugin-dirs",
		Long: `build packs a plugin's module and its plugin.json into one file; Go source is compiled first. A server runs a
file in its --plugin-dirs once the plugin is enabled. To add a plugin to a running cluster, use: memory-graph
plugin install PATH`,
		Example: "  memory-graph plugin build my_guard --file plugins/my_guard.wasm",
	}
	cmd.Flags().StringVar(&file, "file", "", "output file (default: NAME.wasm)")
	_ = cmd.MarkFlagFilename("file")
	return local(p, cmd, func(_ context.Context, m *module.Module, out *render.Printer, _ string) error {
		return writeModule(m, cmp.Or(file, m.Manifest().Name+".wasm"), out)
	})
}

// starts checks that a plugin starts. A plugin that only rejects an empty configuration passes.
func starts(ctx context.Context, s plugin.Source) error {
	limited, cancel := context.WithTimeout(ctx, plugintest.StartTime)
	defer cancel()
	one, err := s.Open(limited)
	if err != nil {
		return err
	}
	err = one.Init(limited, nil)
	for _, kind := range []error{module.ErrInvalid, sdk.ErrMalformed, plugin.ErrTrap, plugin.ErrMemory, plugin.ErrTimeout} {
		if errors.Is(err, kind) {
			return err
		}
	}
	return one.Shutdown(ctx)
}

func words[S ~string](all []S) string {
	var text []string
	for _, s := range all {
		text = append(text, string(s))
	}
	return strings.Join(text, " ")
}

// verdicts receives the failures of a plugin's tests.
type verdicts struct {
	ctx    context.Context
	failed []string
}

func (v *verdicts) Helper()                  {}
func (v *verdicts) Context() context.Context { return v.ctx }
func (v *verdicts) Errorf(format string, args ...any) {
	v.failed = append(v.failed, fmt.Sprintf(format, args...))
}

func newPluginTestCommand(p *cli.Program) *cobra.Command {
	return local(p, &cobra.Command{
		Use: "test PATH", Short: "Run a plugin on its test cases and on unusual input",
		Long: `test runs a plugin on the test cases in its directory (` + pluginCases + `), then on unusual records, and checks how
its running time grows with the length of a text. Exit codes: 0 all checks pass, 1 otherwise.`,
		Example: "  memory-graph plugin test my_guard",
	}, func(ctx context.Context, m *module.Module, out *render.Printer, path string) error {
		cases, err := readCases(path)
		if err != nil {
			return err
		}
		v := &verdicts{ctx: ctx, failed: []string{}}
		if err := trying(ctx, p, m, func(s plugin.Source) error { plugintest.Run(v, s, cases...); return ctx.Err() }); err != nil {
			return err
		}
		told := struct {
			Plugin string   `json:"plugin"`
			Cases  int      `json:"cases"`
			Failed []string `json:"failed"`
		}{m.Manifest().Name, len(cases), v.failed}
		err = out.ShowValue(told, func() string {
			return render.Fields(
				"plugin", told.Plugin,
				"cases", fmt.Sprintf("%d, plus unusual input", told.Cases),
				"failed", strings.Join(told.Failed, "\n"))
		})
		if err == nil && len(v.failed) > 0 {
			err = errors.New("the plugin failed its tests")
		}
		return err
	})
}

// readCases reads the test cases in a plugin's directory. A plugin file has none.
func readCases(path string) (cases []plugintest.Case, err error) {
	file := filepath.Join(path, pluginCases)
	text, err := os.ReadFile(file)
	if info, statErr := os.Stat(path); errors.Is(err, fs.ErrNotExist) || statErr == nil && !info.IsDir() {
		return nil, nil
	}
	if err == nil {
		text, err = textfile.Decode(text)
	}
	if err == nil {
		err = json.Unmarshal(text, &cases)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return cases, nil
}

func newPluginBenchCommand(p *cli.Program) *cobra.Command {
	var calls, size int
	var config string
	cmd := &cobra.Command{
		Use: "bench PATH", Short: "Measure a plugin's latency per call",
		Long: `bench calls a plugin repeatedly with a prompt and reports the latency. A plugin runs before every write, so
keep it below a millisecond.`,
		Example: "  memory-graph plugin bench my_guard --bytes 10000",
	}
	cmd.Flags().IntVar(&calls, "calls", 10_000, "number of calls")
	cmd.Flags().IntVar(&size, "bytes", 1024, "size of the prompt, in bytes")
	cmd.Flags().StringVar(&config, "config", "", configUsage)
	_ = cmd.MarkFlagFilename("config")
	return local(p, cmd, func(ctx context.Context, m *module.Module, out *render.Printer, _ string) error {
		if calls < 1 || size < 0 || size > cli.MaxInputBytes {
			return cli.Usagef("--calls is %d, must be at least 1; --bytes is %d, must be 0 to %d", calls, size, cli.MaxInputBytes)
		}
		settings := []byte("{}")
		if config != "" {
			var err error
			if settings, err = ReadConfig(p, config); err != nil {
				return err
			}
		}
		var took []time.Duration
		hook := plugintest.UsualHook(m.Manifest().Metadata)
		err := trying(ctx, p, m, func(s plugin.Source) (err error) {
			took, err = timed(ctx, s, settings, promptOf(hook, size), calls)
			return err
		})
		if err != nil {
			return err
		}
		slices.Sort(took)
		at := func(share float64) time.Duration { return took[int(share*float64(len(took)-1))] }
		told := struct {
			Plugin string `json:"plugin"`
			Hook   string `json:"hook"`
			Calls  int    `json:"calls"`
			P50    int64  `json:"p50_ns"`
			P99    int64  `json:"p99_ns"`
			Max    int64  `json:"max_ns"`
		}{m.Manifest().Name, string(hook), calls, int64(at(0.5)), int64(at(0.99)), int64(at(1))}
		return out.ShowValue(told, func() string {
			return render.Fields(
				"plugin", told.Plugin,
				"hook", told.Hook,
				"calls", fmt.Sprint(calls),
				"p50", at(0.5).String(),
				"p99", at(0.99).String(),
				"max", at(1).String())
		})
	})
}

// promptOf returns a hook call for a prompt of the given size in bytes.
func promptOf(hook sdk.Hook, size int) func() *sdk.Call {
	const text = "What is a heron, and where does it sleep? "
	content := strings.Repeat(text, size/len(text)+1)[:size]
	return func() *sdk.Call {
		return &sdk.Call{
			Hook: hook, Type: sdk.TypePrompt, Tenant: "default", Node: "n1", ID: "p1", Session: "s1",
			Fields: []sdk.Field{{Name: "session_id", Value: "s1", Fixed: true}, {Name: "content", Value: content}, {Name: "metadata.model", Value: "gpt-4"}},
		}
	}
}

// timed returns the duration of each call, including the calls that the plugin refuses.
func timed(ctx context.Context, s plugin.Source, config json.RawMessage, call func() *sdk.Call, calls int) (took []time.Duration, err error) {
	if err := plugin.CheckConfig(s.Metadata(), config); err != nil {
		return nil, err
	}
	one, err := plugintest.Start(ctx, s, config)
	if err != nil {
		return nil, err
	}
	defer cli.Closing(&err, func() error { return one.Shutdown(context.WithoutCancel(ctx)) })
	for range calls {
		c, start := call(), time.Now()
		err := plugintest.Hook(ctx, one, c)
		took = append(took, time.Since(start))
		var refusal *sdk.Refusal
		if err != nil && !errors.As(err, &refusal) {
			return nil, err
		}
	}
	return took, nil
}
