package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// counts are the failures that a host told, by plugin and type.
func counts(h *Host) func() map[string]int {
	var mu sync.Mutex
	all := map[string]int{}
	h.Watch(Events{Failed: func(plugin, errorType string) {
		mu.Lock()
		defer mu.Unlock()
		all[plugin+" "+errorType]++
	}})
	return func() map[string]int {
		mu.Lock()
		defer mu.Unlock()
		return all
	}
}

func TestFailuresAreClassed(t *testing.T) {
	d := &diary{}
	var fail func(*sdk.Call) error
	h := newHost(t, Options{}, d.source(metadata("a", "1.0.0", sdk.BeforeCreateNode), func(_ context.Context, c *sdk.Call) error { return fail(c) }))
	counted := counts(h)
	for kind, does := range map[string]func(*sdk.Call) error{
		"hook_failed": func(*sdk.Call) error { return errors.New("no table") },
		"timeout":     func(*sdk.Call) error { return ErrTimeout },
		"memory":      func(*sdk.Call) error { return ErrMemory },
		"trap":        func(*sdk.Call) error { panic("a secret") },
		"malformed":   func(c *sdk.Call) error { c.Set("content", ""); return nil },
	} {
		fail = does
		h.Follow(nil)
		h.Follow([]Setting{{Name: "a", Enabled: true}})
		before := counted()["a "+kind]
		err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x"))
		var stopped *Error
		if !errors.As(err, &stopped) || stopped.Plugin != "a" || ErrorType(err) != kind || counted()["a "+kind] != before+1 || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v, counted %v", kind, err, counted())
		}
	}
	fail = func(*sdk.Call) error { runtime.Goexit(); return nil }
	if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); ErrorType(err) != "trap" {
		t.Errorf("a hook that ends its goroutine: %v", err)
	}
	h.Follow([]Setting{{Name: "a", Enabled: true, OnError: sdk.OnErrorAllow}})
	if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); err != nil {
		t.Errorf("allowed to fail: %v", err)
	}
}

func TestAPluginThatKeepsFailingIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, calls, well := &diary{}, 0, false
		h := newHost(t, Options{}, d.source(metadata("a", "1.0.0"), func(context.Context, *sdk.Call) error {
			if calls++; well {
				return nil
			}
			return errors.New("no")
		}))
		h.Follow([]Setting{{Name: "a", Enabled: true}})
		write := func() error { return h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")) }
		for range 3 * failuresInARow {
			if err := write(); err == nil {
				t.Fatal("a failure let it pass")
			}
		}
		if calls != failuresInARow || !h.Status()[0].Suspended || !errors.Is(write(), ErrSuspended) {
			t.Errorf("%d calls, %+v", calls, h.Status()[0])
		}
		// What watches is judged by itself.
		h.After(t.Context(), sdk.AfterCreateNode, &Caller{}, prompt("x"))
		if calls != failuresInARow+1 {
			t.Error("the hook after the operation was not called")
		}
		time.Sleep(longestSuspension)
		if err := write(); errors.Is(err, ErrSuspended) || !errors.Is(write(), ErrSuspended) {
			t.Errorf("after the suspension one call tries it: %v", err)
		}
		time.Sleep(longestSuspension)
		well = true
		if err := errors.Join(write(), write()); err != nil || h.Status()[0].Suspended {
			t.Errorf("it is well again: %v", err)
		}
	})
}

// TestAWatcherThatHangsIsLeftAlone, unless it was the time of the call that ended, or others had used most of that.
func TestAWatcherThatHangsIsLeftAlone(t *testing.T) {
	for _, c := range []struct {
		cause error
		left  time.Duration
		want  int
	}{{ErrTimeout, DefaultTimeout - 1, failuresInARow}, {context.DeadlineExceeded, DefaultTimeout - 1, 2 * failuresInARow}, {ErrTimeout, time.Millisecond, 2 * failuresInARow}} {
		synctest.Test(t, func(t *testing.T) {
			var calls atomic.Int64 // a hook that is given up runs on
			h := newHost(t, Options{}, (&diary{}).source(metadata("a", "1.0.0"), func(ctx context.Context, _ *sdk.Call) error {
				calls.Add(1)
				<-ctx.Done()
				return ctx.Err()
			}))
			h.Follow([]Setting{{Name: "a", Enabled: true}})
			for range 2 * failuresInARow {
				ctx, cancel := context.WithTimeoutCause(t.Context(), c.left, c.cause)
				h.After(ctx, sdk.AfterCreateNode, &Caller{}, prompt("x"))
				cancel()
			}
			if got := int(calls.Load()); got != c.want {
				t.Errorf("%v after %v: %d calls, want %d", c.cause, c.left, got, c.want)
			}
		})
	}
}

// TestAMomentOfTroubleDoesNotLast: calls that run out of time together keep nobody from writing for longer than a moment, and a plugin that goes
// on failing is tried ever more rarely.
func TestAMomentOfTroubleDoesNotLast(t *testing.T) {
	b := &breaker{}
	now := time.Unix(0, 0)
	clock := func() time.Time { return now }
	for range 50 {
		b.recordResult(true, clock)
	}
	for _, wait := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
		now = now.Add(wait*time.Second - 1)
		if b.closed(clock) || !b.open(clock) {
			t.Errorf("it was tried before %d s were over", wait)
		}
		now = now.Add(1)
		if !b.closed(clock) || b.closed(clock) {
			t.Errorf("after %d s one call tries it", wait)
		}
		b.recordResult(true, clock)
	}
	b.recordResult(false, clock)
	if !b.closed(clock) || b.open(clock) {
		t.Error("it is well again")
	}
}

// TestLargeRecordsTakeTheirTime: hooks that take as long as their records are large pass, and so do those of small records that have to wait for them.
// What hangs is given up all the same.
func TestLargeRecordsTakeTheirTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		processor := make(chan struct{}, 1)
		h := newHost(t, Options{}, (&diary{}).source(metadata("a", "1.0.0"), func(ctx context.Context, c *sdk.Call) error {
			processor <- struct{}{}
			defer func() { <-processor }()
			if c.Value("content") == "hang" {
				<-ctx.Done()
			}
			time.Sleep(time.Duration(len(c.Value("content"))) * time.Second / 200_000)
			return nil
		}))
		h.Follow([]Setting{{Name: "a", Enabled: true}})
		write := func(content string) error {
			return h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt(content))
		}
		var callers sync.WaitGroup
		for range 2 {
			callers.Go(func() {
				if err := write(strings.Repeat("x", 1_000_000)); err != nil {
					t.Errorf("a large record: %v", err)
				}
			})
		}
		synctest.Wait()
		if err := write("x"); err != nil {
			t.Errorf("a small one behind it: %v", err)
		}
		callers.Wait()
		start := time.Now()
		if err := write("hang"); !errors.Is(err, ErrTimeout) || time.Since(start) != DefaultTimeout {
			t.Errorf("what hangs: %v after %v", err, time.Since(start))
		}
		if most := h.timeout(1 << 40); most != maxTimeouts*DefaultTimeout {
			t.Errorf("a hook may take %v", most)
		}
	})
}

// TestNobodyWaitsForWhatFailedToStart: it is tried again from time to time, and takes as long to fail.
func TestNobodyWaitsForWhatFailedToStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stuck := &scripted{meta: metadata("stuck", "1.0.0"), diary: &diary{}, init: func(ctx context.Context, _ json.RawMessage) error {
			<-ctx.Done()
			return ctx.Err()
		}}
		h := newHost(t, Options{}, BuiltIn(func() sdk.Plugin { return stuck }))
		wanted := []Setting{{Name: "stuck", Enabled: true, OnError: sdk.OnErrorAllow}}
		h.Follow(wanted)
		go h.Follow(wanted)
		synctest.Wait()
		start := time.Now()
		if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); err != nil || time.Since(start) != 0 {
			t.Errorf("it waited %v: %v", time.Since(start), err)
		}
		time.Sleep(DefaultStartTimeout)
	})
}

// TestAStartThatDoesNotEndKeepsNoServer from stopping.
func TestAStartThatDoesNotEndKeepsNoServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		stuck := &scripted{meta: metadata("stuck", "1.0.0"), diary: &diary{}, init: func(context.Context, json.RawMessage) error {
			<-release
			return nil
		}}
		h, err := New(Options{})
		if err != nil {
			t.Fatal(err)
		}
		if err := h.Install(BuiltIn(func() sdk.Plugin { return stuck })); err != nil {
			t.Fatal(err)
		}
		go h.Follow([]Setting{{Name: "stuck", Enabled: true}})
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := h.Close(ctx); err == nil || !strings.Contains(err.Error(), "still starting") {
			t.Errorf("closed with %v", err)
		}
		close(release)
	})
}

// TestPlacesAreBounded: hooks that never return take their places and no more; a call that finds none fails in time.
func TestPlacesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, release := &diary{}, make(chan struct{})
		var running atomic.Int64
		h := newHost(t, Options{}, d.source(metadata("a", "1.0.0"), func(context.Context, *sdk.Call) error {
			running.Add(1)
			<-release
			return nil
		}))
		h.Follow([]Setting{{Name: "a", Enabled: true}})
		var callers sync.WaitGroup
		for range 2 * maxRunning {
			callers.Go(func() {
				if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); !errors.Is(err, ErrTimeout) {
					t.Errorf("got %v", err)
				}
			})
		}
		callers.Wait()
		if running.Load() != maxRunning || h.Status()[0].Running != maxRunning {
			t.Errorf("%d hooks run", running.Load())
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := h.Close(ctx); err == nil || !strings.Contains(err.Error(), "plugin a: 256 hooks") {
			t.Errorf("closed with %v", err)
		}
		h.left = nil
		close(release)
	})
}

func TestWhatDoesNotStart(t *testing.T) {
	d := &diary{}
	schema := metadata("schema", "1.0.0")
	schema.ConfigSchema = json.RawMessage(`{"type":"object","properties":{"max":{"type":"integer"}},"additionalProperties":false}`)
	broken := &scripted{meta: metadata("broken", "1.0.0"), diary: d, init: func(context.Context, json.RawMessage) error { return errors.New("no table") }}
	h := newHost(t, Options{}, d.source(schema, nil), BuiltIn(func() sdk.Plugin { return broken }))
	counted := counts(h)
	wrong := metadata("old", "1.0.0")
	wrong.APIVersion = "2.0.0"
	if err := h.Install(d.source(wrong, nil)); !errors.Is(err, ErrVersion) {
		t.Errorf("another version: %v", err)
	}
	h.Follow([]Setting{
		{Name: "schema", Enabled: true, Config: json.RawMessage(`{"max":"many"}`)}, {Name: "broken", Enabled: true},
		{Name: "lacking", Digest: "abc", Enabled: true, OnError: sdk.OnErrorAllow},
	})
	want := map[string]int{"old version_mismatch": 1, "schema init_failed": 1, "broken init_failed": 1, "lacking not_found": 1}
	if diff := cmp.Diff(want, counted()); diff != "" {
		t.Error(diff)
	}
	for _, s := range h.Status() {
		if s.State != Failed || s.Err == nil {
			t.Errorf("%s is %s: %v", s.Metadata.Name, s.State, s.Err)
		}
	}
	if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); !errors.Is(err, ErrAbsent) {
		t.Errorf("got %v", err)
	}
	for config, ok := range map[string]bool{`{"max":3}`: true, `{"min":3}`: false, `[]`: false, ``: true} {
		if err := h.Check(t.Context(), Setting{Name: "schema", Config: json.RawMessage(config)}); (err == nil) != ok {
			t.Errorf("configuration %s: %v", config, err)
		}
	}
	h.Follow([]Setting{{Name: "schema", Enabled: true, Config: json.RawMessage(`{"max":3}`)}, {Name: "lacking", Digest: "abc", Enabled: true, OnError: sdk.OnErrorAllow}})
	if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); err != nil {
		t.Errorf("nothing needs the one that is missing: %v", err)
	}
	h.Follow([]Setting{{Name: "schema", Digest: "abc", Enabled: true}})
	if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); err == nil || !strings.Contains(err.Error(), "enable it again to use the version on this node, built-in 1.0.0") {
		t.Errorf("other bytes: %v", err)
	}
	if got := strings.Count(strings.Join(d.read(), "\n"), "shutdown broken"); got != 1 {
		t.Errorf("%d shutdowns of what did not start", got)
	}
}

// TestAnErrorRepeatsNoSecret: it ends in logs, and in what is shown of a plugin.
func TestAnErrorRepeatsNoSecret(t *testing.T) {
	m := metadata("a", "1.0.0")
	m.ConfigSchema = json.RawMessage(`{"properties":{"key":{"type":"string","minLength":16,"writeOnly":true},"max":{"type":"integer"}}}`)
	for _, key := range []string{`"hush\"hush"`, `123456789`} {
		err := CheckConfig(m, json.RawMessage(`{"key":`+key+`}`))
		if err == nil || strings.Contains(err.Error(), "hush") || strings.Contains(err.Error(), "1.23") || !strings.Contains(err.Error(), "key") {
			t.Errorf("got %v", err)
		}
	}
	if err := CheckConfig(m, json.RawMessage(`{"max":"many"}`)); err == nil || !strings.Contains(err.Error(), "many") {
		t.Errorf("got %v", err)
	}
}

// TestAStart: operations wait for a plugin that starts for the first time, and pass the old one while another takes its place.
func TestAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &diary{}
		slow := func(version string) Source {
			return BuiltIn(func() sdk.Plugin {
				return &scripted{meta: metadata("a", version), diary: d, init: func(context.Context, json.RawMessage) error {
					time.Sleep(time.Second)
					return nil
				}, hook: func(context.Context, *sdk.Call) error { d.write("%s", version); return nil }}
			})
		}
		h := newHost(t, Options{}, slow("1.0.0"))
		h.Follow(nil)
		write := func() time.Duration {
			start := time.Now()
			if err := h.Before(t.Context(), sdk.BeforeCreateNode, &Caller{}, prompt("x")); err != nil {
				t.Error(err)
			}
			return time.Since(start)
		}
		go h.Follow([]Setting{{Name: "a", Enabled: true}})
		synctest.Wait()
		if took := write(); took != time.Second {
			t.Errorf("it waited %v for the start", took)
		}
		go func() {
			if err := h.Install(slow("1.1.0")); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		if took := write(); took != 0 {
			t.Errorf("it waited %v for the new version", took)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		write()
		want := []string{"init a 1.0.0 {}", "1.0.0", "init a 1.1.0 {}", "1.0.0", "shutdown a 1.0.0", "1.1.0"}
		if diff := cmp.Diff(want, d.read()); diff != "" {
			t.Error(diff)
		}
	})
}

func TestSecretsAreHidden(t *testing.T) {
	m := sdk.Metadata{ConfigSchema: json.RawMessage(`{"properties":{"key":{"type":"string","writeOnly":true},"kinds":{"type":"array"}}}`)}
	for config, want := range map[string]string{
		`{"key":"0123456789abcdef","kinds":["mail"]}`: `{"key":"[redacted]","kinds":["mail"]}`,
		`{"kinds": []}`: `{"kinds": []}`,
		`{}`:            `{}`,
	} {
		if got := HideSecrets(m, json.RawMessage(config)); string(got) != want {
			t.Errorf("%s is shown as %s", config, got)
		}
	}
	if got := HideSecrets(sdk.Metadata{}, json.RawMessage(`{"key":1}`)); string(got) != `{"key":1}` {
		t.Errorf("without a schema: %s", got)
	}
}

// TestSchemasThatTakeForEver are refused before anything is validated by them: a validation cannot be interrupted.
func TestSchemasThatTakeForEver(t *testing.T) {
	doubling := `{"allOf":[{"$ref":"#/$defs/d0"}],"$defs":{"d40":{}`
	for i := range 40 {
		doubling += fmt.Sprintf(`,"d%d":{"allOf":[{"$ref":"#/$defs/d%d"},{"$ref":"#/$defs/d%d"}]}`, i, i+1, i+1)
	}
	for schema, want := range map[string]string{
		doubling + `}}`: "$ref",
		`{"properties":{"a":{"items":{"$dynamicRef":"#a"}}},"$defs":{"a":{"$dynamicAnchor":"a"}}}`: "$ref",
		`{"properties":{"auth":{"properties":{"token":{"writeOnly":true}}}}}`:                      "writeOnly",
		`{"not":{"$REF":"#","$ref":null}}`:                                                         "$ref", // the decoder takes it for one
		strings.Repeat(`{"not":`, 7500) + `{}` + strings.Repeat("}", 7500):                         "deeper than 32",
		`{"properties":{"$ref":{"type":"string","enum":["$ref"]}}}`:                                "",
	} {
		m := metadata("a", "1.0.0")
		m.ConfigSchema = json.RawMessage(schema)
		if err := CheckMetadata(m); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: got %v, want %q", schema, err, want)
		}
	}
}

// TestNothingIsShownByASchemaThatIsRefused, as one may be that an earlier release has taken.
func TestNothingIsShownByASchemaThatIsRefused(t *testing.T) {
	refused := sdk.Metadata{ConfigSchema: json.RawMessage(`{"properties":{"key":{"writeOnly":true},"a":{"$ref":"#/$defs/a"}},"$defs":{"a":{}}}`)}
	config := json.RawMessage(`{"key":"confidential"}`)
	for what, shown := range map[string]json.RawMessage{"shown": HideSecrets(refused, config), "kept": WithoutExposed(refused, sdk.Metadata{}, config)} {
		if string(shown) != "{}" {
			t.Errorf("%s: %s", what, shown)
		}
	}
}

// TestAnotherPluginOfTheNameShowsNoSecrets: its schema does not say that they are some.
func TestAnotherPluginOfTheNameShowsNoSecrets(t *testing.T) {
	hides := sdk.Metadata{ConfigSchema: json.RawMessage(`{"properties":{"key":{"type":"string","writeOnly":true}}}`)}
	for want, next := range map[string]sdk.Metadata{
		`{"a":1,"key":"confidential"}`: hides, `{"a":1}`: {}, `{"a": 1}`: {ConfigSchema: json.RawMessage(`{"properties":{"key":{"type":"string"}}}`)},
	} {
		if got := WithoutExposed(hides, next, json.RawMessage(`{"a":1,"key":"confidential"}`)); string(got) != strings.ReplaceAll(want, " ", "") {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
