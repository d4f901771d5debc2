package cluster

import (
	"fmt"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// maxRemovals bounds the ids of removed nodes that are remembered: of those that did not hear of it.
const maxRemovals = 256

// removals are the nodes that operators have removed and that could not be told. Every node keeps them; a leader tells those that it knows of to
// whom it asks for a report, and hears of others.
type removals struct {
	// dir is empty in memory.
	dir identity.Folder

	mu  sync.Mutex
	ids []string
}

func openRemovals(n *Node) (*removals, error) {
	r := &removals{}
	if n.config.InMemory {
		return r, nil
	}
	r.dir = identity.Folder(n.config.Folder)
	var err error
	r.ids, err = r.dir.Removed()
	return r, err
}

// Removed are all of them.
func (r *removals) Removed() []membership.NodeID {
	var ids []membership.NodeID
	for _, id := range r.list() {
		ids = append(ids, membership.NodeID(id))
	}
	return ids
}

// NoteRemoved remembers one more.
func (r *removals) NoteRemoved(id membership.NodeID) error { return r.add([]string{string(id)}) }

func (r *removals) list() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ids)
}

// mergeRemovals remembers what another node says. What does not work is logged, and heard again with the next report.
func (w *memberRunner) mergeRemovals(ids []string) {
	if err := w.removed.add(ids); err != nil {
		w.node.logger.Warn("removed nodes", "error", err)
	}
}

var errManyRemovals = fmt.Errorf("%d removed nodes are remembered already", maxRemovals)

// add remembers those that are new, as far as there is room.
func (r *removals) add(ids []string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Clone(r.ids)
	var full error
	for _, id := range ids {
		switch {
		case id == "" || slices.Contains(all, id):
		case len(all) < maxRemovals:
			all = append(all, id)
		default:
			full = fmt.Errorf("%s: %w", id, errManyRemovals)
		}
	}
	if len(all) == len(r.ids) {
		return full
	}
	if r.dir != "" {
		if err := r.dir.SetRemoved(all); err != nil {
			return fmt.Errorf("remember who was removed: %w", err)
		}
	}
	r.ids = all
	return full
}
