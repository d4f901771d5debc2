package derived

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
)

// Grouped is a kind of small rows that are written and read together. The rows whose keys have the same prefix are a
// group, which is stored as one value under that prefix. A group above maxGroupBytes is split: the prefix then has a
// marker, and each row its own key. The form depends only on the rows, so a rebuild stores the same bytes.
type Grouped struct {
	Kind byte
	// PrefixBytes is less than the length of every key.
	PrefixBytes int
}

// maxGroupBytes bounds what is rewritten for a change to one row. Changing it needs new versions of the consumers.
const maxGroupBytes = 4 << 10

// splitMarker is no encoding of rows.
const splitMarker = "\x00"

// A Row is a key and its value. In a change, a nil value deletes the row.
type Row struct{ Key, Value []byte }

// Get is [Tx.Get] for a grouped row.
func (g Grouped) Get(tx *Tx, key []byte) ([]byte, error) {
	rows, split, err := g.read(tx, key[:g.PrefixBytes])
	if err != nil {
		return nil, err
	}
	if split {
		return tx.Get(g.Kind, key)
	}
	if i, found := rows.find(key[g.PrefixBytes:]); found {
		return rows[i].Value, nil
	}
	return nil, nil
}

// Scan is [Tx.Scan] within one group, with whose prefix that of the range must begin. The range needs no kind.
func (g Grouped) Scan(tx *Tx, r Range, fn func(key, value []byte) (more bool, err error)) error {
	prefix := r.Prefix[:g.PrefixBytes]
	rows, split, err := g.read(tx, prefix)
	if err != nil {
		return err
	}
	if split {
		r.Kind = g.Kind
		return tx.Scan(r, func(key, value []byte) (bool, error) {
			if len(key) == g.PrefixBytes { // the marker
				return true, nil
			}
			return fn(key, value)
		})
	}
	if r.Reverse {
		slices.Reverse(rows)
	}
	key := bytes.Clone(prefix)
	for _, row := range rows {
		key = append(key[:g.PrefixBytes], row.Key...)
		if !r.contains(key) {
			continue
		}
		if more, err := fn(key, row.Value); err != nil || !more {
			return err
		}
	}
	return nil
}

// ScanAll visits the rows of all groups, in the order of their keys. Key and value are valid during the call.
func (g Grouped) ScanAll(tx *Tx, fn func(key, value []byte) error) error {
	var rows group
	var rowKey []byte
	return tx.Scan(Range{Kind: g.Kind}, func(key, value []byte) (_ bool, err error) {
		if len(key) > g.PrefixBytes { // a row of a split group
			return true, fn(key, value)
		}
		if string(value) == splitMarker {
			return true, nil
		}
		rows, err = g.decode(rows[:0], key, value)
		if err != nil {
			return false, err
		}
		for _, row := range rows {
			rowKey = append(append(rowKey[:0], key...), row.Key...)
			if err := fn(rowKey, row.Value); err != nil {
				return false, err
			}
		}
		return true, nil
	})
}

// Update applies changes in their order, and writes each group once.
func (g Grouped) Update(tx *Tx, changes []Row) error {
	byPrefix := map[string]*[]Row{}
	for _, c := range changes {
		prefix := c.Key[:g.PrefixBytes]
		list := byPrefix[string(prefix)]
		if list == nil {
			list = new([]Row)
			byPrefix[string(prefix)] = list
		}
		*list = append(*list, c)
	}
	for prefix, list := range byPrefix {
		if err := g.updateGroup(tx, []byte(prefix), *list); err != nil {
			return err
		}
	}
	return nil
}

func (g Grouped) updateGroup(tx *Tx, prefix []byte, changes []Row) error {
	rows, split, err := g.read(tx, prefix)
	if err != nil {
		return err
	}
	if split {
		for _, c := range changes {
			tx.Put(g.Kind, c.Key, c.Value)
		}
		return g.joinIfSmall(tx, prefix)
	}
	rows = slices.Grow(rows, len(changes))
	for _, c := range changes {
		rows = append(rows, Row{c.Key[g.PrefixBytes:], c.Value})
	}
	rows = rows.latest()
	var value []byte
	for _, row := range rows {
		value = appendRow(value, row)
	}
	if len(value) > maxGroupBytes {
		value = []byte(splitMarker)
		for _, row := range rows {
			tx.Insert(g.Kind, slices.Concat(prefix, row.Key), row.Value)
		}
	}
	tx.Put(g.Kind, prefix, value)
	return nil
}

// joinIfSmall stores a split group as one value if it fits.
func (g Grouped) joinIfSmall(tx *Tx, prefix []byte) error {
	var joined []byte
	var keys [][]byte
	err := g.Scan(tx, Range{Prefix: prefix}, func(key, value []byte) (bool, error) {
		joined = appendRow(joined, Row{key[g.PrefixBytes:], value})
		keys = append(keys, bytes.Clone(key))
		return len(joined) <= maxGroupBytes, nil
	})
	if err != nil || len(joined) > maxGroupBytes {
		return err
	}
	for _, key := range keys {
		tx.Delete(g.Kind, key)
	}
	tx.Put(g.Kind, prefix, joined)
	return nil
}

// read returns the rows of a group, unless it is split.
func (g Grouped) read(tx *Tx, prefix []byte) (rows group, split bool, err error) {
	rest, err := tx.Get(g.Kind, prefix)
	if err != nil {
		return nil, false, err
	}
	if string(rest) == splitMarker {
		return nil, true, nil
	}
	rows, err = g.decode(nil, prefix, rest)
	return rows, false, err
}

// decode appends the rows in the value of a group.
func (g Grouped) decode(rows group, prefix, rest []byte) (group, error) {
	for len(rest) > 0 {
		var fields [2][]byte
		for i := range fields {
			field, n := protowire.ConsumeBytes(rest)
			if n < 0 {
				return nil, fmt.Errorf("group %x of kind %#02x: %w", prefix, g.Kind, store.ErrDamaged)
			}
			fields[i] = slices.Clip(field)
			rest = rest[n:]
		}
		rows = append(rows, Row{fields[0], fields[1]})
	}
	return rows, nil
}

func appendRow(b []byte, row Row) []byte {
	return protowire.AppendBytes(protowire.AppendBytes(b, row.Key), row.Value)
}

// A group holds rows without the prefix of their keys.
type group []Row

func (rows group) find(key []byte) (int, bool) {
	return slices.BinarySearchFunc(rows, key, func(row Row, key []byte) int { return bytes.Compare(row.Key, key) })
}

// latest sorts the rows, and keeps the last of each key unless that is a deletion.
func (rows group) latest() group {
	slices.Reverse(rows)
	slices.SortStableFunc(rows, func(a, b Row) int { return bytes.Compare(a.Key, b.Key) })
	rows = slices.CompactFunc(rows, func(a, b Row) bool { return bytes.Equal(a.Key, b.Key) })
	return slices.DeleteFunc(rows, func(row Row) bool { return row.Value == nil })
}
