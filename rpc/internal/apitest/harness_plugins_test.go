package apitest

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// on is a plugin that is called for all hooks but those named.
func on(name string, call func(context.Context, *sdk.Call) error, but ...sdk.Hook) *hooked {
	hooks := slices.DeleteFunc(sdk.Hooks(), func(h sdk.Hook) bool { return slices.Contains(but, h) })
	return &hooked{meta: sdk.Metadata{Name: name, Version: "1.0.0", APIVersion: sdk.APIVersion, Hooks: hooks}, call: call}
}

// plugged returns a host in which the plugins are enabled.
func plugged(t *testing.T, plugins ...*hooked) *plugin.Host {
	t.Helper()
	return pluggedFor(t, callTimeout, plugins...)
}

func with(host *plugin.Host) func(*rpc.Config) { return func(c *rpc.Config) { c.Plugins = host } }

func (r *rig) redact() *rig {
	host := plugged(r.t)
	if err := host.Install(plugin.BuiltIn(piiredactor.New)); err != nil {
		r.t.Fatal(err)
	}
	host.Follow([]plugin.Setting{{Name: "pii_redactor", Enabled: true}})
	r.server.Engine.Plugins = host
	return r
}

// maskingHost masks dave's address in every text, and refuses the word "forbidden".
func maskingHost(t *testing.T) func(*rpc.Config) {
	return with(plugged(t, on("masker", func(_ context.Context, c *sdk.Call) error {
		for name, value := range c.Texts() {
			if strings.Contains(value, "forbidden") {
				return sdk.Refuse(name, "not allowed")
			} else if c.Hook.Before() && strings.Contains(value, dave) {
				c.Set(name, strings.ReplaceAll(value, dave, "[mail]"))
			}
		}
		return nil
	})))
}

// usePlugins gives a running server the plugins of a configuration.
func (r *rig) usePlugins(configure func(*rpc.Config)) {
	configure(r.server.cfg)
	r.server.Engine.Plugins = r.server.cfg.Plugins
}
