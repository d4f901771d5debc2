package cluster

import (
	"fmt"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/membership"
)

// maxRemovals bounds the list of removed nodes.
const maxRemovals = 256

// removals lists the nodes that an operator removed while they were unreachable. Every node persists the list, and the
// leader exchanges it with each node whose status it requests.
type removals struct {
	// dir is empty for an in-memory node.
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

// Removed returns the removed nodes.
func (r *removals) Removed() []membership.NodeID {
	var ids []membership.NodeID
	for _, id := range r.list() {
		ids = append(ids, membership.NodeID(id))
	}
	return ids
}

// NoteRemoved adds a node to the list.
func (r *removals) NoteRemoved(id membership.NodeID) error { return r.add([]string{string(id)}) }

func (r *removals) list() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ids)
}

// mergeRemovals adds another node's list. A failure is only logged, because the next status exchange repeats it.
func (w *memberRunner) mergeRemovals(ids []string) {
	if err := w.removed.add(ids); err != nil {
		w.node.logger.Warn("recording removed nodes failed", "error", err)
	}
}

var errManyRemovals = fmt.Errorf("the list of removed nodes is full (%d)", maxRemovals)

// add adds the new ids, up to maxRemovals, and persists the list.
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
			return fmt.Errorf("save the list of removed nodes: %w", err)
		}
	}
	r.ids = all
	return full
}
