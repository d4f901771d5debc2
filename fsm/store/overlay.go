package store

import (
	"bytes"
	"hash/maphash"
	"slices"

	"github.com/tidwall/btree"
)

// overlay buffers the writes of a batch on top of a base state. Reads see both, and all writes since the last savepoint
// can be rolled back. It copies the keys and values passed to it.
//
// Writes are indexed by hash, because most rows of a batch are written once and never scanned. A write enters the
// sorted index of its key class only when a cursor needs that index.
type overlay struct {
	base  reader
	seed  maphash.Seed
	slots []uint32 // hash table of 1-based indexes into writes (0 is free); power-of-two size, at most half full
	// writes are in order of first access. Some only cache a read of the base state.
	writes []*write
	order  [classes]*btree.BTreeG[*write] // nil until a cursor is opened on that class
	// unsorted holds the writes that are not in order yet.
	unsorted [classes][]*write
	// undo is the undo log since the last savepoint.
	undo []undone
	// changes counts modifications, so that an open cursor can detect them.
	changes uint64
	probe   write

	// free holds the writes of earlier batches, and sorted the result of all. Both are kept for reuse.
	free, sorted []*write
	slab         []write
	chunk        []byte
	// remembered counts the cached reads of the base state.
	remembered int
}

// undone is an undo log entry: the state of a write before a change.
type undone struct {
	w             *write
	value         []byte
	deleted, void bool
}

const (
	firstSlots = 1 << 7
	slabWrites = 1 << 6
	chunkBytes = 16 << 10

	// maxRemembered limits the number of cached reads, and maxRememberedBytes the size of each.
	maxRemembered      = 1 << 14
	maxRememberedBytes = 4 << 10

	// maxFree, maxSlots and maxUndo limit the writes, slots and undo entries that are kept for reuse.
	maxFree  = 1 << 14
	maxSlots = 1 << 15
	maxUndo  = 1 << 14
)

func newOverlay() *overlay {
	return &overlay{seed: maphash.MakeSeed(), slots: make([]uint32, firstSlots)}
}

// reset empties the overlay and keeps its buffers for reuse. Copied keys and values stay valid.
func (o *overlay) reset() {
	o.base = nil
	o.order = [classes]*btree.BTreeG[*write]{}
	o.remembered = 0
	for c := range o.unsorted {
		o.unsorted[c] = o.unsorted[c][:0]
	}
	for _, w := range o.writes {
		*w = write{}
	}
	if used := len(o.writes); len(o.slots) > maxSlots || len(o.slots) > max(16*used, firstSlots) {
		o.slots = make([]uint32, min(len(o.slots)/2, maxSlots))
	} else {
		clear(o.slots)
	}
	o.free = append(o.free, o.writes...)
	if len(o.free) > maxFree {
		o.free = nil
		o.writes = nil
		o.undo = nil
		o.sorted = nil
		clear(o.unsorted[:])
	}
	if cap(o.undo) > maxUndo {
		o.undo = nil
	}
	o.mark()
	clear(o.sorted)
	o.writes, o.sorted = o.writes[:0], o.sorted[:0]
}

// find returns the write for a key, or nil, and the key's hash.
func (o *overlay) find(key []byte) (w *write, hash uint64) {
	hash = maphash.Bytes(o.seed, key)
	mask := uint64(len(o.slots) - 1)
	for at := hash & mask; o.slots[at] != 0; at = (at + 1) & mask {
		if w := o.writes[o.slots[at]-1]; w.hash == hash && bytes.Equal(w.key, key) {
			return w, hash
		}
	}
	return nil, hash
}

// insert adds a write that find did not find. It is void: it changes nothing yet.
func (o *overlay) insert(key []byte, hash uint64) *write {
	w := o.blank()
	w.key = o.copy(key)
	w.hash = hash
	w.void = true
	o.writes = append(o.writes, w)
	if 2*len(o.writes) <= len(o.slots) {
		o.place(len(o.writes))
		return w
	}
	o.slots = make([]uint32, 2*len(o.slots))
	for n := range o.writes {
		o.place(n + 1)
	}
	return w
}

// blank returns a zeroed write from the free list or the slab.
func (o *overlay) blank() (w *write) {
	if last := len(o.free) - 1; last >= 0 {
		w, o.free = o.free[last], o.free[:last]
		return w
	}
	if len(o.slab) == 0 {
		o.slab = make([]write, slabWrites)
	}
	w, o.slab = &o.slab[0], o.slab[1:]
	return w
}

func (o *overlay) place(n int) {
	mask := uint64(len(o.slots) - 1)
	at := o.writes[n-1].hash & mask
	for o.slots[at] != 0 {
		at = (at + 1) & mask
	}
	o.slots[at] = uint32(n)
}

// copy returns a copy of b that is never overwritten. The copy of an empty slice is not nil.
func (o *overlay) copy(b []byte) []byte {
	if len(b) > chunkBytes/4 {
		return append(make([]byte, 0, len(b)), b...)
	}
	if len(o.chunk)+len(b) > cap(o.chunk) {
		o.chunk = make([]byte, 0, chunkBytes)
	}
	start := len(o.chunk)
	o.chunk = append(o.chunk, b...)
	return o.chunk[start:len(o.chunk):len(o.chunk)]
}

func (o *overlay) get(key []byte) ([]byte, bool, error) {
	w, hash := o.find(key)
	if w != nil && !w.void {
		return w.value, !w.deleted, nil
	}
	if w != nil && w.known {
		return w.before, w.before != nil, nil
	}
	v, ok, err := o.base.get(key)
	if err == nil && o.remembered < maxRemembered && len(v) <= maxRememberedBytes {
		if w == nil {
			w = o.insert(key, hash)
		}
		w.learn(v, ok)
		o.remembered++
	}
	return v, ok, err
}

// learn records the key's value in the base state.
func (w *write) learn(value []byte, ok bool) {
	w.known, w.before = true, nil
	if ok {
		w.before = value
		if value == nil {
			w.before = []byte{}
		}
	}
}

// before returns the current value of a key and the write through which to change it. It caches the base value in the
// write.
func (o *overlay) before(key []byte) (value []byte, w *write, err error) {
	w, hash := o.find(key)
	if w == nil {
		w = o.insert(key, hash)
	}
	if !w.void {
		return w.value, w, nil
	}
	if !w.known {
		v, ok, err := o.base.get(key)
		if err != nil {
			return nil, w, err
		}
		w.learn(v, ok)
	}
	return w.before, w, nil
}

// change updates a write and records its previous state in the undo log.
func (o *overlay) change(w *write, value []byte, deleted bool) {
	o.undo = append(o.undo, undone{w, w.value, w.deleted, w.void})
	if w.void {
		c := class(w.key)
		o.unsorted[c] = append(o.unsorted[c], w)
	}
	w.value = value
	w.deleted = deleted
	w.void = false
	o.changes++
}

func (o *overlay) write(key []byte) *write {
	w, hash := o.find(key)
	if w == nil {
		w = o.insert(key, hash)
	}
	return w
}

func (o *overlay) set(key, value []byte) { o.change(o.write(key), o.copy(value), false) }
func (o *overlay) remove(key []byte)     { o.change(o.write(key), nil, true) }

func (o *overlay) mark() {
	clear(o.undo)
	o.undo = o.undo[:0]
}

func (o *overlay) revert() {
	for _, u := range slices.Backward(o.undo) {
		u.w.value = u.value
		u.w.deleted = u.deleted
		u.w.void = u.void
	}
	o.mark()
	o.changes++
}

// classes is how many classes of keys there are: the keyspaces, the kinds of rows of tenants, and those of derived rows.
const classes = spaceTenant + tenantKinds + derivedClasses

// derivedClasses is how many classes the kinds of derived rows share, so that a scan of one kind sorts few others.
const derivedClasses = 0x20

// tenantKinds exceeds every kind of row of a tenant. Two kinds must not share a class.
const tenantKinds = 0x60

// class returns the class of a key: its keyspace or, for a tenant's row or a derived one, its kind.
func class(key []byte) int {
	if key[0] == spaceTenant {
		return spaceTenant + int(key[tenantPrefixBytes-1])%tenantKinds
	}
	if key[0] == spaceDerived && len(key) > 1 {
		return spaceTenant + tenantKinds + int(key[1])%derivedClasses
	}
	return int(key[0]) % spaceTenant
}

// all returns the effective writes, grouped by class and sorted by key within each. The result is valid until reset.
// Most classes are written in key order, so sorting them takes linear time.
func (o *overlay) all() []*write {
	var ends [classes + 1]int
	for _, w := range o.writes {
		if !w.isNoop() {
			ends[class(w.key)+1]++
		}
	}
	for i := range classes {
		ends[i+1] += ends[i]
	}
	starts := ends
	out := slices.Grow(o.sorted, ends[classes])[:ends[classes]]
	o.sorted = out
	for _, w := range o.writes {
		if !w.isNoop() {
			c := class(w.key)
			out[ends[c]] = w
			ends[c]++
		}
	}
	for c := range classes {
		slices.SortFunc(out[starts[c]:starts[c+1]], func(a, b *write) int { return bytes.Compare(a.key, b.key) })
	}
	return out
}

// ordered brings the sorted index of a class's writes up to date, and returns it.
func (o *overlay) ordered(c int) *btree.BTreeG[*write] {
	if o.order[c] == nil {
		less := func(a, b *write) bool { return bytes.Compare(a.key, b.key) < 0 }
		o.order[c] = btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
	}
	for _, w := range o.unsorted[c] {
		o.order[c].Set(w)
	}
	o.unsorted[c] = o.unsorted[c][:0]
	return o.order[c]
}

// pivot is a write to search with, valid until the next search.
func (o *overlay) pivot(key []byte) *write {
	o.probe.key = key
	return &o.probe
}

func (o *overlay) lacks(prefix []byte) bool {
	lacks := o.base.lacks(prefix)
	if lacks {
		o.ordered(class(prefix)).Ascend(o.pivot(prefix), func(next *write) bool {
			lacks = !bytes.HasPrefix(next.key, prefix)
			return false
		})
	}
	return lacks
}

// open starts a cursor over a range, which must lie in one class.
func (o *overlay) open(r keyRange, reverse bool) (cursor, error) {
	base, err := o.base.open(r, reverse)
	if err != nil {
		return nil, err
	}
	return &mergedCursor{o: o, r: r, reverse: reverse, base: base}, nil
}
