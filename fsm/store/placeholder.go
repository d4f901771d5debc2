//go:build !wasip1

package store

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// OpenPlaceholder opens an empty store, at the applied index and configuration of at, in the directory of a corrupt
// one. The corrupt files remain the directory's store until Install replaces them; the placeholder's own rows are lost
// when it closes.
func OpenPlaceholder(dir string, o Options, at System) (*Store, error) {
	h := newPebbleHome(vfs.Default, dir, o)
	s, err := h.open(h.openScratch)
	if err != nil {
		return nil, fmt.Errorf("placeholder store in %s: %w", dir, err)
	}
	batch := s.Begin()
	*batch.System() = System{Applied: at.Applied, Term: at.Term, ConfigIndex: at.ConfigIndex, Config: at.Config}
	if err := errors.Join(batch.Commit(), s.Flush()); err != nil {
		return nil, errors.Join(fmt.Errorf("placeholder store in %s: %w", dir, err), s.Close())
	}
	return s, nil
}

// openScratch creates a database under the name of a checkpoint, which every release removes as a leftover.
func (h *pebbleHome) openScratch() (*generation, error) {
	names, err := h.fs.List(h.dir)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		if n, ok := number(name, generationPrefix); ok {
			h.last = max(h.last, n)
			h.corrupt = append(h.corrupt, name)
		}
		if _, ok := number(name, checkpointPrefix); ok {
			if err := h.discard(name); err != nil {
				return nil, err
			}
		}
	}
	dir := h.scratch()
	e, err := openEngine(h.fs, dir, h.o, true)
	if err != nil {
		return nil, err
	}
	return &generation{engine: e, cache: newWriteCache(), name: h.fs.PathBase(dir), discard: true}, nil
}
