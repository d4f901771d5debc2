// Package ledger compares two multisets of keys of any size in bounded memory.
//
// The caller adds stored and expected keys with their counts, in any order. The first pass keeps one sum per group of
// keys, under a randomly seeded hash. A group whose sides differ has a nonzero sum, except with a probability of about
// 2^-64. Later passes over the same entries retain the keys of such groups, some groups at a time, to identify the keys
// that differ. Equal multisets therefore cost one pass and 512 KiB, and a few differences cost a second pass.
//
// There are no false positives. Keys are opaque to the package.
package ledger

import (
	"hash/maphash"
	"maps"
	"slices"
)

const (
	groupBits = 16
	groups    = 1 << groupBits

	// DefaultRoom is the approximate maximum number of keys that one pass retains, at a few hundred bytes each.
	DefaultRoom = 1 << 20
)

// Ledger holds the state of a comparison. It is not safe for concurrent use.
type Ledger struct {
	seed    maphash.Seed
	room    uint64
	entries uint64
	sums    []uint64
	// open lists the mismatched groups that have not been examined yet. It is nil during the first pass.
	open   []uint32
	passes int
	// kept are the keys of the groups chosen for this pass.
	chosen map[uint32]bool
	kept   map[string]Entry
}

// Entry holds the stored and the expected count of one key.
type Entry struct{ Stored, Due int64 }

// New returns an empty ledger. room is the approximate number of keys that each later pass retains.
func New(room int) *Ledger {
	return &Ledger{seed: maphash.MakeSeed(), room: uint64(room), sums: make([]uint64, groups)}
}

// Stored adds amount to the stored count of a key.
func (l *Ledger) Stored(key []byte, amount int64) { l.enter(key, Entry{Stored: amount}) }

// Due adds amount to the expected count of a key.
func (l *Ledger) Due(key []byte, amount int64) { l.enter(key, Entry{Due: amount}) }

func (l *Ledger) enter(key []byte, e Entry) {
	h := maphash.Bytes(l.seed, key)
	group := uint32(h >> (64 - groupBits))
	if l.passes == 0 {
		l.entries++
		l.sums[group] += h * uint64(e.Stored-e.Due)
		return
	}
	if l.chosen[group] {
		was := l.kept[string(key)]
		l.kept[string(key)] = Entry{was.Stored + e.Stored, was.Due + e.Due}
	}
}

// Next ends a pass and selects the groups to examine next. It reports whether another pass over the same entries is
// needed.
func (l *Ledger) Next() bool {
	if l.passes == 0 {
		for g, sum := range l.sums {
			if sum != 0 {
				l.open = append(l.open, uint32(g))
			}
		}
	}
	l.passes++
	each := l.entries/groups + 1
	n := min(max(1, int(l.room/each)), len(l.open))
	l.chosen, l.kept = make(map[uint32]bool, n), map[string]Entry{}
	for _, g := range l.open[:n] {
		l.chosen[g] = true
	}
	l.open = l.open[n:]
	return n > 0
}

// Differences calls fn, in key order, for each key retained in this pass whose counts differ.
func (l *Ledger) Differences(fn func(key []byte, e Entry)) {
	for _, key := range slices.Sorted(maps.Keys(l.kept)) {
		if e := l.kept[key]; e.Stored != e.Due {
			fn([]byte(key), e)
		}
	}
}

// Unseen returns the number of mismatched groups that have not been selected for a pass.
func (l *Ledger) Unseen() int { return len(l.open) }
