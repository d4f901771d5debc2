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

// A Manifest is the content of plugin.json: the plugin's metadata and the resources that it needs.
type Manifest struct {
	sdk.Metadata
	// MemoryMiB limits each instance's memory. It defaults to the node's limit, and may not exceed it.
	MemoryMiB int `json:"memory_mib,omitempty"`
	// Grants are the permissions that the plugin requests. It starts only if the operator allows them.
	Grants []Grant `json:"grants,omitempty"`
}

// A Grant is a host resource that a module can use only with permission.
type Grant string

// Values of Grant. Without them, the clock starts at 2022-01-01 and advances 1 ms per read, and random numbers are
// deterministic.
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
