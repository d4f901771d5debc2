package store

import (
	"bytes"
	"slices"
)

// A memo remembers the reads of a state that does not change. It loads a group, such as the index entries of one node or
// session, with one seek, whichever type is asked for. It is not safe for concurrent use.
type memo struct {
	reader
	// loadsGroups and keepsRows select what is remembered. With neither, every read is passed on.
	loadsGroups, keepsRows bool
	// rows has nil for an absent row.
	rows   map[string][]byte
	groups map[string]memoGroup
	bytes  int
}

type memoRow struct{ key, value []byte }

// A memoGroup has all rows under a prefix, or none if there are too many.
type memoGroup struct {
	rows     []memoRow
	complete bool
}

const (
	maxGroupRows = 96
	// maxMemoBytes is the size at which a memo forgets everything.
	maxMemoBytes = 4 << 20
	// memoRowBytes is about the overhead of a row, and the whole size of a row in a group.
	memoRowBytes = 96
)

// Memoized returns a view of the same snapshot that remembers its reads, up to 4 MiB. The view is not safe for concurrent
// use. That of a [Tx] must not be memoized, because it changes.
func (v *View) Memoized() *View {
	other := *v
	other.rows = &memo{reader: v.rows, loadsGroups: true, keepsRows: true}
	return &other
}

// groupOf returns the prefix of a key's group, or nil.
func groupOf(key []byte) []byte {
	const length = tenantPrefixBytes + 8
	if len(key) < length || key[0] != spaceTenant {
		return nil
	}
	switch kind := key[tenantPrefixBytes-1]; {
	case kind == kindOut, kind == kindIn, kind == kindSession:
		return key[:length]
	case kind == kindCounter && key[tenantPrefixBytes] == countMembers && len(key) > length:
		return key[:length+1]
	}
	return nil
}

func (m *memo) reserve(size int) {
	if m.rows == nil || m.bytes+size > maxMemoBytes {
		m.rows = map[string][]byte{}
		m.groups = map[string]memoGroup{}
		m.bytes = 0
	}
	m.bytes += size
}

func (m *memo) get(key []byte) ([]byte, bool, error) {
	if m.rows == nil && !m.keepsRows {
		return m.reader.get(key)
	}
	if g := m.groups[string(groupOf(key))]; g.complete {
		if i, found := findRow(g.rows, key); found {
			return g.rows[i].value, true, nil
		}
		return nil, false, nil
	}
	if value, ok := m.rows[string(key)]; ok {
		return value, value != nil, nil
	}
	value, ok, err := m.reader.get(key)
	if err == nil && m.keepsRows && ok == (value != nil) {
		m.reserve(memoRowBytes + len(value))
		m.rows[string(key)] = value
	}
	return value, ok, err
}

func (m *memo) open(r keyRange, reverse bool) (cursor, error) {
	prefix := groupOf(r.lower)
	inGroup := m.loadsGroups && prefix != nil && r.upper != nil
	if !inGroup || bytes.Compare(r.upper, successor(prefix)) > 0 {
		return m.reader.open(r, reverse)
	}
	g, known := m.groups[string(prefix)]
	// A walk that resumes must not start over: a sweep of a large session would skip its deleted rows in every step.
	resumes := max(len(r.lower), len(r.upper)) > len(prefix)+1
	if !known && !resumes {
		var err error
		if g, err = m.load(prefix); err != nil {
			return nil, err
		}
	}
	if !g.complete {
		return m.reader.open(r, reverse)
	}
	from, _ := findRow(g.rows, r.lower)
	to, _ := findRow(g.rows, r.upper)
	return &memoCursor{rows: g.rows[from:max(from, to)], reverse: reverse}, nil
}

func (m *memo) load(prefix []byte) (g memoGroup, err error) {
	var rows []memoRow
	err = scan(m.reader, prefixRange(prefix), func(key, value []byte) (bool, error) {
		row := slices.Concat(key, value)
		rows = append(rows, memoRow{row[:len(key):len(key)], row[len(key):]})
		return len(rows) <= maxGroupRows, nil
	})
	if err != nil {
		return g, err
	}
	if len(rows) <= maxGroupRows {
		g = memoGroup{rows: rows, complete: true}
	}
	m.reserve(memoRowBytes * (1 + len(g.rows)))
	m.groups[string(prefix)] = g
	return g, nil
}

// findRow returns the index of the first row at or after a key.
func findRow(rows []memoRow, key []byte) (index int, found bool) {
	return slices.BinarySearchFunc(rows, key, func(r memoRow, key []byte) int { return bytes.Compare(r.key, key) })
}

// A memoCursor moves over rows of a group.
type memoCursor struct {
	rows    []memoRow
	at      int
	reverse bool
}

func (c *memoCursor) moveTo(forward, backward int) bool {
	c.at = forward
	if c.reverse {
		c.at = backward
	}
	return c.at >= 0 && c.at < len(c.rows)
}

func (c *memoCursor) seek(key []byte) bool {
	i, _ := findRow(c.rows, key)
	return c.moveTo(i, i-1)
}

func (c *memoCursor) first() bool            { return c.moveTo(0, len(c.rows)-1) }
func (c *memoCursor) next() bool             { return c.moveTo(c.at+1, c.at-1) }
func (c *memoCursor) key() []byte            { return c.rows[c.at].key }
func (c *memoCursor) value() ([]byte, error) { return c.rows[c.at].value, nil }
func (c *memoCursor) err() error             { return nil }
func (c *memoCursor) close()                 {}
