package plugintest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A Case is one call and its expected result.
type Case struct {
	Name string `json:"name"`
	// Config is the plugin's configuration. It is optional.
	Config json.RawMessage `json:"config,omitempty"`
	// Hook defaults to [UsualHook], and Type to [sdk.TypePrompt].
	Hook sdk.Hook `json:"hook,omitempty"`
	Type string   `json:"type,omitempty"`
	// Fields holds the record's editable fields, and Fixed its read-only ones.
	Fields map[string]string `json:"fields,omitempty"`
	Fixed  map[string]string `json:"fixed,omitempty"`
	// Record is the encoded record, for plugins that use [sdk.FormJSON] or [sdk.FormProtobuf].
	Record []byte `json:"record,omitempty"`

	// Refused is a substring of the expected refusal's field or reason. Fails is a substring of an expected error that
	// is not a refusal. If both are empty, the call must succeed.
	Refused string `json:"refused,omitempty"`
	Fails   string `json:"fails,omitempty"`
	// Changed holds the expected value of every changed field; "" means removed.
	Changed map[string]string `json:"changed,omitempty"`
}

// T is the subset of [testing.T] that [Run] needs, so that programs other than tests can implement it.
type T interface {
	Helper()
	Context() context.Context
	Errorf(format string, args ...any)
}

// Run runs the cases, and then [Check] with the first case's configuration. The source is plugin.BuiltIn(New) for a
// compiled-in plugin, or comes from a module.Sandbox for a module.
func Run(t T, source plugin.Source, cases ...Case) {
	t.Helper()
	for _, c := range cases {
		if err := c.run(t.Context(), source); err != nil {
			t.Errorf("%s: %v", c.Name, err)
		}
	}
	var config json.RawMessage
	if len(cases) > 0 {
		config = cases[0].Config
	}
	if err := Check(t.Context(), source, config); err != nil {
		t.Errorf("%v", err)
	}
}

// withPlugin starts a plugin, calls f and shuts the plugin down.
func withPlugin(ctx context.Context, source plugin.Source, config json.RawMessage, f func(sdk.Plugin) error) error {
	if err := plugin.CheckConfig(source.Metadata(), config); err != nil {
		return err
	}
	if len(config) == 0 {
		config = json.RawMessage("{}")
	}
	p, err := Start(ctx, source, config)
	if err != nil {
		return err
	}
	return errors.Join(f(p), p.Shutdown(ctx))
}

// timeoutFactor multiplies the server's timeouts, because a development machine may be slow or busy.
const timeoutFactor = 5

// StartTime is how long a plugin may take to start.
const StartTime = timeoutFactor * plugin.DefaultStartTimeout

// Start opens and initializes a plugin within [StartTime]. The caller shuts it down.
func Start(ctx context.Context, source plugin.Source, config json.RawMessage) (sdk.Plugin, error) {
	limited, cancel := context.WithTimeout(ctx, StartTime)
	defer cancel()
	p, err := source.Open(limited)
	if err != nil {
		return nil, err
	}
	if err := p.Init(limited, config); err != nil {
		return nil, errors.Join(fmt.Errorf("init: %w", err), p.Shutdown(ctx))
	}
	return p, nil
}

// Hook calls a plugin with a timeout. It retries once after a timeout, in case the machine stalled.
func Hook(ctx context.Context, p sdk.Plugin, call *sdk.Call) error {
	err := hook(ctx, p, call)
	if errors.Is(err, plugin.ErrTimeout) && ctx.Err() == nil {
		err = hook(ctx, p, call)
	}
	return err
}

func hook(ctx context.Context, p sdk.Plugin, call *sdk.Call) error {
	limited, cancel := context.WithTimeout(ctx, timeoutFactor*plugin.TimeFor(call))
	defer cancel()
	return p.Hook(limited, call)
}

func (c Case) run(ctx context.Context, source plugin.Source) error {
	return withPlugin(ctx, source, c.Config, func(p sdk.Plugin) error {
		call := c.call(source.Metadata())
		err := Hook(ctx, p, call)
		var refusal *sdk.Refusal
		refused := errors.As(err, &refusal)
		switch {
		case c.Refused != "":
			if !refused || !strings.Contains(refusal.Error(), c.Refused) {
				return fmt.Errorf("was to be refused with %q, got %v", c.Refused, err)
			}
			return nil
		case c.Fails != "":
			if err == nil || refused || !strings.Contains(err.Error(), c.Fails) {
				return fmt.Errorf("was to fail with %q, got %v", c.Fails, err)
			}
			return nil
		case err != nil:
			return err
		}
		if got := c.changed(call); !maps.Equal(got, c.Changed) {
			return fmt.Errorf("changed %q, want %q", got, c.Changed)
		}
		return nil
	})
}

// UsualHook returns the default hook for test cases: before_create_node, or the plugin's first hook if it lists only
// others.
func UsualHook(m sdk.Metadata) sdk.Hook {
	if len(m.Hooks) == 0 || slices.Contains(m.Hooks, sdk.BeforeCreateNode) {
		return sdk.BeforeCreateNode
	}
	return m.Hooks[0]
}

func (c Case) call(m sdk.Metadata) *sdk.Call {
	call := &sdk.Call{Hook: c.Hook, Type: c.Type, Tenant: "default", Node: "n1", ID: "r1", Session: "s1", Record: c.Record}
	if call.Hook == "" {
		call.Hook = UsualHook(m)
	}
	if call.Type == "" {
		call.Type = sdk.TypePrompt
	}
	for _, name := range slices.Sorted(maps.Keys(c.Fixed)) {
		call.Fields = append(call.Fields, sdk.Field{Name: name, Value: c.Fixed[name], Fixed: true})
	}
	for _, name := range slices.Sorted(maps.Keys(c.Fields)) {
		call.Fields = append(call.Fields, sdk.Field{Name: name, Value: c.Fields[name]})
	}
	return call
}

// changed returns the fields of call that differ from the case's input.
func (c Case) changed(call *sdk.Call) map[string]string {
	changed := map[string]string{}
	before := maps.Clone(c.Fields)
	if before == nil {
		before = map[string]string{}
	}
	maps.Copy(before, c.Fixed)
	for _, f := range call.Fields {
		if was, had := before[f.Name]; !had || was != f.Value {
			changed[f.Name] = f.Value
		}
		delete(before, f.Name)
	}
	for name := range before {
		changed[name] = ""
	}
	return changed
}
