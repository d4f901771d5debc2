package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Batch buffers the writes of one or more log entries. Until Commit, only its own reads see them. Only one batch is
// open at a time, and it is not safe for concurrent use. A write panics if it cannot read the row that it replaces,
// because a replica that skips a write diverges.
type Batch struct {
	store       *Store
	gen         *generation
	stored      reader // the engine rows under live
	live        snapshot
	memo        memo // reads live
	system      System
	expiry      []byte // Store.expiry as of this batch
	savedSystem System
	savedExpiry []byte // expiry at the savepoint
	highest     uint64 // highest position allocated before this batch
	deleted     map[graph.Tenant]*tombstones
	events      []mark // events of this batch
	savedEvents int    // len(events) at the savepoint
	txs         map[graph.Tenant]*Tx
	committed   bool
	recordBytes int64 // see RecordBytes
	*batchBuffers
}

// batchBuffers is the memory that successive batches reuse.
type batchBuffers struct {
	rows    *overlay
	pending pendingEvents
	buf     scratch
	packer  packer
}

// Begin opens a batch. It panics when one is open already or the store is closed.
func (s *Store) Begin() *Batch {
	g, err := s.acquire()
	if err != nil {
		panic(fmt.Sprintf("store: batch: %v", err))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writing {
		panic("store: a batch is open")
	}
	s.writing = true
	d := s.buffers
	s.buffers = nil
	if d == nil {
		d = &batchBuffers{rows: newOverlay()}
	}
	stored := g.engine.live()
	live := cachedReader{unpacked{stored}, g.cache}
	b := &Batch{
		store: s, gen: g, stored: stored, live: live, batchBuffers: d, system: s.system, savedSystem: s.system,
		expiry: s.expiry, savedExpiry: s.expiry, highest: s.system.Position, deleted: g.cache.tombstones(), txs: map[graph.Tenant]*Tx{},
	}
	b.memo.reader = live
	d.rows.base = &b.memo
	return b
}

// System returns the batch's copy of the system row. The caller may modify it, and Commit stores it.
func (b *Batch) System() *System { return &b.system }

// Savepoint sets the state that Revert rolls back to. The start of the batch is the initial savepoint.
func (b *Batch) Savepoint() {
	b.flushEvents()
	b.rows.mark()
	b.savedSystem = b.system
	b.savedExpiry = b.expiry
	b.savedEvents = len(b.events)
}

// Revert rolls back the rows and the System to the last savepoint.
func (b *Batch) Revert() {
	b.rows.revert()
	b.system = b.savedSystem
	b.expiry = b.savedExpiry
	b.events = b.events[:b.savedEvents]
	b.pending.events = 0
	clear(b.deleted)
}

// Commit updates the state digest and stores the batch and its System atomically. It does not sync; Flush does. The
// batch must not be used afterwards.
func (b *Batch) Commit() error {
	defer b.Discard()
	if b.gen == nil {
		return errors.New("commit: the batch is closed")
	}
	b.flushEvents()
	digest := b.system.Digest
	writes := b.rows.all()
	var plugins, erasures, tenants, apiKeys bool // whether the batch changes rows of that kind
	earlierEvents := false
	for _, w := range writes {
		earlierEvents = earlierEvents || b.changesEarlierEvents(w)
		if !covered(w.key) {
			continue
		}
		apiKeys = apiKeys || bytes.HasPrefix(w.key, apiKeyPrefix)
		plugins = plugins || bytes.HasPrefix(w.key, pluginPrefix)
		erasures = erasures || bytes.HasPrefix(w.key, erasurePrefix)
		tenants = tenants || bytes.HasPrefix(w.key, tenantRowPrefix) || bytes.Equal(w.key, auditedTenantsKey)
		err := b.loadPrevious(w)
		if err == nil {
			digest, err = digestChange(digest, w)
		}
		if err != nil {
			return fmt.Errorf("commit: %w", err)
		}
	}
	b.system.Digest = digest
	writes = append(writes, &write{key: systemKey, value: b.system.encode()})
	if err := b.applyWithJournal(writes); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	for _, w := range writes {
		b.gen.cache.onCommit(w)
	}
	b.committed = true
	b.store.mu.Lock()
	b.store.system, b.store.expiry = b.system, b.expiry
	if erasures {
		b.store.erasures++
	}
	if tenants {
		b.store.notifyTenantsLocked()
	}
	if plugins {
		b.store.plugins++
	}
	stale := b.store.invalidateReadStateLocked()
	if apiKeys {
		b.store.apiKeys.Add(1)
	}
	b.store.mu.Unlock()
	b.store.recent.add(b.events, b.system.revision(), earlierEvents)
	stale.release()
	return nil
}

func (b *Batch) applyWithJournal(writes []*write) error {
	b.store.commitMu.Lock()
	defer b.store.commitMu.Unlock()
	journal, err := b.journal(writes)
	if err != nil {
		return err
	}
	if b.system.FeatureLevel >= packLevel {
		if writes, err = b.packer.pack(b.stored, b.gen.cache.segments, writes); err != nil {
			return err
		}
	}
	b.store.rowsWritten.Add(uint64(len(writes) + len(journal)))
	return b.gen.engine.apply(slices.Values(append(writes, journal...)))
}

// RowsWritten returns how many engine rows the batches have written or deleted since the store was opened. A pack is one.
func (s *Store) RowsWritten() uint64 { return s.rowsWritten.Load() }

// loadPrevious reads the value that a write replaces, which the digest update needs. It skips the read for a node or
// edge whose position was allocated in this batch.
func (b *Batch) loadPrevious(w *write) error {
	if w.known {
		return nil
	}
	w.known = true
	if c := class(w.key); c == spaceTenant+kindNode || c == spaceTenant+kindEdge {
		p := parser{b: w.key[tenantPrefixBytes:]}
		if p.be64() > b.highest {
			return nil
		}
	}
	v, _, err := b.memo.get(w.key)
	w.before = v
	return withKey(w.key, err)
}

// Discard abandons the batch. It does nothing after Commit.
func (b *Batch) Discard() {
	if b.gen == nil {
		return
	}
	if err := b.live.close(); err != nil {
		b.store.o.report(fmt.Errorf("close batch: %w", err))
	}
	if !b.committed {
		clear(b.deleted)
	}
	b.pending.events = 0
	b.rows.reset()
	b.packer.reset()
	g := b.gen
	b.gen = nil
	b.store.mu.Lock()
	b.store.writing, b.store.buffers = false, b.batchBuffers
	b.store.mu.Unlock()
	b.store.release(g)
}

// Tx returns the transaction for a tenant's graph.
func (b *Batch) Tx(t graph.Tenant) *Tx {
	x := b.txs[t]
	if x == nil {
		hide := func() (*tombstones, error) { return b.tombstones(t) }
		x = &Tx{View: View{rows: b.rows, tenant: t, tombstones: hide}, batch: b}
		b.txs[t] = x
	}
	return x
}

func (b *Batch) tombstones(t graph.Tenant) (*tombstones, error) {
	if h := b.deleted[t]; h != nil {
		return h, nil
	}
	h, err := loadTombstones(b.rows, t)
	if err == nil {
		b.deleted[t] = h
	}
	return h, err
}

// replace writes a row and returns its previous value, or nil if there was none.
func (b *Batch) replace(key, value []byte) (before []byte) {
	before, w := b.before(key)
	b.rows.change(w, b.rows.copy(value), false)
	return before
}

// take removes a row and returns its previous value, or nil if there was none.
func (b *Batch) take(key []byte) (before []byte) {
	before, w := b.before(key)
	b.rows.change(w, nil, true)
	return before
}

func (b *Batch) before(key []byte) ([]byte, *write) {
	before, w, err := b.rows.before(key)
	if err != nil {
		panic(fmt.Sprintf("store: write of %s: %v", Describe(key), err))
	}
	return before, w
}

// addCounter adds to a counter, and removes its row when it reaches 0.
func (b *Batch) addCounter(key []byte, by int64) {
	before, w := b.before(key)
	var n uint64
	var err error
	if before != nil {
		n, err = decodeNumber(before)
	}
	if err == nil && int64(n)+by < 0 {
		err = ErrDamaged
	}
	if err != nil {
		panic(fmt.Sprintf("store: change of %s by %d: %v", Describe(key), by, err))
	}
	n = uint64(int64(n) + by)
	if n == 0 {
		b.rows.change(w, nil, true)
	} else {
		b.rows.change(w, b.rows.copy(appendNumber(b.buf.value, n)), false)
	}
}

// Outcome returns the body of an idempotency record, even if it has expired.
func (b *Batch) Outcome(t graph.Tenant, id [16]byte) (body []byte, ok bool, err error) {
	return readOutcome(b.rows, t, id)
}

func readOutcome(rows reader, t graph.Tenant, id [16]byte) (body []byte, ok bool, err error) {
	key := outcomeKey(t, id)
	v, ok, err := rows.get(key)
	if err != nil || !ok {
		return nil, false, withKey(key, err)
	}
	_, body, err = decodeOutcome(v)
	return body, err == nil, withKey(key, err)
}

// PutOutcome stores an idempotency record, replacing any with the same id. expires is in Unix nanoseconds.
func (b *Batch) PutOutcome(t graph.Tenant, id [16]byte, expires int64, body []byte) {
	key := b.buf.outcome(t, id)
	before := b.replace(key, b.buf.reuse(appendOutcome(b.buf.value, expires, body)))
	if before == nil {
		b.addCounter(counterKey(t, countOutcomes, 0), 1)
	} else {
		old, _, err := decodeOutcome(before)
		if err != nil {
			panic(fmt.Sprintf("store: write of %v", withKey(key, err)))
		}
		b.rows.remove(expiryKey(old, t, id))
	}
	row := b.buf.expiry(expires, t, id)
	b.rows.set(row, nil)
	if string(row) < string(b.expiry) {
		b.expiry = append([]byte(nil), row...)
	}
}

// ExpireOutcomes removes up to limit idempotency records, of any tenant, that expired at or before now, oldest first.
func (b *Batch) ExpireOutcomes(now int64, limit int) (removed int, err error) {
	all := keyRange{lower: later([]byte{spaceExpiry}, b.expiry), upper: []byte{spaceExpiry + 1}}
	live := all.upper
	if now < 1<<63-1 {
		live = expiryKey(now+1, 0, [16]byte{})
	}
	if limit <= 0 || string(all.lower) >= string(live) {
		return 0, nil
	}
	c, err := b.rows.open(all, false)
	if err != nil {
		return 0, fmt.Errorf("expire idempotency records: %w", err)
	}
	defer c.close()
	due := make([][]byte, 0, limit+1)
	for ok := c.first(); ok && len(due) <= limit; ok = c.next() {
		due = append(due, append([]byte(nil), c.key()...))
		if string(c.key()) >= string(live) {
			break
		}
	}
	if err := c.err(); err != nil {
		return 0, fmt.Errorf("expire idempotency records: %w", err)
	}
	for _, key := range due {
		b.expiry = key
		if removed == limit || string(key) >= string(live) {
			return removed, nil
		}
		p := parser{b: key[9:]}
		t, id := graph.Tenant(p.be32()), [16]byte(p.rest())
		b.rows.remove(key)
		b.take(outcomeKey(t, id))
		b.addCounter(counterKey(t, countOutcomes, 0), -1)
		removed++
	}
	b.expiry = all.upper
	return removed, nil
}

// CountOutcomes returns the number of idempotency records of a tenant, including expired ones not yet removed.
func (b *Batch) CountOutcomes(t graph.Tenant) (int64, error) {
	return b.Tx(t).counter(counterKey(t, countOutcomes, 0))
}
