package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// Derived rows are computed from the nodes by each replica for itself, after apply. They are in checkpoints, but not in
// System.Digest and not in Records. A key is spaceDerived, a kind, a tenant and the bytes that its consumer chooses.
const spaceDerived = 0x20

// derivedPrefixBytes is the length of keyspace, kind and tenant.
const derivedPrefixBytes = 6

// Kind 0 is reserved for the store's bookkeeping. Stored: never renumber.
var (
	derivedStateKey = []byte{spaceDerived, 0, 0x01}
	journalHeadKey  = []byte{spaceDerived, 0, 0x02} // the last revision that wrote to the journal
	journalPrefix   = []byte{spaceDerived, 0, 0x03} // tenant, position, kind of the row, revision
)

// DerivedSet is the progress of the rows of one consumer.
type DerivedSet struct {
	FirstKind, LastKind byte
	// Version is that of the consumer. 0 means that the rows are being deleted.
	Version uint64
	// Cursor is the position up to which the rows reflect the nodes.
	Cursor graph.Position
	// cleared is the key up to which the rows of version 0 are deleted.
	cleared []byte
	// digest is the sum of the hashes of the rows, unless they are being deleted.
	digest [4]uint64
}

func (s DerivedSet) has(kind byte) bool { return s.FirstKind <= kind && kind <= s.LastKind }

// derivedState is the row that describes all derived rows. Apply writes the journal only if it exists.
type derivedState struct {
	sets []DerivedSet
	// drained is the revision up to which the journal is consumed. A pass over the journal that takes several batches
	// began at the revision passBegan, and continues at the key resume.
	drained, passBegan graph.Revision
	resume             []byte
}

func (s *derivedState) encode() []byte {
	b := appendBytes(be64(be64([]byte{rowFormat}, uint64(s.drained)), uint64(s.passBegan)), s.resume)
	for _, set := range s.sets {
		b = appendBytes(be64(be64(append(b, set.FirstKind, set.LastKind), set.Version), uint64(set.Cursor)), set.cleared)
		for _, limb := range set.digest {
			b = be64(b, limb)
		}
	}
	return b
}

// readDerivedState returns nil if the store has no derived rows.
func readDerivedState(rows reader) (*derivedState, error) {
	b, ok, err := rows.get(derivedStateKey)
	if err != nil || !ok {
		return nil, withKey(derivedStateKey, err)
	}
	p, s := parser{b: b}, &derivedState{}
	p.format(rowFormat)
	s.drained, s.passBegan, s.resume = graph.Revision(p.be64()), graph.Revision(p.be64()), p.bytes()
	for len(p.b) > 0 {
		if kinds := p.take(2); kinds != nil {
			s.sets = append(s.sets, DerivedSet{
				kinds[0], kinds[1], p.be64(), graph.Position(p.be64()), p.bytes(), [4]uint64{p.be64(), p.be64(), p.be64(), p.be64()},
			})
		}
	}
	return s, withKey(derivedStateKey, p.err)
}

func derivedHash(key, value []byte) (hash [4]uint64) {
	h := sha256.New()
	h.Write(appendBytes(make([]byte, 0, 128), key)) // most keys fit on the stack
	h.Write(value)
	sum := h.Sum(make([]byte, 0, sha256.Size))
	for i := range hash {
		hash[i] = binary.BigEndian.Uint64(sum[8*i:])
	}
	return hash
}

// DerivedKey returns the key of a derived row. kind must not be 0.
func DerivedKey(kind byte, t graph.Tenant, rest []byte) []byte {
	b := append(make([]byte, 0, derivedPrefixBytes+len(rest)), spaceDerived, kind)
	return append(be32(b, uint32(t)), rest...)
}

// DerivedBatch reads the derived rows of a snapshot, and buffers changes to them. It runs beside the Batch of apply, and
// is not safe for concurrent use. Any number may be open, but those that commit must do so one after another, each on
// a snapshot taken after the last commit.
type DerivedBatch struct {
	// Sets is stored by Commit. The caller may modify it.
	Sets []DerivedSet
	// CacheReads makes Get keep the rows that it reads, so that Commit need not read them again. Calls of Get must then
	// not be concurrent.
	CacheReads bool

	sn    *Snapshot
	rows  *overlay
	state *derivedState
	// stored is the row of the state before the batch, or nil.
	stored []byte
	// removed is the size of the journal's copies of removed nodes, and of the rows of sets that are being deleted.
	removed int
}

// LockDerived excludes other writers of derived rows, such as a second server on the store. A writer holds the lock from
// before it takes its snapshot until it has committed.
func (s *Store) LockDerived() (unlock func()) {
	s.derivedMu.Lock()
	return s.derivedMu.Unlock
}

// Derived opens a batch. It is valid until the snapshot is closed.
func (sn *Snapshot) Derived() (*DerivedBatch, error) {
	state, err := readDerivedState(sn.reader())
	if err != nil {
		return nil, err
	}
	d := &DerivedBatch{sn: sn, rows: newOverlay(), state: state}
	d.rows.base = sn.reader()
	if state == nil {
		d.state = &derivedState{}
	} else {
		d.stored, d.Sets = state.encode(), state.sets
	}
	return d, nil
}

// Journaled reports whether apply records changes for derived rows, as it does after the first Commit. Until then no
// row may be derived, because its node could change unnoticed.
func (d *DerivedBatch) Journaled() bool { return d.stored != nil }

// Get returns the value of a row, or nil. The caller may keep it but not change it. Calls of Get alone may be concurrent.
func (d *DerivedBatch) Get(key []byte) ([]byte, error) {
	if w, _ := d.rows.find(key); w != nil && !w.void {
		return w.value, nil
	}
	rows := d.rows.base
	if d.CacheReads {
		rows = d.rows
	}
	v, ok, err := rows.get(key)
	if ok && v == nil {
		v = []byte{}
	}
	return v, withKey(key, err)
}

// Set stores a row.
func (d *DerivedBatch) Set(key, value []byte) {
	d.rows.set(key, value)
	d.rows.mark()
}

// Insert is Set for a row that does not exist, which saves Commit a read. If it does exist, the digest of its set
// becomes wrong, and Check reports that.
func (d *DerivedBatch) Insert(key, value []byte) {
	w := d.rows.write(key)
	if w.void && !w.known {
		w.learn(nil, false)
	}
	d.rows.change(w, d.rows.copy(value), false)
	d.rows.mark()
}

// Delete removes a row, if it exists.
func (d *DerivedBatch) Delete(key []byte) {
	d.rows.remove(key)
	d.rows.mark()
}

// Scan calls fn with the rows that begin with prefix and lie in [from, to), until it returns false or an error. nil is no
// bound. Key and value are valid during the call.
func (d *DerivedBatch) Scan(prefix, from, to []byte, reverse bool, fn func(key, value []byte) (bool, error)) error {
	r := prefixRange(prefix)
	r.lower = later(r.lower, from)
	if to != nil {
		r.upper = earlier(r.upper, to)
	}
	if bytes.Compare(r.lower, r.upper) >= 0 {
		return nil
	}
	c, err := d.rows.open(r, reverse)
	if err != nil {
		return err
	}
	defer c.close()
	for ok := c.first(); ok; ok = c.next() {
		value, err := c.value()
		if err != nil {
			return withKey(c.key(), err)
		}
		if more, err := fn(c.key(), value); err != nil || !more {
			return err
		}
	}
	return c.err()
}

// Clear deletes about maxBytes of the rows of a set, and reports whether none is left.
func (d *DerivedBatch) Clear(set *DerivedSet, maxBytes int) (done bool, err error) {
	r := keyRange{later([]byte{spaceDerived, set.FirstKind}, set.cleared), successor([]byte{spaceDerived, set.LastKind})}
	err = scan(d.rows.base, r, func(key, value []byte) (bool, error) {
		d.Delete(key)
		set.cleared = append(set.cleared[:0:0], key...)
		maxBytes -= rowOverheadBytes + len(value)
		d.removed += len(key) + len(value)
		return maxBytes > 0, nil
	})
	return maxBytes > 0, err
}

// rowOverheadBytes is the fixed cost per row that counts toward a batch's byte limit.
const rowOverheadBytes = 256

// Commit stores the batch. It stores nothing if Install has replaced the state
// since the snapshot. The batch must not be used afterwards.
func (d *DerivedBatch) Commit() error {
	writes, shrunk := d.rows.all(), 0
	for _, w := range writes {
		i := slices.IndexFunc(d.Sets, func(set DerivedSet) bool { return set.has(w.key[1]) })
		if i < 0 && !w.deleted {
			return fmt.Errorf("commit derived rows: no consumer owns %s", Describe(w.key))
		}
		if i < 0 || d.Sets[i].Version == 0 {
			continue
		}
		set := &d.Sets[i]
		if !w.known {
			before, ok, err := d.rows.base.get(w.key)
			if err != nil {
				return withKey(w.key, err)
			}
			w.learn(before, ok)
		}
		if w.before != nil {
			set.digest = subtract(set.digest, derivedHash(w.key, w.before))
		}
		if !w.deleted {
			set.digest = add(set.digest, derivedHash(w.key, w.value))
		}
		shrunk += len(w.before) - len(w.value)
	}
	writes = slices.DeleteFunc(writes, (*write).keepsValue)
	d.state.sets = d.Sets
	state := d.state.encode()
	if len(writes) == 0 && bytes.Equal(state, d.stored) {
		return nil
	}
	s, g := d.sn.state.store, d.sn.state.gen
	defer s.dropReadState()
	s.commitMu.Lock()
	defer s.commitMu.Unlock()
	s.mu.Lock()
	replaced := s.current != g
	s.mu.Unlock()
	if replaced {
		return nil
	}
	last := &write{key: derivedStateKey, value: state}
	// Only removals leave garbage that counts. The search index also shrinks whenever it merges segments; if that
	// counted, a store that only grows would be compacted as a whole again and again.
	if d.removed > 0 {
		last.freed = d.removed + max(shrunk, 0)
	}
	if err := g.engine.apply(slices.Values(append(writes, last))); err != nil {
		return fmt.Errorf("commit derived rows: %w", err)
	}
	g.journaled = true
	return nil
}

// DerivedPurged reports whether no derived row, in the current state or in an open snapshot, can still reflect a node
// that was changed or deleted up to a log index. Purge removes such rows from the files only after that.
func (s *Store) DerivedPurged(index uint64) (bool, error) {
	current := s.Snapshot()
	defer current.Close()
	if current.err != nil {
		return false, current.err
	}
	s.mu.Lock()
	var open []*readState
	for st := range s.states {
		st.users++
		open = append(open, st)
	}
	s.mu.Unlock()
	purged := true
	var errs []error
	for _, st := range open {
		state, err := readDerivedState(st.rows)
		if err == nil && state != nil {
			var head graph.Revision
			head, err = journalHead(st.rows)
			clearing := slices.ContainsFunc(state.sets, func(set DerivedSet) bool { return set.Version == 0 })
			purged = purged && !clearing && state.drained >= min(head, graph.Revision(index+st.system.Base))
		}
		errs = append(errs, err)
		st.release()
	}
	return purged, errors.Join(errs...)
}

// withoutDerivedCommits extends an exclusion of apply's batches to derived batches.
func (s *Store) withoutDerivedCommits(exclusive func(func() error) error) func(func() error) error {
	return func(do func() error) error {
		return exclusive(func() error {
			s.commitMu.Lock()
			defer s.commitMu.Unlock()
			return do()
		})
	}
}

// derivedRow checks a row of the derived keyspace, and adds a consumer's row to the digest of its kind.
func (c *check) derivedRow(key, value []byte) {
	var err error
	switch {
	case len(key) >= derivedPrefixBytes && key[1] != 0:
		c.derived[key[1]] = add(c.derived[key[1]], derivedHash(key, value))
	case bytes.Equal(key, journalHeadKey):
		_, err = decodeNumber(value)
	case bytes.HasPrefix(key, journalPrefix):
		err = new(journalEntry).read(key, value)
	case !bytes.Equal(key, derivedStateKey):
		c.fault(FaultKey, key, "is not a valid key")
	}
	if err != nil {
		c.fault(FaultValue, key, "does not decode: %v", err)
	}
}

// derivedDigest compares the digest of each set with its rows.
func (c *check) derivedDigest() {
	state, err := readDerivedState(c.sn.reader())
	if err != nil {
		c.fault(FaultValue, derivedStateKey, "does not decode: %v", err)
		return
	}
	for _, set := range cmp.Or(state, &derivedState{}).sets {
		var sum [4]uint64
		for kind := int(set.FirstKind); kind <= int(set.LastKind); kind++ {
			sum, c.derived[kind] = add(sum, c.derived[kind]), [4]uint64{}
		}
		if set.Version != 0 && sum != set.digest {
			c.fault(FaultDigest, derivedStateKey, "has the digest %x for the kinds %#02x to %#02x, but their rows give %x",
				set.digest, set.FirstKind, set.LastKind, sum)
		}
	}
	if kind := slices.IndexFunc(c.derived[:], func(sum [4]uint64) bool { return sum != [4]uint64{} }); kind >= 0 {
		c.fault(FaultStray, derivedStateKey, "names no owner for the derived rows of kind %#02x", kind)
	}
}
