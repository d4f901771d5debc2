package cluster

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/identity"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/raftlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// A Disk replaces the data directory of an in-memory node, so that a simulation can cut its power and restart it
// (docs/internals/decisions.md, D25). It uses neither bbolt nor Pebble. One node uses it at a time.
type Disk interface {
	// Identity returns what SaveIdentity last wrote, or [identity.ErrNone] on a new disk.
	Identity() (identity.Meta, error)
	// SaveIdentity writes the identity durably.
	SaveIdentity(identity.Meta) error
	// Logs and Stable hold the log and the vote. A write that has returned survives any crash.
	Logs() raft.LogStore
	Stable() raft.StableStore
	// Rows opens or creates the store. The node closes it.
	Rows() (*store.Store, error)
}

// openSimulated opens the simulated disk, or initializes it for a new node. As on a real disk, the identity is written
// last.
func (n *Node) openSimulated(d Disk) (storage, error) {
	o := raftlog.Options{File: raftlog.MemoryFile, OnFault: n.fatal}
	f := storage{logs: raftlog.NewLogs(d.Logs(), o), stable: raftlog.NewStable(d.Stable(), o)}
	meta, err := d.Identity()
	fresh := errors.Is(err, identity.ErrNone)
	if err != nil && !fresh {
		return storage{}, err
	}
	if f.store, err = d.Rows(); err != nil {
		return storage{}, err
	}
	if fresh {
		if meta, err = n.firstIdentity(); err == nil {
			err = d.SaveIdentity(meta)
		}
	}
	if err != nil {
		return storage{}, errors.Join(fmt.Errorf("identity: %w", err), f.store.Close())
	}
	n.attachStorage(meta, f)
	return f, nil
}

// saveIdentity persists the identity, if the node has persistent storage.
func (n *Node) saveIdentity(m identity.Meta) error {
	switch {
	case !n.config.InMemory:
		return identity.Save(identity.Folder(n.config.Folder), m)
	case n.config.Disk != nil:
		return n.config.Disk.SaveIdentity(m)
	}
	return nil
}
