package plugin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Defaults of [Options].
const (
	DefaultTimeout      = time.Second
	DefaultStartTimeout = 30 * time.Second
)

// Options configures a host. The zero value uses the defaults.
type Options struct {
	// Node is the id of this node, for plugins.
	Node string
	// Timeout is a hook's time limit per 64 KiB of hook input in flight when it starts, up to 16 times this value.
	Timeout time.Duration
	// StartTimeout is how long a plugin may take to start, and to shut down.
	StartTimeout time.Duration
	// Logger receives errors. It may be nil.
	Logger hclog.Logger
}

// Events holds a host's callbacks. They must not block, and any may be nil.
type Events struct {
	// Begin is called before a hook, which runs with the returned context. end receives the result.
	Begin func(ctx context.Context, plugin, hook string) (_ context.Context, end func(error))
	// Ran: a hook was called.
	Ran func(plugin, hook string, took time.Duration)
	// Failed: a plugin failed, or an operation needed it and it did not run. The type is one of [ErrorTypes].
	Failed func(plugin, errorType string)
}

// A Host runs the plugins that are enabled in its cluster. Operations wait until the first call of [Host.Follow].
type Host struct {
	options Options
	logger  hclog.Logger
	shapes  shapes
	now     func() time.Time
	events  atomic.Pointer[Events]
	// table is the current dispatch table.
	table atomic.Pointer[table]
	// shown counts the input bytes of the hooks that callers are waiting for.
	shown atomic.Int64

	// changing serializes reconfiguration. The fields below are written under both locks.
	changing sync.Mutex
	mu       sync.Mutex
	plugins  map[string]*entry
	closed   bool

	// starts is canceled when no more plugins may start, and drains when the host stops waiting for retired plugins'
	// hooks.
	starts, drains     context.Context
	noStarts, noDrains context.CancelFunc
	retiring           sync.WaitGroup
	// opening tracks the starts that have not ended, including abandoned ones.
	opening  sync.WaitGroup
	openings atomic.Int64
	// left are the plugins that could not be shut down.
	left []error
}

// State is a plugin's state on this node.
type State string

// The states.
const (
	// Registered: it is installed and has never been enabled.
	Registered State = "registered"
	// Initialized: Init has succeeded, but operations do not call it yet.
	Initialized State = "initialized"
	Enabled     State = "enabled"
	Disabled    State = "disabled"
	// Failed: it is enabled but not running.
	Failed State = "error"
)

// An entry is the host's state for one plugin.
type entry struct {
	// sources holds the newest installed version, followed by the configured version if that differs.
	sources []Source
	setting Setting
	state   State
	err     error
	running *instance
	// opening is closed when a start that operations have to wait for is over.
	opening chan struct{}
}

// New creates a host without running plugins.
func New(o Options) (*Host, error) {
	if o.Timeout < 0 || o.StartTimeout < 0 {
		return nil, fmt.Errorf("plugins: timeouts are %v and %v, 0 for the default or more", o.Timeout, o.StartTimeout)
	}
	if o.Timeout == 0 {
		o.Timeout = DefaultTimeout
	}
	if o.StartTimeout == 0 {
		o.StartTimeout = DefaultStartTimeout
	}
	h := &Host{options: o, logger: o.Logger, shapes: newShapes(), now: time.Now, plugins: map[string]*entry{}}
	if h.logger == nil {
		h.logger = hclog.NewNullLogger()
	}
	h.starts, h.noStarts = context.WithCancel(context.Background())
	h.drains, h.noDrains = context.WithCancel(context.Background())
	h.Watch(Events{})
	h.table.Store(&table{configured: make(chan struct{})})
	return h, nil
}

// Watch registers the callbacks for subsequent events. The server calls it.
func (h *Host) Watch(e Events) {
	if e.Begin == nil {
		e.Begin = func(ctx context.Context, _, _ string) (context.Context, func(error)) { return ctx, func(error) {} }
	}
	if e.Ran == nil {
		e.Ran = func(string, string, time.Duration) {}
	}
	if e.Failed == nil {
		e.Failed = func(string, string) {}
	}
	h.events.Store(&e)
}

// Install registers a plugin, replacing any with the same name. A running version continues until the new one can take
// over or, if the settings pin its digest, until they name the new one.
func (h *Host) Install(s Source) error {
	m := s.Metadata()
	if err := CheckMetadata(m); err != nil {
		kind := "init_failed"
		if errors.Is(err, ErrVersion) {
			kind = ErrorType(err)
		}
		h.events.Load().Failed(truncate.Bytes(m.Name, sdk.MaxNameBytes), kind)
		return fmt.Errorf("install plugin %.80q: %w", m.Name, err)
	}
	h.changing.Lock()
	defer h.changing.Unlock()
	if h.closed {
		return errClosed
	}
	h.mu.Lock()
	e := h.plugins[m.Name]
	if e == nil {
		e = &entry{state: Registered}
		h.plugins[m.Name] = e
	}
	kept := []Source{s}
	for _, old := range e.sources {
		if old.Digest() == e.setting.Digest && old.Digest() != s.Digest() {
			kept = append(kept, old)
		}
	}
	e.sources = kept
	h.mu.Unlock()
	if h.table.Load().configured == nil {
		h.follow(context.Background(), func() {})
	}
	return nil
}

// errClosed rejects calls after Close.
var errClosed = errors.New("the plugins of this node are shut down")

// Follow reconciles the running plugins with the cluster's settings, and returns once each has started or failed; see
// [Host.Status]. A plugin has at most one setting, and does not run without one. Failed starts are retried.
func (h *Host) Follow(settings []Setting) { h.Take(context.Background(), settings, func() {}) }

// Take is like Follow, and calls taken as soon as the settings apply to operations. From then on, operations wait for a
// new plugin, and use the old version of one that is being replaced. If ctx ends, pending starts are abandoned, and the
// next Take retries those that it needs.
func (h *Host) Take(ctx context.Context, settings []Setting, taken func()) {
	h.changing.Lock()
	defer h.changing.Unlock()
	if h.closed {
		taken() // every operation is rejected
		return
	}
	h.mu.Lock()
	for _, e := range h.plugins {
		e.setting = Setting{}
	}
	for _, s := range settings {
		e := h.plugins[s.Name]
		if e == nil {
			e = &entry{}
			h.plugins[s.Name] = e
		}
		e.setting = s
	}
	h.mu.Unlock()
	h.follow(ctx, taken)
}

// follow applies the settings to operations, starts missing plugins and then retires obsolete ones. If ctx ends, it
// leaves the remaining plugins unchanged.
func (h *Host) follow(ctx context.Context, taken func()) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.starts, cancel)()
	var retired []*instance
	var starting []*entry
	var unwanted []chan struct{}
	h.mu.Lock()
	for name, e := range h.plugins {
		switch {
		case !e.setting.Enabled:
			retired = append(retired, e.stop()...)
			if e.opening != nil {
				unwanted, e.opening = append(unwanted, e.opening), nil
			}
			if e.sources == nil && e.setting.Name == "" {
				delete(h.plugins, name)
			}
		case !e.current():
			starting = append(starting, e)
			if e.running == nil && e.state != Failed && e.opening == nil { // operations do not wait for a plugin that failed to start before
				e.opening = make(chan struct{})
			}
		}
	}
	h.mu.Unlock()
	h.publish()
	taken()
	for _, waited := range unwanted {
		close(waited)
	}
	slices.SortFunc(starting, func(a, b *entry) int { return strings.Compare(a.setting.Name, b.setting.Name) })
	for _, e := range starting {
		started, err := h.start(ctx, e.source(), e.setting)
		if err != nil && ctx.Err() != nil {
			break
		}
		h.mu.Lock()
		if e.running != nil {
			retired = append(retired, e.running)
		}
		e.running = started
		e.err = err
		e.state = Initialized
		if err != nil {
			e.state = Failed
		}
		waited := e.opening
		e.opening = nil
		h.mu.Unlock()
		h.publish()
		if waited != nil {
			close(waited)
		}
	}
	for _, i := range retired {
		h.retire(i)
	}
}

// stop detaches and returns the entry's running instances.
func (e *entry) stop() []*instance {
	running := e.running
	e.running, e.err = nil, nil
	if e.state != Registered || e.setting.Name != "" {
		e.state = Disabled
	}
	if running == nil {
		return nil
	}
	return []*instance{running}
}

// source returns the configured version of the plugin, or nil if this node lacks it.
func (e *entry) source() Source {
	for _, s := range e.sources {
		if e.setting.Digest == "" || s.Digest() == e.setting.Digest {
			return s
		}
	}
	return nil
}

// current reports whether the running instance matches the setting.
func (e *entry) current() bool {
	s := e.source()
	if e.running == nil || s == nil {
		return false
	}
	return s.Digest() == e.running.digest && bytes.Equal(orEmpty(e.setting.Config), e.running.config)
}

// start starts a plugin and gives it its configuration.
func (h *Host) start(ctx context.Context, s Source, wanted Setting) (*instance, error) {
	i, err := h.open(ctx, s, wanted)
	if err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if errors.Is(err, errMissing) {
		err = fmt.Errorf("%w as %s: install it on this node, or use another node", errMissing, wanted.Digest)
		if others := h.plugins[wanted.Name].sources; len(others) > 0 {
			err = fmt.Errorf("%w, or enable it again to use the version on this node, %s", err, others[0].Digest())
		}
	}
	if err != nil {
		h.events.Load().Failed(wanted.Name, ErrorType(err))
		h.logger.Error("an enabled plugin is not running on this node", "plugin", wanted.Name, "error", err)
		return nil, err
	}
	h.logger.Info("plugin started", "plugin", wanted.Name, "version", i.meta.Version, "digest", i.digest)
	return i, nil
}

func (h *Host) open(ctx context.Context, s Source, wanted Setting) (*instance, error) {
	if s == nil {
		return nil, errMissing
	}
	m, config := s.Metadata(), orEmpty(wanted.Config)
	if err := CheckConfig(m, config); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInit, err)
	}
	ctx, cancel := context.WithTimeout(ctx, h.options.StartTimeout)
	defer cancel()
	// A start that times out is abandoned, and its instance is shut down when it finishes.
	made, failed := make(chan *instance), make(chan error, 1)
	h.openings.Add(1)
	h.opening.Go(func() {
		defer h.openings.Add(-1)
		var p sdk.Plugin
		err := errGoexit
		defer func() {
			if err != nil {
				failed <- err
			}
		}()
		err = contained(ctx, func(ctx context.Context) (err error) {
			if p, err = s.Open(ctx); err != nil {
				return err
			}
			return p.Init(ctx, config)
		})
		if err == nil {
			select {
			case made <- newInstance(p, m, s.Digest(), config):
				return
			case <-ctx.Done():
				err = ErrTimeout
			}
		}
		if p != nil {
			_ = h.shutdown(context.WithoutCancel(ctx), p, m.Name) // it was logged
		}
	})
	select {
	case i := <-made:
		return i, nil
	case err := <-failed:
		return nil, fmt.Errorf("%w: %w", ErrInit, err)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w: %w", ErrInit, ErrTimeout, ctx.Err())
	}
}

// Check tests that a setting's plugin is installed and starts with its configuration. It changes nothing.
func (h *Host) Check(ctx context.Context, s Setting) error {
	if err := checkOnError(s.OnError); err != nil {
		return err
	}
	h.mu.Lock()
	var source Source
	if e := h.plugins[s.Name]; e != nil {
		source = (&entry{sources: e.sources, setting: s}).source()
	}
	h.mu.Unlock()
	i, err := h.open(ctx, source, s)
	if err != nil {
		return err
	}
	return h.shutdown(ctx, i.plugin, s.Name)
}

// retire shuts an instance down in the background, after its last hook.
func (h *Host) retire(i *instance) {
	close(i.retired)
	h.retiring.Add(1)
	go func() {
		defer h.retiring.Done()
		if !i.drain(h.drains) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.left = append(h.left, fmt.Errorf("plugin %s: %s %s not returned: skipping Shutdown", i.meta.Name,
				plural.Count(len(i.slots), "hook"), plural.Choose(len(i.slots), "has", "have")))
			return
		}
		_ = h.shutdown(context.Background(), i.plugin, i.meta.Name) // it was logged
	}()
}

// shutdown calls a plugin's Shutdown with a timeout.
func (h *Host) shutdown(ctx context.Context, p sdk.Plugin, name string) error {
	ctx, cancel := context.WithTimeout(ctx, h.options.StartTimeout)
	defer cancel()
	if err := limited(ctx, p.Shutdown, func() {}); err != nil {
		h.logger.Warn("a plugin did not shut down cleanly", "plugin", name, "error", err)
		return fmt.Errorf("shut plugin %s down: %w", name, err)
	}
	return nil
}

// Close shuts down all plugins and rejects further operations. Plugins that are still starting or in a hook when ctx
// ends are abandoned, and reported in the error.
func (h *Host) Close(ctx context.Context) error {
	h.noStarts()
	h.changing.Lock()
	defer h.changing.Unlock()
	h.mu.Lock()
	var running []*instance
	var unwanted []chan struct{}
	if !h.closed {
		for _, e := range h.plugins {
			running = append(running, e.stop()...)
			e.setting.Enabled = false
			if e.opening != nil {
				unwanted, e.opening = append(unwanted, e.opening), nil
			}
		}
	}
	h.closed = true
	h.mu.Unlock()
	h.publish()
	for _, waited := range unwanted {
		close(waited)
	}
	for _, i := range running {
		h.retire(i)
	}
	done := make(chan struct{})
	go func() {
		h.retiring.Wait()
		h.opening.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	h.noDrains()
	h.retiring.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if n := h.openings.Load(); n > 0 {
		return errors.Join(append(h.left, fmt.Errorf("%s %s still starting: %s not shut down",
			plural.Count(n, "plugin"), plural.Choose(n, "is", "are"), plural.Choose(n, "it is", "they are")))...)
	}
	return errors.Join(h.left...)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
