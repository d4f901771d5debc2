package derived

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// ErrBehind is wrapped by the error of a Read whose context ended before the rows were current.
var ErrBehind = errors.New("the index is not up to date")

// ErrBuilding is wrapped by the error of a ReadUnlessBuilding that did not wait. That error does not match [ErrBehind], on
// which some readers fall back to a scan: another node answers sooner.
var ErrBuilding = errors.New("try another node")

// state pairs a snapshot of the nodes with one whose derived rows were computed from it. Readers share it.
type state struct {
	nodes, rows *store.Snapshot
	generation  Generation
	users       atomic.Int32
}

func newState(sn *store.Snapshot) *state {
	s := &state{nodes: sn, rows: sn}
	s.users.Store(1)
	return s
}

func (s *state) release() {
	if s.users.Add(-1) == 0 {
		s.nodes.Close()
		s.rows.Close()
	}
}

// waiter is a Read that needs the rows to reflect a state of the store.
type waiter struct {
	consumer Consumer
	tenant   graph.Tenant
	needs    store.System
	ready    chan *state
}

// cursorIfCovers returns the consumer's cursor, and whether the state has all that the waiter needs.
func (w *waiter) cursorIfCovers(s *state) (cursor graph.Position, ok bool, err error) {
	batch, err := s.rows.Derived()
	if err != nil {
		return 0, false, err
	}
	set := w.consumer.find(batch.Sets)
	if set == nil || s.nodes.System().Applied < w.needs.Applied {
		return 0, false, nil
	}
	if ok, err = batch.Reflects(s.nodes); err != nil || !ok || uint64(set.Cursor) >= w.needs.Position {
		return set.Cursor, ok, err
	}
	behind, err := s.nodes.HasNodesAfter(w.tenant, set.Cursor)
	return set.Cursor, !behind, err
}

func (x *Indexer) serveWaiters(s *state) (err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.waiters = slices.DeleteFunc(x.waiters, func(w *waiter) bool {
		_, ok, failed := w.cursorIfCovers(s)
		if err = errors.Join(err, failed); !ok || failed != nil {
			return false
		}
		s.users.Add(1)
		w.ready <- s
		return true
	})
	return err
}

// Reader is one consistent state of a tenant's nodes and of a consumer's rows. Writes to its Tx stay in memory.
type Reader struct {
	*Tx
	// Snapshot is the state of the nodes. While the indexer is behind it may have nodes that were created after Read was
	// called, and that the rows do not reflect yet. The Reader closes it.
	Snapshot *store.Snapshot
	// Close releases the snapshots.
	Close func()
	// Generation is that of the stored rows.
	Generation Generation

	consumer Consumer
	cursor   graph.Position
	// excluded and excludeErr are the outcome of the first ExcludeHidden.
	excluded   bool
	excludeErr error
}

// Read waits until a consumer's rows reflect everything that this replica has applied so far. Run must be running.
func (x *Indexer) Read(ctx context.Context, consumer string, t graph.Tenant) (*Reader, error) {
	return x.read(ctx, consumer, t, func() error { return nil })
}

// ReadUnlessBuilding is Read, but fails with [ErrBuilding] instead of waiting while the indexer is not [Indexer.Ready]. The
// build of any index counts, because all consumers share its long steps.
func (x *Indexer) ReadUnlessBuilding(ctx context.Context, consumer string, t graph.Tenant) (*Reader, error) {
	return x.read(ctx, consumer, t, func() error {
		if behind := x.peekReady(); behind != nil {
			return fmt.Errorf("%s: %w", behind.Error(), ErrBuilding)
		}
		return nil
	})
}

// read calls beforeWait if the rows are not current, and fails with its error.
func (x *Indexer) read(ctx context.Context, consumer string, t graph.Tenant, beforeWait func() error) (*Reader, error) {
	c, err := x.consumer(consumer)
	if err != nil {
		return nil, err
	}
	if c.Optional {
		return nil, fmt.Errorf("index %s is optional, so no read may wait for it: use RowsAt", c.Name)
	}
	generation := x.generation()
	s := newState(x.store.Snapshot())
	s.generation = x.confirm(generation)
	w := &waiter{consumer: c, tenant: t, needs: s.nodes.System(), ready: make(chan *state, 1)}
	cursor, ok, err := w.cursorIfCovers(s)
	if err == nil && !ok {
		s.release()
		if err := beforeWait(); err != nil {
			return nil, err
		}
		s = x.await(ctx, w)
		if s == nil {
			progress, err := x.Progress(consumer)
			return nil, errors.Join(err, fmt.Errorf("%w: %s covers %.0f%% of the data on this node", ErrBehind, consumer, 99*progress))
		}
		cursor, _, err = w.cursorIfCovers(s)
	}
	r := &Reader{Snapshot: s.nodes, Close: sync.OnceFunc(s.release), Generation: s.generation, consumer: c, cursor: cursor}
	var batch *store.DerivedBatch
	if err == nil {
		batch, err = s.rows.Derived()
	}
	if err == nil {
		r.Tx, err = newTx(s.nodes, batch, t)
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	r.RequestRefresh = func() { x.requestRefresh(refreshRequest{consumer, t}) }
	return r, nil
}

// await returns nil if ctx ends first.
func (x *Indexer) await(ctx context.Context, w *waiter) *state {
	x.mu.Lock()
	x.waiters = append(x.waiters, w)
	x.mu.Unlock()
	x.wakeRun()
	select {
	case s := <-w.ready:
		return s
	case <-ctx.Done():
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if i := slices.Index(x.waiters, w); i >= 0 {
		x.waiters = slices.Delete(x.waiters, i, i+1)
		return nil
	}
	return <-w.ready
}

func (x *Indexer) consumer(name string) (Consumer, error) {
	i := slices.IndexFunc(x.consumers, func(c Consumer) bool { return c.Name == name })
	if i < 0 {
		return Consumer{}, fmt.Errorf("no derived data is named %q", name)
	}
	return x.consumers[i], nil
}

// Progress returns the share of all positions that a consumer has passed, from 0 to 1.
func (x *Indexer) Progress(consumer string) (float64, error) {
	c, err := x.consumer(consumer)
	if err != nil {
		return 0, err
	}
	sn := x.store.Snapshot()
	defer sn.Close()
	batch, err := sn.Derived()
	if err != nil {
		return 0, err
	}
	set := c.find(batch.Sets)
	if set == nil {
		return 0, nil
	}
	return float64(set.Cursor+1) / float64(sn.System().Position+1), nil
}

// hiddenBatch is how many removals ExcludeHidden passes to the consumer at once.
const hiddenBatch = 1024

// ExcludeHidden applies, in memory, the removal of every node under a tombstone. The rows then reflect exactly the visible
// nodes. It reads all those nodes, so it is slow while a large deletion is being swept. Further calls do nothing.
func (r *Reader) ExcludeHidden() error {
	if !r.excluded {
		r.excluded = true
		r.excludeErr = r.removeHidden()
	}
	return r.excludeErr
}

func (r *Reader) removeHidden() error {
	hidden := map[graph.Position]bool{}
	for _, d := range r.Tombstones {
		if !d.Archived {
			hidden[d.Position] = true
		}
		if !d.Session {
			continue
		}
		for e, err := range r.View.Walk(graph.Walk{Session: d.Position}) {
			if err != nil {
				return err
			}
			if e.Position != d.Position {
				hidden[e.Position] = true
			}
		}
	}
	for positions := range slices.Chunk(slices.Sorted(maps.Keys(hidden)), hiddenBatch) {
		var changes []Change
		for _, at := range positions {
			old, err := r.Snapshot.NodeVersion(r.Tenant, at)
			if err != nil {
				return err
			}
			if old != nil && at <= r.cursor {
				changes = append(changes, Change{Tenant: r.Tenant, Position: at, Old: old})
			}
		}
		if err := r.consumer.Apply(r.Tx, changes); err != nil {
			return err
		}
	}
	return nil
}
