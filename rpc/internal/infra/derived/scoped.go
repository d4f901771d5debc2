package derived

// Under load the rows are always a step behind, mostly by nodes that a given reader cannot see: a recall for Ada would
// wait while the calls of a hundred other users are indexed. This file lets it index her few nodes in memory instead.

import (
	"errors"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// ErrMustWait says that [Indexer.ReadScoped] cannot serve a reader, which then calls [Indexer.Read].
var ErrMustWait = errors.New("the reader must wait for the index")

// A Scope returns the test by which a reader selects among the changes that the stored rows lack.
type Scope func(rows *Tx) (ChangeTest, error)

// A ChangeTest reports whether a reader needs a change, which is valid only during the call. It bounds the work of the
// reader by returning [ErrMustWait].
type ChangeTest func(Change) (bool, error)

// ReadScoped is Read without the wait. Its Reader has the newest nodes. The rows of the consumers with ApplyInReader
// reflect the nodes that the scope needs, and may lack up to a step of other changes.
// The caller must not call ExcludeHidden.
func (x *Indexer) ReadScoped(t graph.Tenant, scope Scope) (*Reader, error) {
	generation := x.generation()
	sn := x.store.Snapshot()
	r := &Reader{Snapshot: sn, Close: sync.OnceFunc(sn.Close), Generation: x.confirm(generation)}
	defer func() {
		if r.Tx == nil { // also after a panic
			r.Close()
		}
	}()
	rows, err := x.scopedRows(sn, t, scope)
	if err != nil {
		return nil, err
	}
	r.Tx = rows
	return r, nil
}

func (x *Indexer) scopedRows(sn *store.Snapshot, t graph.Tenant, scope Scope) (*Tx, error) {
	batch, err := sn.Derived()
	if err != nil {
		return nil, err
	}
	consumers := slices.DeleteFunc(slices.Clone(x.consumers), func(c Consumer) bool { return c.ApplyInReader == nil })
	cursor, ok := commonCursor(consumers, batch.Sets)
	if !ok {
		return nil, ErrMustWait
	}
	rows, err := newTx(sn, batch, t)
	if err != nil {
		return nil, err
	}
	needs, err := scope(rows)
	if err != nil {
		return nil, err
	}
	updated, err := x.neededUpdates(rows, cursor, needs)
	if err != nil {
		return nil, err
	}
	created, err := x.neededCreations(rows, cursor, needs)
	if err != nil {
		return nil, err
	}
	for _, c := range consumers {
		c.Apply = c.ApplyInReader
		if err := c.applyByTenant(sn, batch, slices.Concat(updated, created)); err != nil {
			return nil, ErrMustWait // the indexer meets the same failure, reports it and rebuilds the rows
		}
	}
	return rows, nil
}

// commonCursor returns the cursor of the consumers. ok is false unless all have rows and the same cursor.
func commonCursor(consumers []Consumer, sets []store.DerivedSet) (cursor graph.Position, ok bool) {
	for i, c := range consumers {
		set := c.find(sets)
		if set == nil || i > 0 && set.Cursor != cursor {
			return 0, false
		}
		cursor = set.Cursor
	}
	return cursor, len(consumers) > 0
}

// neededUpdates returns the changes in the journal that a reader needs, up to a cursor.
func (x *Indexer) neededUpdates(rows *Tx, cursor graph.Position, needs ChangeTest) (changes []Change, _ error) {
	journal, err := rows.batch.TakeChanges(x.StepBytes)
	if err != nil {
		return nil, err
	}
	drained, err := rows.batch.Reflects(rows.nodes)
	if err != nil {
		return nil, err
	}
	if !drained {
		return nil, ErrMustWait
	}
	for _, c := range journal {
		if c.Tenant != rows.Tenant || c.Position > cursor {
			continue
		}
		isNeeded, err := needs(c)
		if err != nil {
			return nil, err
		}
		if isNeeded {
			changes = append(changes, c)
		}
	}
	return changes, nil
}

// neededCreations returns the nodes after a cursor that a reader needs. It copies no other node.
func (x *Indexer) neededCreations(rows *Tx, cursor graph.Position, needs ChangeTest) (changes []Change, _ error) {
	isComplete, err := rows.nodes.EachNodeAfter(rows.Tenant, cursor, x.StepBytes, func(borrowed *store.NodeVersion) error {
		c := Change{Tenant: rows.Tenant, Position: borrowed.Position, New: borrowed}
		isNeeded, err := needs(c)
		if err != nil || !isNeeded {
			return err
		}
		c.New, err = rows.nodes.NodeVersion(c.Tenant, c.Position)
		changes = append(changes, c)
		return err
	})
	if err == nil && !isComplete {
		return nil, ErrMustWait
	}
	return changes, err
}
