package module

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const (
	// DefaultMemoryMiB is the default memory limit of an instance, and MaxMemoryMiB the highest configurable one.
	DefaultMemoryMiB = 32
	MaxMemoryMiB     = 512

	pageKiB     = 64
	pagesPerMiB = 1024 / pageKiB
)

// Options limits the resources that modules may use on a node.
type Options struct {
	// CacheDir caches compiled code across restarts. That code is trusted, so the directory is created private, and
	// rejected if other users can write to it. Without it, every start spends seconds compiling each module.
	CacheDir string
	// MemoryMiB limits an instance's memory; 0 means DefaultMemoryMiB.
	MemoryMiB int
	// Instances limits a plugin's instances, and so its concurrent calls; further calls wait. 0 means the number of
	// CPUs.
	Instances int
	// Idle is how long an unused instance is kept; 0 means 1 minute. One instance is always kept.
	Idle time.Duration
	// Allow reports whether the operator permits a grant for a plugin; nil permits none.
	Allow func(name string, g Grant) bool
	// Output receives what plugins print, for debugging. It may contain record content, so a server leaves it nil.
	Output io.Writer
}

// A Sandbox runs modules. All modules of a server share one.
type Sandbox struct {
	options Options
	runtime wazero.Runtime
	cache   wazero.CompilationCache
}

// NewSandbox creates a sandbox. Close it after shutting down all its plugins.
func NewSandbox(ctx context.Context, o Options) (*Sandbox, error) {
	o.MemoryMiB = cmp.Or(o.MemoryMiB, DefaultMemoryMiB)
	o.Instances = cmp.Or(o.Instances, runtime.GOMAXPROCS(0))
	o.Idle = cmp.Or(o.Idle, time.Minute)
	validMemory := o.MemoryMiB >= 1 && o.MemoryMiB <= MaxMemoryMiB
	if !validMemory || o.Instances < 1 || o.Idle < 0 {
		return nil, fmt.Errorf("plugins: %d MiB (1 to %d), %d instances, idle for %s", o.MemoryMiB, MaxMemoryMiB, o.Instances, o.Idle)
	}
	cache, err := openCache(o.CacheDir)
	if err != nil {
		return nil, fmt.Errorf("plugins: cache: %w", err)
	}
	s := &Sandbox{options: o, cache: cache}
	// The meter enforces timeouts, so wazero does not have to.
	s.runtime = wazero.NewRuntimeWithConfig(ctx, wazero.NewRuntimeConfig().WithDebugInfoEnabled(false).WithCompilationCache(cache))
	if _, err := wasi_snapshot_preview1.Instantiate(ctx, s.runtime); err != nil {
		return nil, errors.Join(err, s.Close(ctx))
	}
	return s, nil
}

func openCache(dir string) (wazero.CompilationCache, error) {
	if dir == "" {
		return wazero.NewCompilationCache(), nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	info, err := os.Lstat(dir)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() || info.Mode().Perm()&0o022 != 0 {
		return nil, fmt.Errorf("%s is %s: it must be a directory that only its owner can write to", dir, info.Mode())
	}
	return wazero.NewCompilationCacheWithDir(dir)
}

// Close frees everything. No plugin of the sandbox may be running.
func (s *Sandbox) Close(ctx context.Context) error {
	return errors.Join(s.runtime.Close(ctx), s.cache.Close(ctx))
}

// Source makes a module startable.
func (s *Sandbox) Source(m *Module) plugin.Source { return source{sandbox: s, Module: m} }

type source struct {
	*Module
	sandbox *Sandbox
}

func (s source) Metadata() sdk.Metadata { return s.manifest.Metadata }

// Open compiles the module. Its first instance begins with Init.
func (s source) Open(ctx context.Context) (sdk.Plugin, error) {
	p, err := s.open(ctx)
	if err != nil {
		return nil, fmt.Errorf("plugin %s: %w", s.manifest.Name, err)
	}
	return p, nil
}

func (s source) open(ctx context.Context) (*pool, error) {
	o, m := s.sandbox.options, s.manifest
	for _, g := range m.Grants {
		if o.Allow == nil || !o.Allow(m.Name, g) {
			return nil, fmt.Errorf("asks for the %s, which this node does not allow", g)
		}
	}
	if m.MemoryMiB > o.MemoryMiB {
		return nil, fmt.Errorf("asks for %d MiB of memory, this node allows %d", m.MemoryMiB, o.MemoryMiB)
	}
	pages := uint32(cmp.Or(m.MemoryMiB, o.MemoryMiB)) * pagesPerMiB
	code, err := confine(s.packed, pages)
	if err != nil {
		return nil, err
	}
	compiled, err := s.sandbox.compile(ctx, code)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err := checkExports(compiled); err != nil {
		return nil, errors.Join(err, compiled.Close(ctx))
	}
	return newPool(s, compiled, int(pages)*pageKiB<<10), nil
}

// compile compiles code, or loads it from the cache. A corrupt cache is cleared and rebuilt.
func (s *Sandbox) compile(ctx context.Context, code []byte) (wazero.CompiledModule, error) {
	compiled, err := s.runtime.CompileModule(ctx, code)
	if err == nil || s.options.CacheDir == "" || !strings.Contains(err.Error(), "compilationcache: ") {
		return compiled, err
	}
	files, emptying := filepath.Glob(filepath.Join(s.options.CacheDir, "wazero-*", "*"))
	for _, name := range files {
		if err := os.Remove(name); !errors.Is(err, os.ErrNotExist) {
			emptying = errors.Join(emptying, err)
		}
	}
	if emptying != nil {
		return nil, errors.Join(err, emptying)
	}
	return s.runtime.CompileModule(ctx, code)
}

// Functions that a module exports. Those that are not required may be missing.
const (
	exportVersion  = "mg_abi_version"
	exportAlloc    = "mg_alloc"
	exportInit     = "mg_init"
	exportHook     = "mg_hook"
	exportShutdown = "mg_shutdown"
	exportMetadata = "mg_metadata"
)

func checkExports(m wazero.CompiledModule) error {
	const i32, i64 = api.ValueTypeI32, api.ValueTypeI64
	have := m.ExportedFunctions()
	for _, want := range []struct {
		name            string
		params, results []api.ValueType
		required        bool
	}{
		{exportVersion, nil, []api.ValueType{i32}, true},
		{exportAlloc, []api.ValueType{i32}, []api.ValueType{i32}, true},
		{exportHook, []api.ValueType{i32, i32}, []api.ValueType{i64}, true},
		{exportInit, []api.ValueType{i32, i32}, []api.ValueType{i64}, false},
		{exportShutdown, nil, []api.ValueType{i64}, false},
		{exportMetadata, nil, []api.ValueType{i64}, false},
	} {
		f := have[want.name]
		if f == nil && want.required {
			return fmt.Errorf("%w: exports no function %s", ErrInvalid, want.name)
		}
		if f != nil && !(slices.Equal(f.ParamTypes(), want.params) && slices.Equal(f.ResultTypes(), want.results)) {
			return fmt.Errorf("%w: %s has the wrong signature", ErrInvalid, want.name)
		}
	}
	if len(m.ExportedMemories()) == 0 {
		return fmt.Errorf("%w: exports no memory", ErrInvalid)
	}
	return nil
}

// config returns an instance's environment, which has only what was granted. Start functions do not run automatically,
// because they could not be interrupted.
func (s source) config() wazero.ModuleConfig {
	c := wazero.NewModuleConfig().WithName("").WithStartFunctions()
	if slices.Contains(s.manifest.Grants, GrantClock) {
		c = c.WithSysWalltime().WithSysNanotime()
	}
	if slices.Contains(s.manifest.Grants, GrantRandom) {
		c = c.WithRandSource(rand.Reader)
	}
	if out := s.sandbox.options.Output; out != nil {
		c = c.WithStdout(out).WithStderr(out)
	}
	return c
}
