// Package contentvalidator rejects content that is too long, contains hidden text or matches an operator's deny list.
//
// Its defaults accept normal human and model output, including code, line breaks and all writing systems. It never
// modifies a record. A rejection names the location and the rule, and never quotes the text.
package contentvalidator

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const schema = `{
  "type": "object",
  "additionalProperties": false,
  "properties": {
    "preset": {"enum": ["default", "strict"], "default": "default", "description": "strict: at most 10000 basic characters"},
    "max_characters": {"type": "integer", "minimum": 1, "maximum": 1000000, "default": 500000, "description": "of the content of prompts and responses, and of the text of templates"},
    "characters": {"enum": ["any", "visible", "basic"], "default": "visible", "description": "visible: no text that people cannot see, in any field; basic: content is letters and digits of any script, white space and .,;:!?'\"()-"},
    "deny": {
      "type": "object", "maxProperties": 64, "default": {}, "description": "names of rules and the patterns (RE2) that no text may match",
      "additionalProperties": {"type": "string", "minLength": 1, "maxLength": 1024}
    }
  }
}`

type settings struct {
	Preset        string            `json:"preset"`
	MaxCharacters int               `json:"max_characters"`
	Characters    string            `json:"characters"`
	Deny          map[string]string `json:"deny"`
}

type rule struct {
	name    string
	pattern *regexp.Regexp
}

type validator struct {
	settings
	rules []rule
}

// New returns an instance of the plugin.
func New() sdk.Plugin { return &validator{} }

func (*validator) Metadata() sdk.Metadata {
	return sdk.Metadata{
		Name: "content_validator", Version: "1.0.0", APIVersion: sdk.APIVersion, Author: "LLM Memory Graph",
		Description:  "Refuses content by length, characters and patterns.",
		Capabilities: []string{"validation", "content_filtering"},
		Hooks:        sdk.Writes(), Priority: 10, ConfigSchema: json.RawMessage(schema),
	}
}

func (v *validator) Init(_ context.Context, config json.RawMessage) error {
	var chosen struct {
		Preset string `json:"preset"`
	}
	if len(config) > 0 {
		if err := json.Unmarshal(config, &chosen); err != nil {
			return fmt.Errorf("configuration: %w", err)
		}
	}
	switch chosen.Preset {
	case "", "default":
		v.settings = settings{MaxCharacters: 500_000, Characters: "visible"}
	case "strict":
		v.settings = settings{MaxCharacters: 10_000, Characters: "basic"}
	default:
		return fmt.Errorf("configuration: there is no preset %q", chosen.Preset)
	}
	if err := record.Settings(config, &v.settings); err != nil {
		return err
	}
	if !slices.Contains([]string{"any", "visible", "basic"}, v.Characters) || v.MaxCharacters < 1 {
		return fmt.Errorf("configuration: characters are any, visible or basic, max_characters at least 1")
	}
	v.rules = nil
	for _, name := range slices.Sorted(maps.Keys(v.Deny)) {
		pattern, err := regexp.Compile(v.Deny[name])
		if err != nil {
			return fmt.Errorf("configuration: deny %s: %w", name, err)
		}
		v.rules = append(v.rules, rule{name, pattern})
	}
	return nil
}

func (v *validator) Hook(_ context.Context, call *sdk.Call) error {
	notes := record.Notes(call.Type)
	for name, value := range call.Texts() {
		if notes != "" && strings.HasPrefix(name, notes) {
			if err := v.checkText(strings.TrimSuffix(notes, "."), name[len(notes):]); err != nil {
				return err
			}
		}
		if err := v.checkText(name, value); err != nil {
			return err
		}
		if name == "content" || name == "template_text" {
			if err := v.content(name, value); err != nil {
				return err
			}
		}
	}
	return nil
}

func (*validator) Shutdown(context.Context) error { return nil }

// checkText applies the rules that cover every text field.
func (v *validator) checkText(name, value string) error {
	if v.Characters != "any" {
		if i := hiddenAt(value); i >= 0 {
			return sdk.Refuse(name, "hides text from people, from byte %d on", i)
		}
	}
	for _, r := range v.rules {
		if r.pattern.MatchString(value) {
			return sdk.Refuse(name, "is denied by rule %s", r.name)
		}
	}
	return nil
}

func (v *validator) content(name, value string) error {
	if len(value) > v.MaxCharacters {
		if n := utf8.RuneCountInString(value); n > v.MaxCharacters {
			return sdk.Refuse(name, "has %d characters, at most %d", n, v.MaxCharacters)
		}
	}
	if v.Characters == "basic" && name == "content" {
		for i, r := range value {
			if !isBasic(r) {
				return sdk.Refuse(name, "has another character at byte %d than letters, digits, white space and %s", i, basicPunctuation)
			}
		}
	}
	return nil
}
