package store

import (
	"bytes"

	"github.com/tidwall/btree"
)

// mergedCursor merges the overlay's writes with the base rows; a write shadows the row with its key. The cursor sees
// writes made while it is open if they are ahead of its position.
type mergedCursor struct {
	o       *overlay
	r       keyRange
	reverse bool
	base    cursor
	onBase  bool // base is positioned on a row
	iter    btree.IterG[*write]
	over    *write // the write at iter, or nil if iter is exhausted
	changes uint64 // o.changes when iter was positioned
	current *write // the write under the cursor, nil for a row of base
	at      []byte
}

func (c *mergedCursor) seek(key []byte) bool {
	c.onBase = c.base.seek(key)
	c.place(key)
	return c.settle()
}

func (c *mergedCursor) first() bool {
	c.onBase = c.base.first()
	if c.reverse {
		c.place(c.r.upper)
	} else {
		c.place(c.r.lower)
	}
	return c.settle()
}

func (c *mergedCursor) next() bool {
	if c.changes != c.o.changes {
		return c.again()
	}
	if c.current == nil || c.onBase && bytes.Equal(c.base.key(), c.current.key) {
		c.onBase = c.base.next()
	}
	if c.current != nil {
		c.step()
	}
	return c.settle()
}

// again repositions the cursor after the current key when the overlay has changed.
func (c *mergedCursor) again() bool {
	if c.reverse {
		return c.seek(append([]byte(nil), c.at...))
	}
	return c.seek(extend(c.at, 0))
}

// place seeks iter to the first write at or after key, or in reverse to the last write before it.
func (c *mergedCursor) place(key []byte) {
	c.changes = c.o.changes
	c.iter.Release()
	c.iter.Init(c.o.ordered(class(c.r.lower)), false)
	pivot := c.o.pivot(key)
	var ok bool
	switch {
	case !c.reverse:
		if bytes.Compare(key, c.r.lower) < 0 {
			pivot.key = c.r.lower
		}
		ok = c.iter.Seek(pivot)
	default:
		if key == nil || c.r.upper != nil && bytes.Compare(key, c.r.upper) > 0 {
			pivot.key = c.r.upper
		}
		if pivot.key != nil && c.iter.Seek(pivot) {
			ok = c.iter.Prev()
		} else {
			ok = c.iter.Last()
		}
	}
	c.hold(ok)
}

func (c *mergedCursor) step() { c.hold(c.advance()) }

func (c *mergedCursor) advance() bool {
	if c.reverse {
		return c.iter.Prev()
	}
	return c.iter.Next()
}

// hold advances iter past void writes and sets over to its write, or to nil at the end of the range.
func (c *mergedCursor) hold(ok bool) {
	c.over = nil
	for ; ok; ok = c.advance() {
		w := c.iter.Item()
		if bytes.Compare(w.key, c.r.lower) < 0 || c.r.upper != nil && bytes.Compare(w.key, c.r.upper) >= 0 {
			return
		}
		if !w.void {
			c.over = w
			return
		}
	}
}

// settle moves to whichever of the base row and the write comes first, skipping deleted rows.
func (c *mergedCursor) settle() bool {
	for {
		order := c.compare()
		switch {
		case c.over == nil && !c.onBase:
			if c.base.err() == nil {
				c.at = c.at[:0]
			}
			return false
		case order < 0:
			c.current = nil
			c.at = append(c.at[:0], c.base.key()...)
			return true
		case !c.over.deleted:
			c.current = c.over
			c.at = append(c.at[:0], c.over.key...)
			return true
		}
		if order == 0 {
			c.onBase = c.base.next()
		}
		c.step()
	}
}

// compare is negative if the base row comes first in the cursor's direction, positive if the write does, and 0 if they
// have the same key.
func (c *mergedCursor) compare() int {
	switch {
	case c.over == nil:
		return -1
	case !c.onBase:
		return 1
	}
	order := bytes.Compare(c.base.key(), c.over.key)
	if c.reverse {
		return -order
	}
	return order
}

func (c *mergedCursor) key() []byte { return c.at }

func (c *mergedCursor) value() ([]byte, error) {
	if c.current != nil {
		return c.current.value, nil
	}
	return c.base.value()
}

func (c *mergedCursor) err() error { return c.base.err() }
func (c *mergedCursor) close() {
	c.iter.Release()
	c.base.close()
}
