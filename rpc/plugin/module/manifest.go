package module

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// A Manifest is what plugin.json says: what the plugin is, and what it needs of the machine.
type Manifest struct {
	sdk.Metadata
	// MemoryMiB is the most memory that one instance may have. None takes the node's own limit; more than that is refused.
	MemoryMiB int `json:"memory_mib,omitempty"`
	// Grants are what the plugin asks for. It does not start where the operator does not allow them.
	Grants []Grant `json:"grants,omitempty"`
}

// A Grant is something of the machine that a module sees only when it is allowed to.
type Grant string

// Grants. Without them the clock stands at the first day of 2022 but for a millisecond with each look, and chance is the same each time.
const (
	GrantClock  Grant = "clock"
	GrantRandom Grant = "random"
)

func parseManifest(text []byte) (Manifest, error) {
	var m Manifest
	if len(text) > graph.MaxManifestBytes {
		return m, fmt.Errorf("%w: plugin.json has %d bytes, at most %d", ErrInvalid, len(text), graph.MaxManifestBytes)
	}
	in := json.NewDecoder(bytes.NewReader(text))
	in.DisallowUnknownFields()
	if err := in.Decode(&m); err != nil {
		return m, fmt.Errorf("%w: plugin.json: %w", ErrInvalid, err)
	}
	if _, err := in.Token(); !errors.Is(err, io.EOF) {
		return m, fmt.Errorf("%w: plugin.json: trailing data", ErrInvalid)
	}
	if err := m.check(); err != nil {
		return m, fmt.Errorf("%w: plugin.json: %w", ErrInvalid, err)
	}
	return m, nil
}

func (m Manifest) check() error {
	wrong := []error{m.Metadata.Check()}
	if m.MemoryMiB < 0 || m.MemoryMiB > MaxMemoryMiB {
		wrong = append(wrong, fmt.Errorf("memory_mib %d: 1 to %d", m.MemoryMiB, MaxMemoryMiB))
	}
	for i, g := range m.Grants {
		if g != GrantClock && g != GrantRandom || slices.Contains(m.Grants[:i], g) {
			wrong = append(wrong, fmt.Errorf("grant %.80q: %s or %s, once", g, GrantClock, GrantRandom))
		}
	}
	return errors.Join(wrong...)
}
