package sdk

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Limits on a plugin's [Metadata].
const (
	MaxNameBytes         = 64
	MaxDescriptionBytes  = 1024
	MaxCapabilities      = 32
	MaxConfigSchemaBytes = 64 << 10
)

// Check validates the metadata and reports every problem. A host rejects a plugin whose metadata is invalid.
func (m Metadata) Check() error {
	var problems []error
	refuse := func(bad bool, format string, args ...any) {
		if bad {
			problems = append(problems, fmt.Errorf(format, args...))
		}
	}
	refuse(!isName(m.Name), "name %.80q: 1 to %d of a-z, 0-9, - and _", m.Name, MaxNameBytes)
	refuse(!isVersion(m.Version), "version %.80q: major.minor.patch", m.Version)
	refuse(!isVersion(m.APIVersion) || major(m.APIVersion) != major(APIVersion), "api_version %.80q: this is %s", m.APIVersion, APIVersion)
	refuse(len(m.Author) > MaxDescriptionBytes || len(m.Description) > MaxDescriptionBytes, "author, description: at most %d bytes", MaxDescriptionBytes)
	refuse(len(m.Capabilities) > MaxCapabilities, "%d capabilities: at most %d", len(m.Capabilities), MaxCapabilities)
	for _, c := range m.Capabilities {
		refuse(!isName(c), "capability %.80q: 1 to %d of a-z, 0-9, - and _", c, MaxNameBytes)
	}
	refuse(len(m.Hooks) == 0, "hooks: none")
	for i, h := range m.Hooks {
		refuse(!h.Known(), "hook %.80q: there is none", h)
		refuse(slices.Contains(m.Hooks[:i], h), "hook %.80q: named twice", h)
	}
	refuse(!slices.Contains([]Form{"", FormFields, FormJSON, FormProtobuf}, m.Form), "form %.80q: fields, json or protobuf", m.Form)
	refuse(int(int32(m.Priority)) != m.Priority, "priority %d: a number of 32 bits", m.Priority)
	refuse(!slices.Contains([]OnError{"", OnErrorRefuse, OnErrorAllow}, m.OnError), "on_error %.80q: refuse or allow", m.OnError)
	refuse(len(m.ConfigSchema) > MaxConfigSchemaBytes, "config_schema: at most %d bytes", MaxConfigSchemaBytes)
	refuse(len(m.ConfigSchema) > 0 && !isObject(m.ConfigSchema), "config_schema: not a JSON object")
	return errors.Join(problems...)
}

func isName(s string) bool {
	return s != "" && len(s) <= MaxNameBytes && !strings.ContainsFunc(s, func(r rune) bool {
		letter := 'a' <= r && r <= 'z'
		punctuation := r == '-' || r == '_'
		return !letter && !isDigit(r) && !punctuation
	})
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

func isVersion(s string) bool {
	parts := strings.Split(s, ".")
	return len(s) <= MaxNameBytes && len(parts) == 3 && !slices.ContainsFunc(parts, func(part string) bool {
		hasNonDigit := strings.ContainsFunc(part, func(r rune) bool { return !isDigit(r) })
		leadingZero := len(part) > 1 && part[0] == '0'
		return part == "" || hasNonDigit || leadingZero
	})
}

func major(version string) string {
	first, _, _ := strings.Cut(version, ".")
	return first
}

func isObject(b json.RawMessage) bool {
	var fields map[string]json.RawMessage
	return json.Unmarshal(b, &fields) == nil && fields != nil
}
