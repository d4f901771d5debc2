package plugin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/google/jsonschema-go/jsonschema"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// CheckMetadata reports every problem in a plugin's metadata, including its schema. An incompatible API version is
// [ErrVersion].
func CheckMetadata(m sdk.Metadata) error {
	_, err := schemaOf(m)
	err = errors.Join(m.Check(), err)
	if major, _, _ := strings.Cut(sdk.APIVersion, "."); err != nil && !strings.HasPrefix(m.APIVersion, major+".") {
		return fmt.Errorf("%w: %w", ErrVersion, err)
	}
	return err
}

func checkOnError(o sdk.OnError) error {
	if !slices.Contains([]sdk.OnError{"", sdk.OnErrorRefuse, sdk.OnErrorAllow}, o) {
		return fmt.Errorf("on_error %.80q is neither refuse nor allow", o)
	}
	return nil
}

func schemaOf(m sdk.Metadata) (*jsonschema.Resolved, error) {
	if len(m.ConfigSchema) == 0 {
		return nil, nil
	}
	// Decoding is quadratic in the depth, and validation cannot be interrupted.
	if depthOf(m.ConfigSchema) > maxSchemaDepth {
		return nil, fmt.Errorf("config_schema: nested deeper than %d levels", maxSchemaDepth)
	}
	schema := &jsonschema.Schema{}
	if err := json.Unmarshal(m.ConfigSchema, schema); err != nil {
		return nil, fmt.Errorf("config_schema: %w", err)
	}
	// A chain of definitions that each refer to the next one twice takes exponential time to validate.
	if holds(reflect.ValueOf(schema), func(s *jsonschema.Schema) bool { return s.Ref != "" || s.DynamicRef != "" }) {
		return nil, errors.New("config_schema: $ref and $dynamicRef are not supported: write the schema out where it is used")
	}
	secret := func(s *jsonschema.Schema) bool {
		return s.WriteOnly && !slices.Contains(slices.Collect(maps.Values(schema.Properties)), s)
	}
	if holds(reflect.ValueOf(schema), secret) {
		return nil, errors.New("config_schema: only properties of the configuration itself can be writeOnly, those of objects in it would be shown")
	}
	resolved, err := schema.Resolve(nil)
	if err != nil {
		return nil, fmt.Errorf("config_schema: %w", err)
	}
	return resolved, nil
}

// maxSchemaDepth is how deep the objects and arrays of a schema may be nested.
const maxSchemaDepth = 32

// depthOf returns the nesting depth of objects and arrays, as far as the text is valid JSON.
func depthOf(text []byte) int {
	depth, deepest := 0, 0
	for tokens := json.NewDecoder(bytes.NewReader(text)); deepest <= maxSchemaDepth; {
		token, err := tokens.Token()
		if err != nil {
			break
		}
		switch token {
		case json.Delim('{'), json.Delim('['):
			depth++
		case json.Delim('}'), json.Delim(']'):
			depth--
		}
		deepest = max(deepest, depth)
	}
	return deepest
}

// holds reports whether a schema or any subschema satisfies a predicate. It examines the decoded schema, because JSON
// can spell a keyword in several ways.
func holds(v reflect.Value, is func(*jsonschema.Schema) bool) bool {
	switch v.Kind() {
	case reflect.Pointer:
		schema, ok := v.Interface().(*jsonschema.Schema)
		if !ok || schema == nil {
			return false
		}
		if is(schema) {
			return true
		}
		for _, field := range v.Elem().Fields() {
			if holds(field, is) {
				return true
			}
		}
	case reflect.Slice:
		for i := range v.Len() {
			if holds(v.Index(i), is) {
				return true
			}
		}
	case reflect.Map:
		for _, below := range v.Seq2() {
			if holds(below, is) {
				return true
			}
		}
	}
	return false
}

// CheckConfig refuses a configuration that the plugin's schema does not allow. An empty one counts as `{}`.
func CheckConfig(m sdk.Metadata, config json.RawMessage) error {
	var object map[string]any
	if err := json.Unmarshal(orEmpty(config), &object); err != nil || object == nil {
		return errors.New("the configuration must be a JSON object")
	}
	schema, err := schemaOf(m)
	if err != nil || schema == nil {
		return err
	}
	if err := schema.Validate(object); err != nil {
		return fmt.Errorf("the configuration does not match the schema of %s %s: %s", m.Name, m.Version, withoutSecrets(err.Error(), schema.Schema(), object))
	}
	return nil
}

// Hidden replaces a secret in a configuration, and a template value that plugins have masked in the text.
const Hidden = "[redacted]"

// isSecret reports whether a configuration property's schema has `"writeOnly": true`.
func isSecret(schema *jsonschema.Schema, property string) bool {
	p := schema.Properties[property]
	return p != nil && p.WriteOnly
}

// withoutSecrets redacts a configuration's secrets from an error message.
func withoutSecrets(text string, schema *jsonschema.Schema, config map[string]any) string {
	for name, value := range config {
		if plain := fmt.Sprint(value); isSecret(schema, name) && plain != "" {
			text = strings.ReplaceAll(text, plain, Hidden)
			quoted := strconv.Quote(plain)
			text = strings.ReplaceAll(text, quoted[1:len(quoted)-1], Hidden)
		}
	}
	return text
}

// HideSecrets returns a configuration for display, with its secrets replaced by [Hidden]. If the schema cannot identify
// them, nothing is shown.
func HideSecrets(m sdk.Metadata, config json.RawMessage) json.RawMessage {
	if _, err := schemaOf(m); err != nil {
		return json.RawMessage("{}")
	}
	return eachSecret(m, config, func(string) json.RawMessage { return json.RawMessage(`"` + Hidden + `"`) })
}

// KeepSecrets restores the previous value of every secret that is [Hidden], so that a displayed configuration can be
// edited and submitted.
func KeepSecrets(m sdk.Metadata, config, before json.RawMessage) json.RawMessage {
	var old, given map[string]json.RawMessage
	if json.Unmarshal(orEmpty(before), &old) != nil || json.Unmarshal(orEmpty(config), &given) != nil {
		return config
	}
	return eachSecret(m, config, func(name string) json.RawMessage {
		if was, ok := old[name]; ok && string(given[name]) == `"`+Hidden+`"` {
			return was
		}
		return given[name]
	})
}

// WithoutExposed returns a configuration without those secrets of a plugin that its replacement would not hide.
func WithoutExposed(was, next sdk.Metadata, config json.RawMessage) json.RawMessage {
	var object map[string]json.RawMessage
	before, err := schemaOf(was)
	after, wrong := schemaOf(next)
	if err != nil || wrong != nil { // without both schemas, the secrets cannot be identified
		return json.RawMessage("{}")
	}
	if before == nil || json.Unmarshal(orEmpty(config), &object) != nil {
		return config
	}
	count := len(object)
	maps.DeleteFunc(object, func(name string, _ json.RawMessage) bool {
		return isSecret(before.Schema(), name) && (after == nil || !isSecret(after.Schema(), name))
	})
	if len(object) == count {
		return config
	}
	out, err := json.Marshal(object)
	if err != nil {
		return json.RawMessage("{}")
	}
	return out
}

// eachSecret replaces the value of each secret. A configuration without secrets is returned unchanged.
func eachSecret(m sdk.Metadata, config json.RawMessage, value func(name string) json.RawMessage) json.RawMessage {
	var object map[string]json.RawMessage
	schema, err := schemaOf(m)
	if err != nil || schema == nil || json.Unmarshal(orEmpty(config), &object) != nil {
		return config
	}
	changed := false
	for name := range object {
		if isSecret(schema.Schema(), name) {
			object[name], changed = value(name), true
		}
	}
	if !changed {
		return config
	}
	out, err := json.Marshal(object)
	if err != nil {
		return config
	}
	return out
}

func orEmpty(config json.RawMessage) json.RawMessage {
	if len(bytes.TrimSpace(config)) == 0 {
		return json.RawMessage(`{}`)
	}
	return config
}
