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

// A table says which plugins an operation passes. It never changes.
type table struct {
	// told is closed when the host knows what the cluster wants; nil from then on.
	told chan struct{}
	// closed: the host is shut down, and nothing passes.
	closed bool
	steps  map[sdk.Hook][]*step
}

// A step is one plugin on the way of an operation.
type step struct {
	name    string
	form    sdk.Form
	onError sdk.OnError
	// One of these is set: what runs, a start that is waited for, or why it does not run.
	running *instance
	opening <-chan struct{}
	absent  error
}

// publish makes a table of the entries and lets operations go by it. The first one ends their wait.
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
	if before := h.table.Swap(next); before.told != nil {
		close(before.told)
	}
	for _, e := range wanted {
		if e.running != nil {
			e.state = Enabled
		}
	}
}

// step is the entry as operations meet it, and at which hooks.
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
		// Nobody here knows what it would look at.
		hooks = slices.DeleteFunc(sdk.Hooks(), func(h sdk.Hook) bool { return !h.Before() })
	}
	if s.running == nil {
		s.opening, s.absent = e.opening, e.err
	}
	return s, hooks
}

// Idle reports that no operation meets a plugin: there is nothing to prepare for one.
func (h *Host) Idle() bool {
	t := h.table.Load()
	return t.steps == nil && t.told == nil && !t.closed
}

// Before lets a record pass the plugins before an operation. They may change it; an [Error] says that the operation must not happen.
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

// After shows a record to the plugins after an operation. What they make of it changes nothing. Who has not seen it when ctx ends has run out of time;
// the hook that runs then has failed if the cause is [ErrTimeout].
func (h *Host) After(ctx context.Context, hook sdk.Hook, who *Caller, r *Record) {
	p := &passage{hook: hook, who: who, record: r}
	for _, s := range h.table.Load().steps[hook] {
		err := ctx.Err()
		if err == nil {
			err = h.pass(ctx, s, p)
		}
		if err != nil { // failures were counted and logged: this is the end of ctx
			h.events.Load().Failed(s.name, ErrorType(ErrTimeout))
		}
	}
}

// WatchTime is how long plugins may look at all that one call has done, which is so many bytes: as long as one hook could that got it at once.
func (h *Host) WatchTime(size int) time.Duration { return h.timeout(h.shown.Load() + int64(size)) }

// A passage is a record on its way past the plugins of an operation.
type passage struct {
	hook   sdk.Hook
	who    *Caller
	record *Record
	// shown is the record as plugins of one form see it, nil when none has since it was changed: working it out costs more than a copy.
	shown *sdk.Call
	form  sdk.Form
}

// call shows the record to the next plugin. Nothing of it is shared with others, which may still be running.
func (p *passage) call(s shapes, node string, form sdk.Form) (*sdk.Call, error) {
	if p.shown == nil || p.form != form {
		shown, err := s.call(p.hook, node, p.who, p.record, form)
		if err != nil {
			return nil, err
		}
		p.shown, p.form = shown, form
	}
	c := *p.shown
	c.Metadata, c.Fields, c.Record = slices.Clone(c.Metadata), slices.Clone(c.Fields), bytes.Clone(c.Record)
	return &c, nil
}

// current is the table, once there is one.
func (h *Host) current(ctx context.Context) (*table, error) {
	t := h.table.Load()
	if t.told != nil {
		select {
		case <-t.told:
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

// pass takes a record past one plugin, whatever runs under its name by then.
func (h *Host) pass(ctx context.Context, s *step, p *passage) error {
	for {
		if s.opening != nil {
			select {
			case <-s.opening:
			case <-ctx.Done():
				return fmt.Errorf("plugin %s is starting: %w", s.name, ctx.Err())
			}
		} else if err := h.meet(ctx, s, p); !errors.Is(err, errRetired) {
			return err
		}
		steps := h.table.Load().steps[p.hook]
		i := slices.IndexFunc(steps, func(other *step) bool { return other.name == s.name })
		if i < 0 {
			return nil // it is no longer wanted
		}
		s = steps[i]
	}
}

// meet calls the plugin of a step and decides what its answer means.
func (h *Host) meet(ctx context.Context, s *step, p *passage) error {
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
		b.judge(false, h.now)
		return &Error{Plugin: s.name, Hook: hook, Field: refusal.Field, Err: refusal}
	}
	if err != nil && ctx.Err() != nil && (!errors.Is(context.Cause(ctx), ErrTimeout) || h.now().Sub(began) < h.options.Timeout/2) {
		return ctx.Err() // the call's time is up, or others have used it: that says nothing of the plugin
	}
	first, suspended := b.judge(err != nil, h.now)
	if err == nil {
		return nil
	}
	events.Failed(s.name, ErrorType(err))
	h.tell(first, suspended, s.name, hook, err)
	return s.failed(hook, field, err)
}

// failed is what becomes of an operation whose plugin did not do its part.
func (s *step) failed(hook sdk.Hook, field string, err error) error {
	if s.onError == sdk.OnErrorAllow || !hook.Before() {
		return nil
	}
	return &Error{Plugin: s.name, Hook: hook, Field: field, Err: err}
}

// call runs the hook and makes its changes.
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

// How the time of a hook grows: by [Options.Timeout] for so many bytes, and to so many times that at the most.
const (
	timeoutBytes = 64 << 10
	maxTimeouts  = 16
)

// timeout is how long a hook may take that begins while hooks look at so many bytes, its own record included. What others look at counts, since it
// has to share processors and instances with them: else large records of one caller would have the small ones of all others run out of time.
func (h *Host) timeout(shown int64) time.Duration { return h.options.Timeout * timeouts(shown) }

func timeouts(shown int64) time.Duration {
	return time.Duration(min(1+shown/timeoutBytes, maxTimeouts))
}

// TimeFor is how long a hook on a call may take on a server with the default settings that has nothing else to do.
func TimeFor(c *sdk.Call) time.Duration { return DefaultTimeout * timeouts(sizeOf(c)) }

// sizeOf is how many bytes a hook has to look at.
func sizeOf(c *sdk.Call) int64 {
	size := len(c.Record)
	for _, f := range c.Fields {
		size += len(f.Name) + len(f.Value)
	}
	return int64(size)
}

// tell logs the first failure of a row and what follows from many.
func (h *Host) tell(first, suspended bool, name string, hook sdk.Hook, err error) {
	var crash *trap
	if first && errors.As(err, &crash) {
		h.logger.Warn("a plugin crashed", "plugin", name, "hook", hook, "error", forLog(err), "stack", string(crash.stack))
	} else if first {
		h.logger.Warn("a plugin failed", "plugin", name, "hook", hook, "error", forLog(err))
	}
	if suspended {
		h.logger.Error("a plugin failed repeatedly and is suspended", "plugin", name, "hook", hook, "failures", failuresInARow, "for", firstSuspension, "error", forLog(err))
	}
}
