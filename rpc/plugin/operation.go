package plugin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A table lists the plugins to call for each operation. It is immutable.
type table struct {
	// configured is closed once the host has the cluster's settings, and is nil afterwards.
	configured chan struct{}
	// closed means that the host is shut down, and rejects every operation.
	closed bool
	steps  map[sdk.Hook][]*step
}

// A step is one plugin that an operation calls.
type step struct {
	name    string
	form    sdk.Form
	onError sdk.OnError
	// Exactly one is set: the running instance, a pending start, or the reason that the plugin is not running.
	running *instance
	opening <-chan struct{}
	absent  error
}

// publish builds a table from the entries and activates it. The first one releases the waiting operations.
func (h *Host) publish() {
	h.mu.Lock()
	defer h.mu.Unlock()
	var wanted []*entry
	for _, e := range h.plugins {
		if e.setting.Enabled {
			wanted = append(wanted, e)
		}
	}
	slices.SortFunc(wanted, func(a, b *entry) int {
		if a.setting.Priority != b.setting.Priority {
			return a.setting.Priority - b.setting.Priority
		}
		return strings.Compare(a.setting.Name, b.setting.Name)
	})
	next := &table{closed: h.closed}
	for _, e := range wanted {
		s, hooks := e.step()
		for _, hook := range hooks {
			if next.steps == nil {
				next.steps = map[sdk.Hook][]*step{}
			}
			next.steps[hook] = append(next.steps[hook], s)
		}
	}
	if before := h.table.Swap(next); before.configured != nil {
		close(before.configured)
	}
	for _, e := range wanted {
		if e.running != nil {
			e.state = Enabled
		}
	}
}

// step returns the entry's step, and the hooks at which it runs.
func (e *entry) step() (*step, []sdk.Hook) {
	s := &step{name: e.setting.Name, onError: e.setting.OnError, running: e.running}
	hooks := e.setting.Hooks
	switch source := e.source(); {
	case e.running != nil:
		s.form, hooks = e.running.meta.Form, e.running.meta.Hooks
		if s.onError == "" {
			s.onError = e.running.meta.OnError
		}
	case source != nil:
		hooks = source.Metadata().Hooks
		if s.onError == "" {
			s.onError = source.Metadata().OnError
		}
	case hooks == nil:
		// This node does not know which hooks the plugin handles.
		hooks = slices.DeleteFunc(sdk.Hooks(), func(h sdk.Hook) bool { return !h.Before() })
	}
	if s.running == nil {
		s.opening, s.absent = e.opening, e.err
	}
	return s, hooks
}

// Idle reports whether no operation calls a plugin, so that callers need not prepare records for one.
func (h *Host) Idle() bool {
	t := h.table.Load()
	return t.steps == nil && t.configured == nil && !t.closed
}

// Before runs the before-hooks, which may modify the record. After an [Error], the operation must not proceed.
func (h *Host) Before(ctx context.Context, hook sdk.Hook, who *Caller, r *Record) error {
	t, err := h.current(ctx)
	if err != nil {
		return err
	}
	p := &passage{hook: hook, who: who, record: r}
	for _, s := range t.steps[hook] {
		if err := h.pass(ctx, s, p); err != nil {
			return err
		}
	}
	return nil
}

// After runs the after-hooks and discards their changes. When ctx ends, the remaining plugins count as timed out; the
// running hook counts as failed if the cause is [ErrTimeout].
func (h *Host) After(ctx context.Context, hook sdk.Hook, who *Caller, r *Record) {
	p := &passage{hook: hook, who: who, record: r}
	for _, s := range h.table.Load().steps[hook] {
		err := ctx.Err()
		if err == nil {
			err = h.pass(ctx, s, p)
		}
		if err != nil { // failures were counted and logged, so this means that ctx is done
			h.events.Load().Failed(s.name, ErrorType(ErrTimeout))
		}
	}
}

// WatchTime returns the time limit for all after-hooks of a call with size bytes of records. It equals that of a single
// hook with the same input.
func (h *Host) WatchTime(size int) time.Duration { return h.timeout(h.shown.Load() + int64(size)) }

// A passage is the state of one record as an operation's plugins run on it.
type passage struct {
	hook   sdk.Hook
	who    *Caller
	record *Record
	// shown caches the record in one plugin form, because building it costs more than copying it. It is nil if no
	// plugin has seen the record since its last change.
	shown *sdk.Call
	form  sdk.Form
}

// call returns the record for the next plugin. It shares no memory with other plugins, which may still be running.
func (p *passage) call(s shapes, node string, form sdk.Form) (*sdk.Call, error) {
	if p.shown == nil || p.form != form {
		shown, err := s.call(p.hook, node, p.who, p.record, form)
		if err != nil {
			return nil, err
		}
		p.shown, p.form = shown, form
	}
	c := *p.shown
	c.Metadata = slices.Clone(c.Metadata)
	c.Fields = slices.Clone(c.Fields)
	c.Record = bytes.Clone(c.Record)
	return &c, nil
}

// current waits for the first table, and returns the current one.
func (h *Host) current(ctx context.Context) (*table, error) {
	t := h.table.Load()
	if t.configured != nil {
		select {
		case <-t.configured:
		case <-ctx.Done():
			return nil, fmt.Errorf("this node has not loaded the plugin settings yet: %w", ctx.Err())
		}
		t = h.table.Load()
	}
	if t.closed {
		return nil, fmt.Errorf("%w: %w", ErrAbsent, errClosed)
	}
	return t, nil
}

// pass runs one plugin on a record, using whichever version is current.
func (h *Host) pass(ctx context.Context, s *step, p *passage) error {
	for {
		if s.opening != nil {
			select {
			case <-s.opening:
			case <-ctx.Done():
				return fmt.Errorf("plugin %s is starting: %w", s.name, ctx.Err())
			}
		} else if err := h.runStep(ctx, s, p); !errors.Is(err, errRetired) {
			return err
		}
		steps := h.table.Load().steps[p.hook]
		i := slices.IndexFunc(steps, func(other *step) bool { return other.name == s.name })
		if i < 0 {
			return nil // it has been disabled
		}
		s = steps[i]
	}
}

// runStep calls a step's plugin and interprets the result.
func (h *Host) runStep(ctx context.Context, s *step, p *passage) error {
	events, hook := h.events.Load(), p.hook
	if s.running == nil {
		events.Failed(s.name, ErrorType(ErrAbsent))
		return s.failed(hook, "", fmt.Errorf("%w: %w", ErrAbsent, s.absent))
	}
	b := &s.running.after
	if hook.Before() {
		b = &s.running.before
	}
	if !b.closed(h.now) {
		events.Failed(s.name, ErrorType(ErrSuspended))
		return s.failed(hook, "", ErrSuspended)
	}
	began := h.now()
	field, err := h.call(ctx, s, p)
	var refusal *sdk.Refusal
	if errors.Is(err, errRetired) {
		return err
	}
	if errors.As(err, &refusal) && hook.Before() {
		b.recordResult(false, h.now)
		return &Error{Plugin: s.name, Hook: hook, Field: refusal.Field, Err: refusal}
	}
	if err != nil && ctx.Err() != nil {
		// The plugin is not at fault if the caller's context ended, or other plugins used up most of the time.
		if !errors.Is(context.Cause(ctx), ErrTimeout) || h.now().Sub(began) < h.options.Timeout/2 {
			return ctx.Err()
		}
	}
	first, suspended := b.recordResult(err != nil, h.now)
	if err == nil {
		return nil
	}
	events.Failed(s.name, ErrorType(err))
	h.logFailure(first, suspended, s.name, hook, err)
	return s.failed(hook, field, err)
}

// failed returns the result of an operation whose plugin failed.
func (s *step) failed(hook sdk.Hook, field string, err error) error {
	if s.onError == sdk.OnErrorAllow || !hook.Before() {
		return nil
	}
	return &Error{Plugin: s.name, Hook: hook, Field: field, Err: err}
}

// call runs the hook and applies its changes.
func (h *Host) call(ctx context.Context, s *step, p *passage) (field string, err error) {
	c, err := p.call(h.shapes, h.options.Node, s.form)
	if err != nil {
		return "", err
	}
	events := h.events.Load()
	ctx, end := events.Begin(ctx, s.name, string(p.hook))
	size := sizeOf(c)
	limit, cancel := context.WithTimeout(ctx, h.timeout(h.shown.Add(size)))
	defer cancel()
	defer h.shown.Add(-size)
	start := h.now()
	err = s.running.hook(limit, c)
	end(err)
	if errors.Is(err, errRetired) {
		return "", err
	}
	events.Ran(s.name, string(p.hook), h.now().Sub(start))
	if err != nil || !p.hook.Before() || len(c.Changes()) == 0 {
		return "", err
	}
	p.shown = nil
	if err := h.shapes.change(p.hook, p.record, s.form, c.Changes()); err != nil {
		return invalidChange(err)
	}
	return "", nil
}

// A hook's time limit grows by [Options.Timeout] per timeoutBytes of input, up to maxTimeouts times that.
const (
	timeoutBytes = 64 << 10
	maxTimeouts  = 16
)

// timeout returns a hook's time limit, given the input bytes of all hooks in flight, including its own. Hooks share
// CPUs and instances, so one caller's large records would otherwise make others' small ones time out.
func (h *Host) timeout(shown int64) time.Duration { return h.options.Timeout * timeouts(shown) }

func timeouts(shown int64) time.Duration {
	return time.Duration(min(1+shown/timeoutBytes, maxTimeouts))
}

// TimeFor returns the time limit for a hook on c, on an idle server with default settings.
func TimeFor(c *sdk.Call) time.Duration { return DefaultTimeout * timeouts(sizeOf(c)) }

// sizeOf returns the size of a hook's input in bytes.
func sizeOf(c *sdk.Call) int64 {
	size := len(c.Record)
	for _, f := range c.Fields {
		size += len(f.Name) + len(f.Value)
	}
	return int64(size)
}

// logFailure logs the first of consecutive failures, and a resulting suspension.
func (h *Host) logFailure(first, suspended bool, name string, hook sdk.Hook, err error) {
	var crash *trap
	if first && errors.As(err, &crash) {
		h.logger.Warn("a plugin crashed", "plugin", name, "hook", hook, "error", forLog(err), "stack", crash.cause.Stack)
	} else if first {
		h.logger.Warn("a plugin failed", "plugin", name, "hook", hook, "error", forLog(err))
	}
	if suspended {
		h.logger.Error("a plugin failed repeatedly and is suspended", "plugin", name, "hook", hook, "failures", failuresInARow, "for", firstSuspension, "error", forLog(err))
	}
}
