package store

import "bytes"

// unpacked reads the rows of an engine snapshot, whether they are in packs or not.
type unpacked struct{ snapshot }

func (u unpacked) get(key []byte) ([]byte, bool, error) {
	if segmentLen(key) == 0 {
		return u.snapshot.get(key)
	}
	c, err := u.snapshot.open(keyRange{key, segmentEnd(key)}, false)
	if err != nil {
		return nil, false, err
	}
	defer c.close()
	if !c.first() {
		return nil, false, c.err()
	}
	value, err := c.value()
	if err != nil || !isPack(value) {
		if err != nil || !bytes.Equal(c.key(), key) {
			return nil, false, err
		}
		return append(make([]byte, 0, len(value)), value...), true, nil
	}
	r := packReader{key: make([]byte, 0, len(key))}
	if r.reset(c.key(), value); !r.seek(key) || !bytes.Equal(r.key, key) {
		return nil, false, r.err()
	}
	value, err = r.value(nil)
	return value, err == nil, err
}

func (u unpacked) open(r keyRange, reverse bool) (cursor, error) {
	stored := r
	if !reverse && segmentLen(r.upper) > 0 { // a pack whose key is past the range may begin in it
		stored.upper = segmentEnd(r.upper)
	}
	base, err := u.snapshot.open(stored, reverse)
	if err != nil {
		return nil, err
	}
	c := &packCursor{rows: u.snapshot, base: base, r: r, reverse: reverse}
	c.pack.key, c.previous = c.buffers[0][:0], c.buffers[1][:0]
	return c, nil
}

// packCursor moves over the rows of an engine cursor and those in its packs.
type packCursor struct {
	rows    reader
	base    cursor
	r       keyRange
	reverse bool
	// inPack is set if the current row comes from pack instead of base.
	inPack bool
	pack   packReader
	// resume is set if base is not positioned on the pack. It is the key that base must seek to afterwards.
	resume []byte
	// previous is the key that the cursor is leaving or seeking.
	previous []byte
	expanded []byte // memory for value
	failed   error
	buffers  [2][32]byte
}

func (c *packCursor) first() bool {
	if c.reverse {
		return c.seekBefore(c.r.upper)
	}
	return c.enter(c.base.first(), c.r.lower)
}

func (c *packCursor) seek(key []byte) bool {
	c.previous = append(c.previous[:0], key...) // key may be the cursor's own
	if c.reverse {
		return c.seekBefore(earlier(c.r.upper, c.previous))
	}
	key = later(c.r.lower, c.previous)
	return c.enter(c.base.seek(key), key)
}

// seekBefore moves to the last row before key; nil is after all keys. That row may be in a pack at or after key, which a
// reverse cursor does not reach.
func (c *packCursor) seekBefore(key []byte) bool {
	if key == nil {
		return c.enter(c.base.first(), nil)
	}
	if segmentLen(key) > 0 {
		c.inPack = false
		c.failed = scan(c.rows, keyRange{key, segmentEnd(key)}, func(last, value []byte) (bool, error) {
			if !isPack(value) {
				return false, nil
			}
			c.pack.reset(bytes.Clone(last), bytes.Clone(value))
			c.inPack, c.resume = c.pack.seekBefore(key), bytes.Clone(key)
			return false, c.pack.p.err
		})
		if c.inPack || c.failed != nil {
			return c.inRange()
		}
	}
	return c.enter(c.base.seek(key), nil)
}

// enter moves into the engine row that base has moved to: forwards to its first row at or after from, in reverse to its
// last row.
func (c *packCursor) enter(moved bool, from []byte) bool {
	c.inPack, c.resume = false, nil
	if !moved {
		return false
	}
	key := c.base.key()
	if segmentLen(key) == 0 {
		return c.inRange()
	}
	value, err := c.base.value()
	c.failed = withKey(key, err)
	if err != nil || !isPack(value) {
		return c.inRange()
	}
	c.pack.reset(key, value)
	if c.reverse {
		c.inPack = c.pack.seekBefore(nil)
	} else {
		c.inPack = c.pack.seek(from)
	}
	c.failed = c.pack.err()
	return c.inRange()
}

func (c *packCursor) next() bool {
	key := c.key()
	if !c.inPack && segmentLen(key) == 0 {
		return c.enter(c.base.next(), nil)
	}
	c.previous = append(c.previous[:0], key...)
	if c.inPack {
		var moved bool
		if c.reverse {
			moved = c.pack.seekBefore(c.previous)
		} else {
			moved = c.pack.next()
		}
		if moved {
			return c.inRange()
		}
		c.failed = c.pack.err()
		if c.failed != nil {
			return false
		}
	}
	if c.resume != nil {
		return c.enter(c.base.seek(c.resume), nil)
	}
	if !c.enter(c.base.next(), nil) {
		return false
	}
	if order := bytes.Compare(c.key(), c.previous); order == 0 || order > 0 == c.reverse {
		c.failed = corruptRow(c.key(), "overlaps a pack")
	}
	return c.failed == nil
}

// inRange reports whether the cursor is on a row within its range.
func (c *packCursor) inRange() bool {
	switch {
	case c.failed != nil:
		return false
	case c.reverse:
		return !c.inPack || bytes.Compare(c.pack.key, c.r.lower) >= 0
	default:
		return c.r.upper == nil || bytes.Compare(c.key(), c.r.upper) < 0
	}
}

func (c *packCursor) key() []byte {
	if c.inPack {
		return c.pack.key
	}
	return c.base.key()
}

func (c *packCursor) value() (_ []byte, err error) {
	if !c.inPack {
		return c.base.value()
	}
	c.expanded, err = c.pack.value(c.expanded)
	return c.expanded, err
}

func (c *packCursor) err() error {
	if c.failed != nil {
		return c.failed
	}
	return c.base.err()
}

func (c *packCursor) close() { c.base.close() }
