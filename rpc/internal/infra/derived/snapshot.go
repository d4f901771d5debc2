package derived

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// StoredRows returns a consumer's rows in a snapshot, however far behind they are, or nil if it has none.
func (c Consumer) StoredRows(sn *store.Snapshot, t graph.Tenant) (*Tx, error) {
	batch, err := sn.Derived()
	if err != nil || c.find(batch.Sets) == nil {
		return nil, err
	}
	return newTx(sn, batch, t)
}

// RowsAt returns a consumer's rows for exactly the nodes of a snapshot, without waiting for the indexer: it applies in
// memory the changes that the stored rows lack. It returns nil if there are no rows yet, or if they lack more than a step
// of maxBytes. The result is valid until the snapshot is closed.
func (c Consumer) RowsAt(sn *store.Snapshot, t graph.Tenant, maxBytes int) (*Tx, error) {
	batch, err := sn.Derived()
	if err != nil {
		return nil, err
	}
	set := c.find(batch.Sets)
	if set == nil {
		return nil, nil
	}
	created, upTo, err := sn.Created(set.Cursor, maxBytes)
	if err != nil || uint64(upTo) < sn.System().Position {
		return nil, err
	}
	journal, err := batch.TakeChanges(maxBytes)
	if err != nil {
		return nil, err
	}
	if drained, err := batch.Reflects(sn); err != nil || !drained {
		return nil, err
	}
	known := slices.DeleteFunc(journal, func(c Change) bool { return c.Position > set.Cursor })
	changes := slices.DeleteFunc(append(known, created...), func(c Change) bool { return c.Tenant != t })
	if err := c.applyByTenant(sn, batch, changes); err != nil {
		return nil, err
	}
	return newTx(sn, batch, t)
}
