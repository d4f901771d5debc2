package plugintest_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/plugintest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// hook is a plugin that is nothing but its hook.
type hook func(*sdk.Call) error

func (hook) Metadata() sdk.Metadata {
	return sdk.Metadata{Name: "hook", Version: "1.0.0", APIVersion: sdk.APIVersion, Hooks: []sdk.Hook{sdk.BeforeCreateSession, sdk.BeforeCreateNode, sdk.AfterCreateNode}}
}
func (hook) Init(context.Context, json.RawMessage) error { return nil }
func (hook) Shutdown(context.Context) error              { return nil }
func (h hook) Hook(_ context.Context, c *sdk.Call) error { return h(c) }
func (h hook) source() plugin.Source                     { return plugin.BuiltIn(func() sdk.Plugin { return h }) }

// heard is a test that is heard instead of failing.
type heard struct {
	*testing.T
	said []string
}

func (h *heard) Errorf(format string, args ...any) {
	h.said = append(h.said, fmt.Sprintf(format, args...))
}

func good(c *sdk.Call) error {
	if c.Hook.Before() && strings.Contains(c.Value("content"), "secret") {
		return sdk.Refuse("content", "holds a secret")
	}
	if c.Hook == sdk.BeforeCreateNode && c.Value("metadata.custom.seen") == "" {
		c.Set("metadata.custom.seen", "yes")
	}
	return nil
}

func TestAGoodPluginPasses(t *testing.T) {
	plugintest.Run(t, hook(good).source(),
		plugintest.Case{Name: "refuse", Fields: map[string]string{"content": "a secret"}, Refused: "content"},
		plugintest.Case{Name: "change", Fields: map[string]string{"content": "a"}, Changed: map[string]string{"metadata.custom.seen": "yes"}},
		plugintest.Case{Name: "after", Hook: sdk.AfterCreateNode, Fields: map[string]string{"content": "a secret"}},
	)
}

func TestBadPluginsAreFound(t *testing.T) {
	for want, h := range map[string]hook{
		"which is immutable": func(c *sdk.Call) error {
			if c.Hook.Before() {
				c.Set("session_id", "other")
			}
			return nil
		},
		"in an after-hook": func(c *sdk.Call) error { c.Set("content", "other"); return nil },
		"repeats the":      func(c *sdk.Call) error { return sdk.Refuse("", "no %s", c.Value("content")) },
		"invalid UTF-8": func(c *sdk.Call) error {
			c.Set("content", (c.Value("content") + "ü")[:1+len(c.Value("content"))])
			return nil
		},
		"no table": func(*sdk.Call) error { return errors.New("no table") },
		"quadratically": func(c *sdk.Call) error {
			for rest := c.Value("content"); len(rest) > 16; rest = rest[16:] {
				strings.Count(rest, "x")
			}
			return nil
		},
		"before_create_node: a text of 1 KiB takes": func(c *sdk.Call) error {
			if c.Hook == sdk.BeforeCreateNode && strings.HasPrefix(c.Value("content"), "a@1-a@1-") { // not of the noise, or this takes long
				sha256.Sum256(make([]byte, 64<<20))
			}
			return nil
		},
		`changed map[], want map["content":"b"]`: func(*sdk.Call) error { return nil },
		`to be refused with "secret", got <nil>`: func(*sdk.Call) error { return nil },
	} {
		ear := &heard{T: t}
		plugintest.Run(ear, h.source(),
			plugintest.Case{Fields: map[string]string{"content": "a"}, Changed: map[string]string{"content": "b"}},
			plugintest.Case{Fields: map[string]string{"content": "a"}, Refused: "secret"},
		)
		if said := strings.Join(ear.said, "\n"); !strings.Contains(said, want) {
			t.Errorf("%s was not found, but %s", want, said)
		}
	}
}
