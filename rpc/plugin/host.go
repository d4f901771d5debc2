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

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// Defaults of [Options].
const (
	DefaultTimeout      = time.Second
	DefaultStartTimeout = 30 * time.Second
)

// Options are what an operator may set of a host. The zero value has the defaults.
type Options struct {
	// Node is the id of this node, for plugins.
	Node string
	// Timeout is how long a hook may take for each 64 KiB that hooks look at when it begins, 16 times as long at the most.
	Timeout time.Duration
	// StartTimeout is how long a plugin may take to start, and to shut down.
	StartTimeout time.Duration
	// Logger hears of what goes wrong; nil for none.
	Logger hclog.Logger
}

// Events are told by a host. The functions must not block; any may be nil.
type Events struct {
	// Begin: a hook is about to be called, with the context that it returns; end is told what came of it.
	Begin func(ctx context.Context, plugin, hook string) (_ context.Context, end func(error))
	// Ran: a hook was called.
	Ran func(plugin, hook string, took time.Duration)
	// Failed: a plugin failed, or an operation needed it and it did not run. The type is one of [ErrorTypes].
	Failed func(plugin, errorType string)
}

// A Host runs the plugins that its cluster wants. Until it is told which they are ([Host.Follow]), operations wait.
type Host struct {
	options Options
	logger  hclog.Logger
	shapes  shapes
	now     func() time.Time
	events  atomic.Pointer[Events]
	// table is what operations go by.
	table atomic.Pointer[table]
	// shown is how many bytes the hooks look at that somebody waits for.
	shown atomic.Int64

	// changing is held while the plugins change. What follows is written under both locks.
	changing sync.Mutex
	mu       sync.Mutex
	plugins  map[string]*entry
	closed   bool

	// starts ends when nothing is to start any more, drains when nobody waits for the hooks of retired plugins any more.
	starts, drains     context.Context
	noStarts, noDrains context.CancelFunc
	retiring           sync.WaitGroup
	// opening are the starts that have not ended, those that were given up included.
	opening  sync.WaitGroup
	openings atomic.Int64
	// left are the plugins that could not be shut down.
	left []error
}

// State is where a plugin stands on this node.
type State string

// The states.
const (
	// Registered: it is known and has never been wanted.
	Registered State = "registered"
	// Initialized: it has had Init, and no operation passes it yet.
	Initialized State = "initialized"
	Enabled     State = "enabled"
	Disabled    State = "disabled"
	// Failed: it is wanted and does not run.
	Failed State = "error"
)

// An entry is what a host knows of one plugin.
type entry struct {
	// sources are the newest that was installed and, behind it, the one that the cluster wants where that is another.
	sources []Source
	setting Setting
	state   State
	err     error
	running *instance
	// opening is closed when a start that operations have to wait for is over.
	opening chan struct{}
}

// New makes a host that runs nothing yet.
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
	h.table.Store(&table{told: make(chan struct{})})
	return h, nil
}

// Watch tells e what happens from now on. The server of the host calls it.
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

// Install makes a plugin known. One of the same name is replaced: what runs goes on until the new one can take over, or, when the
// cluster wants the bytes that run, until it wants the new ones.
func (h *Host) Install(s Source) error {
	m := s.Metadata()
	if err := CheckMetadata(m); err != nil {
		kind := "init_failed"
		if errors.Is(err, ErrVersion) {
			kind = ErrorType(err)
		}
		h.events.Load().Failed(strings.ToValidUTF8(m.Name[:min(len(m.Name), sdk.MaxNameBytes)], ""), kind)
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
	if h.table.Load().told == nil {
		h.follow(context.Background(), func() {})
	}
	return nil
}

// errClosed refuses what comes after Close.
var errClosed = errors.New("the plugins of this node are shut down")

// Follow makes the plugins that run those that the cluster wants, and returns when each runs or has failed to start; [Host.Status]
// tells. There is at most one setting for a plugin; one without a setting does not run. A plugin that failed to start is tried again.
func (h *Host) Follow(settings []Setting) { h.Take(context.Background(), settings, func() {}) }

// Take is Follow, and calls taken as soon as operations go by the settings: they wait for a plugin that is new, and pass the old one while
// another takes its place. When ctx ends, plugins that are starting are given up, and the next Take starts what it wants of them.
func (h *Host) Take(ctx context.Context, settings []Setting, taken func()) {
	h.changing.Lock()
	defer h.changing.Unlock()
	if h.closed {
		taken() // nothing passes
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

// follow lets operations go by what is wanted, starts what is to run and does not, and then retires what is no longer wanted. When ctx ends it
// leaves what it has not started as it is.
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
			if e.running == nil && e.state != Failed && e.opening == nil { // nobody waits for one that has failed to start before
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
		e.running, e.err, e.state = started, err, Initialized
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

// stop takes what runs out of the entry.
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

// source is the plugin as the cluster wants it, nil when this node does not have it.
func (e *entry) source() Source {
	for _, s := range e.sources {
		if e.setting.Digest == "" || s.Digest() == e.setting.Digest {
			return s
		}
	}
	return nil
}

// current reports whether what runs is what is wanted.
func (e *entry) current() bool {
	s := e.source()
	return e.running != nil && s != nil && s.Digest() == e.running.digest && bytes.Equal(orEmpty(e.setting.Config), e.running.config)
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
	// A start that takes too long is given up, and what it has made is shut down when it is over.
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

// Check tries a setting out: whether the plugin is here as it says and starts with that configuration. It changes nothing.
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

// retire shuts an instance down behind its last hook, in the background.
func (h *Host) retire(i *instance) {
	close(i.retired)
	h.retiring.Add(1)
	go func() {
		defer h.retiring.Done()
		if !i.drain(h.drains) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.left = append(h.left, fmt.Errorf("plugin %s: %d hooks have not returned: skipping Shutdown", i.meta.Name, len(i.places)))
			return
		}
		_ = h.shutdown(context.Background(), i.plugin, i.meta.Name) // it was logged
	}()
}

// shutdown gives a plugin its Shutdown, for as long as it may take.
func (h *Host) shutdown(ctx context.Context, p sdk.Plugin, name string) error {
	ctx, cancel := context.WithTimeout(ctx, h.options.StartTimeout)
	defer cancel()
	if err := limited(ctx, p.Shutdown, func() {}); err != nil {
		h.logger.Warn("a plugin did not shut down cleanly", "plugin", name, "error", err)
		return fmt.Errorf("shut plugin %s down: %w", name, err)
	}
	return nil
}

// Close shuts all plugins down. No operation passes any more. Plugins whose start or hooks have not returned when ctx ends are left as they
// are, and the error tells.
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
		return errors.Join(append(h.left, fmt.Errorf("%d plugins are still starting: they are not shut down", n))...)
	}
	return errors.Join(h.left...)
}

// Status is what this node does with a plugin.
type Status struct {
	// Metadata and Digest are of what runs, else of the newest that is installed; empty for a plugin that this node lacks.
	Metadata sdk.Metadata
	Digest   string
	// Setting is what the cluster wants; empty when it wants nothing.
	Setting Setting
	State   State
	// Err says why it does not run although it is wanted.
	Err error
	// Suspended: it has failed so often in a row that it is left alone.
	Suspended bool
	// Running are the hooks that run now. What has run out of time counts until it returns.
	Running int
}

// Status tells of every plugin that is installed or wanted, by name.
func (h *Host) Status() []Status {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := make([]Status, 0, len(h.plugins))
	for _, name := range sortedKeys(h.plugins) {
		e := h.plugins[name]
		s := Status{Metadata: sdk.Metadata{Name: name}, Setting: e.setting, State: e.state, Err: e.err}
		if len(e.sources) > 0 {
			s.Metadata, s.Digest = e.sources[0].Metadata(), e.sources[0].Digest()
		}
		if i := e.running; i != nil {
			s.Metadata, s.Digest, s.Running = i.meta, i.digest, len(i.places)
			s.Suspended = i.before.open(h.now) || i.after.open(h.now)
		}
		all = append(all, s)
	}
	return all
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
