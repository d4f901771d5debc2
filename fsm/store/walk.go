package store

import (
	"bytes"
	"fmt"
	"slices"
)

// scan calls fn with the rows of a range until it returns false or an error, which is returned with the key.
func scan(rows reader, r keyRange, fn func(key, value []byte) (more bool, err error)) error {
	return scanIn(rows, r, false, fn)
}

// scanIn is scan in either direction.
func scanIn(rows reader, r keyRange, reverse bool, fn func(key, value []byte) (more bool, err error)) error {
	c, err := rows.open(r, reverse)
	if err != nil {
		return err
	}
	defer c.close()
	for ok := c.first(); ok; ok = c.next() {
		v, err := c.value()
		more := false
		if err == nil {
			more, err = fn(c.key(), v)
		}
		if err != nil || !more {
			return withKey(c.key(), err)
		}
	}
	return c.err()
}

// typeRange is the part of an index that holds one type: its keys are prefix, type, rest.
type typeRange struct {
	typ byte
	keyRange
}

// bounds limits the key suffix after the type byte to [from, to), for every type. nil means unbounded.
type bounds struct{ from, to []byte }

// merged iterates over the index entries under prefix, whose keys are prefix, type, rest. It merges the types in the
// order of rest; typ 0 selects all types. rest is valid only during the call of yield.
type merged struct {
	rows    reader
	prefix  []byte
	typ     byte
	bounds  bounds
	reverse bool
}

func (m merged) each(yield func(typ byte, rest []byte) bool) error {
	ranges, err := m.ranges()
	if err != nil {
		return err
	}
	cursors := make([]cursor, 0, len(ranges))
	defer func() {
		for _, c := range cursors {
			c.close()
		}
	}()
	for _, r := range ranges {
		c, err := m.rows.open(r.keyRange, m.reverse)
		if err != nil {
			return err
		}
		if c.first() {
			cursors = append(cursors, c)
			continue
		}
		err = c.err()
		c.close()
		if err != nil {
			return err
		}
	}
	return m.merge(&cursors, yield)
}

// fewEntries is how many entries eachOfFew sorts in memory.
const fewEntries = 8

// eachOfFew is like merged.each, optimized for a forward walk over few entries, such as the edges of a node. It needs
// one seek instead of two per type.
func (m merged) eachOfFew(yield func(typ byte, rest []byte) bool) error {
	isBounded := m.bounds.from != nil || m.bounds.to != nil
	if m.typ != 0 || m.reverse || isBounded {
		return m.each(yield)
	}
	entries, all := make([][]byte, 0, fewEntries), true
	err := scan(m.rows, prefixRange(m.prefix), func(key, _ []byte) (bool, error) {
		all = len(entries) < fewEntries && len(key) > len(m.prefix)+1
		if all { // m.each reports a short key
			entries = append(entries, bytes.Clone(key[len(m.prefix):]))
		}
		return all, nil
	})
	if err != nil {
		return err
	}
	if !all {
		return m.each(yield)
	}
	slices.SortStableFunc(entries, func(a, b []byte) int { return bytes.Compare(a[1:], b[1:]) })
	before := changesOf(m.rows)
	for _, e := range entries {
		if !yield(e[0], e[1:]) {
			return nil
		}
		if changesOf(m.rows) != before { // the walk must see writes ahead of it
			m.bounds.from = extend(e[1:], 0)
			return m.each(yield)
		}
	}
	return nil
}

// changesOf returns a number that changes whenever the rows do.
func changesOf(rows reader) uint64 {
	if o, ok := rows.(*overlay); ok {
		return o.changes
	}
	return 0
}

// merge yields the entries of all cursors in order. There are few cursors, so a linear search finds the next entry.
func (m merged) merge(cursors *[]cursor, yield func(typ byte, rest []byte) bool) error {
	at := len(m.prefix)
	for len(*cursors) > 0 {
		best := 0
		for i := 1; i < len(*cursors); i++ {
			order := bytes.Compare((*cursors)[i].key()[at+1:], (*cursors)[best].key()[at+1:])
			if m.reverse {
				order = -order
			}
			if order < 0 {
				best = i
			}
		}
		c := (*cursors)[best]
		key := c.key()
		if len(key) <= at+1 {
			return fmt.Errorf("%s: %w", Describe(key), ErrDamaged)
		}
		if !yield(key[at], key[at+1:]) {
			return nil
		}
		if c.next() {
			continue
		}
		if err := c.err(); err != nil {
			return err
		}
		c.close()
		*cursors = append((*cursors)[:best], (*cursors)[best+1:]...)
	}
	return nil
}

// ranges finds the types that have entries: one seek each.
func (m merged) ranges() ([]typeRange, error) {
	if m.typ != 0 {
		return []typeRange{m.bound(m.typ)}, nil
	}
	c, err := m.rows.open(prefixRange(m.prefix), false)
	if err != nil {
		return nil, err
	}
	defer c.close()
	var out []typeRange
	for ok := c.first(); ok; {
		if len(c.key()) <= len(m.prefix) {
			return nil, fmt.Errorf("%s: %w", Describe(c.key()), ErrDamaged)
		}
		typ := c.key()[len(m.prefix)]
		out = append(out, m.bound(typ))
		if typ == 0xff {
			break
		}
		ok = c.seek(extend(m.prefix, typ+1))
	}
	return out, c.err()
}

func (m merged) bound(typ byte) typeRange {
	p := extend(m.prefix, typ)
	r := prefixRange(p)
	if m.bounds.from != nil {
		r.lower = extend(p, m.bounds.from...)
	}
	if m.bounds.to != nil {
		r.upper = extend(p, m.bounds.to...)
	}
	return typeRange{typ, r}
}
