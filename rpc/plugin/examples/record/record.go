package record

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// The server's limits, in bytes except for maxMapEntries. A change that exceeds one counts as a plugin failure.
const (
	maxText       = 1_000_000
	maxName       = 256
	maxMap        = 16 << 10
	maxMapEntries = 64
)

// Notes returns the path, with a trailing dot, of the map in which plugins can annotate a record type, or "" if the
// type has none.
func Notes(recordType string) string {
	switch recordType {
	case sdk.TypePrompt, sdk.TypeResponse:
		return "metadata.custom."
	case sdk.TypeSession, sdk.TypeToolInvocation, sdk.TypeAgent, sdk.TypeTemplate:
		return "metadata."
	case sdk.TypeEdge:
		return "properties."
	}
	return ""
}

// Fits reports whether the record stays within the server's limits if the named field is set to value.
func Fits(call *sdk.Call, name, value string) bool {
	notes := Notes(call.Type)
	if notes == "" || !strings.HasPrefix(name, notes) {
		switch name {
		case "content", "template_text", "parameters", "result", "error":
			return len(value) <= maxText
		}
		return len(value) <= maxName
	}
	entries := 1
	size := len(name) - len(notes) + len(value)
	for _, f := range call.Fields {
		if f.Name != name && strings.HasPrefix(f.Name, notes) {
			entries++
			size += len(f.Name) - len(notes) + len(f.Value)
		}
	}
	return entries <= maxMapEntries && size <= maxMap
}

// Note sets an entry in the [Notes] map. It skips an entry that does not fit, so an annotation never causes a
// rejection.
func Note(call *sdk.Call, key, value string) {
	notes := Notes(call.Type)
	if name := notes + key; notes != "" && call.Value(name) != value && Fits(call, name, value) {
		call.Set(name, value)
	}
}

// Change applies find's replacements to all text fields of a record and to its map keys, which can also hold personal
// data. If a result does not fit, it uses shorter instead.
func Change(call *sdk.Call, find, shorter Find) {
	for name, value := range call.Texts() {
		rewritten := Rewrite(find, name, value)
		if len(rewritten) > len(value) && !Fits(call, name, rewritten) {
			rewritten = Rewrite(shorter, name, value)
		}
		to := Name(call, find, name)
		if to != name && !Fits(call, to, rewritten) {
			to = Name(call, shorter, name)
		}
		switch {
		case to != name:
			for call.Value(to) != "" {
				to += "'"
			}
			call.Remove(name)
			call.Set(to, rewritten)
		case rewritten != value:
			call.Set(name, rewritten)
		}
	}
}

// Name returns a field's name with find's replacements applied to its map key.
func Name(call *sdk.Call, find Find, name string) string {
	notes := Notes(call.Type)
	if notes == "" || !strings.HasPrefix(name, notes) {
		return name
	}
	return notes + patched(find, "", name[len(notes):])
}

// Settings decodes a plugin's configuration into a struct that holds the defaults. It rejects unknown keys, to catch
// typos.
func Settings(config json.RawMessage, into any) error {
	if len(config) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(config))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("configuration: %w", err)
	}
	return nil
}
