// Package secretguard keeps keys, tokens and passwords out of the graph, by masking them or rejecting the record.
//
// It scans every text in a record in linear time, and never echoes a secret that it finds. Detection is based on
// patterns, so it misses a secret that looks like an ordinary word.
package secretguard

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const schema = `{
  "type": "object",
  "additionalProperties": false,
  "properties": {
    "action": {"enum": ["mask", "refuse"], "default": "mask", "description": "what becomes of a record with a secret"},
    "named": {"type": "boolean", "default": true, "description": "also look for values by their names: API_KEY=…, \"password\": \"…\""},
    "ignore": {"type": "array", "items": {"type": "string"}, "maxItems": 64, "description": "kinds that may pass, as masks name them: jwt"},
    "formats": {
      "type": "array", "maxItems": 64, "description": "secrets of your own: a prefix, then min to max letters, digits, _ or -",
      "items": {
        "type": "object", "additionalProperties": false, "required": ["kind", "prefix", "min", "max"],
        "properties": {
          "kind": {"type": "string", "minLength": 1, "maxLength": 32},
          "prefix": {"type": "string", "minLength": 2, "maxLength": 32},
          "min": {"type": "integer", "minimum": 13, "maximum": 4096},
          "max": {"type": "integer", "minimum": 13, "maximum": 4096}
        }
      }
    }
  }
}`

type settings struct {
	Action  string   `json:"action"`
	Named   bool     `json:"named"`
	Ignore  []string `json:"ignore"`
	Formats []format `json:"formats"`
}

type guard struct {
	settings
	scanner *scanner
}

// New returns an instance of the plugin.
func New() sdk.Plugin { return &guard{} }

func (*guard) Metadata() sdk.Metadata {
	return sdk.Metadata{
		Name: "secret_guard", Version: "1.0.0", APIVersion: sdk.APIVersion, Author: "LLM Memory Graph",
		Description:  "Masks or refuses API keys, tokens, passwords and private keys.",
		Capabilities: []string{"validation", "redaction"},
		Hooks:        sdk.Writes(), Priority: 20, ConfigSchema: json.RawMessage(schema),
	}
}

func (g *guard) Init(_ context.Context, config json.RawMessage) error {
	g.settings = settings{Action: "mask", Named: true}
	if err := record.Settings(config, &g.settings); err != nil {
		return err
	}
	if g.Action != "mask" && g.Action != "refuse" {
		return errors.New("configuration: action is mask or refuse")
	}
	all := slices.Clone(g.Formats)
	for i, f := range all {
		invalidLengths := f.Min+len(f.Prefix) < shortest || f.Max < f.Min
		if f.Kind == "" || len(f.Prefix) < 2 || invalidLengths {
			return errors.New("configuration: formats need a kind, a prefix of 2 bytes, a min of 13 and a max that is not below it")
		}
		all[i].of = word
	}
	g.scanner = newScanner(append(all, formats()...), g.Named)
	return nil
}

func (g *guard) Hook(_ context.Context, call *sdk.Call) error {
	if err := g.checkID(call); err != nil {
		return err
	}
	if g.Action == "refuse" {
		return g.refuse(call)
	}
	record.Change(call, g.mask, g.mask)
	return nil
}

func (*guard) Shutdown(context.Context) error { return nil }

func (g *guard) checkID(call *sdk.Call) error {
	kind := ""
	g.scan("id", record.ChosenID(call), func(h hit) { kind = h.kind })
	if kind != "" {
		return sdk.Refuse("id", "the id holds a secret (%s), and ids cannot be masked", kind)
	}
	return nil
}

func (g *guard) refuse(call *sdk.Call) error {
	kind := ""
	search := func(label, text string, _ func(record.Piece)) {
		g.scan(label, text, func(h hit) { kind = h.kind })
	}
	for name, value := range call.Texts() {
		safe := record.Name(call, g.mask, name)
		record.Rewrite(search, name, value)
		if kind != "" {
			return sdk.Refuse(safe, "holds a secret (%s)", kind)
		}
		if safe != name {
			return sdk.Refuse(safe, "has a secret in its name")
		}
	}
	return nil
}

func (g *guard) scan(label, text string, yield func(hit)) {
	g.scanner.scan(label, text, func(h hit) {
		if !slices.Contains(g.Ignore, h.kind) {
			yield(h)
		}
	})
}

func (g *guard) mask(label, text string, put func(record.Piece)) {
	g.scan(label, text, func(h hit) { put(record.Piece{Start: h.start, End: h.end, With: mask(h)}) })
}

// mask returns the replacement for a secret. It is never longer than the secret, so the record stays within its limits.
func mask(h hit) string {
	for _, m := range [...]string{"[secret:" + h.kind + "]", "[secret]"} {
		if len(m) <= h.end-h.start {
			return m
		}
	}
	return "***"
}
