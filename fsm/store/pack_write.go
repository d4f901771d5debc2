package store

import (
	"bytes"
	"fmt"
)

// packer turns the writes of a commit into writes of engine rows. New rows that are adjacent share a pack, and a change
// within a pack rewrites it.
type packer struct {
	stored reader // the engine rows before the commit
	spans  segmentSpans
	out    []*write
	// run holds rows to be stored, in key order, with no engine row left between them. replaced are the deletions of
	// the engine rows that they take the place of, in key order.
	run           []packRow
	replaced      []*write
	buffer, short []byte // memory for encode
}

// packRow is a row to be packed. short is set if its value is already encoded by appendShort.
type packRow struct {
	key, value []byte
	short      bool
}

// segmentSpans holds, for segments that the writer has seen empty, the lowest and highest key that it has written to each
// since. Writes outside of these need no search for a pack, which would double the cost of a batch of one command.
type segmentSpans map[string]*struct{ lowest, highest []byte }

// maxSegmentSpans limits the size of segmentSpans.
const maxSegmentSpans = 1 << 10

// begin notes that a segment was empty before the writes from first to last.
func (s segmentSpans) begin(segment, first, last []byte) {
	if len(s) >= maxSegmentSpans {
		clear(s)
	}
	s[string(segment)] = &struct{ lowest, highest []byte }{bytes.Clone(first), bytes.Clone(last)}
}

// widen extends a segment's span to the keys from first to last. It reports whether the segment is tracked, and whether
// that key range is known to have been empty.
func (s segmentSpans) widen(segment, first, last []byte) (known, free bool) {
	span := s[string(segment)]
	if span == nil {
		return false, false
	}
	free = bytes.Compare(first, span.highest) > 0 || bytes.Compare(last, span.lowest) < 0
	span.lowest = append(span.lowest[:0], earlier(span.lowest, first)...)
	span.highest = append(span.highest[:0], later(span.highest, last)...)
	return true, free
}

// reset drops the references to the last commit's rows, and releases the buffers if they are large.
func (p *packer) reset() {
	if cap(p.out) > maxFree || cap(p.run) > maxFree {
		*p = packer{}
	}
	clear(p.out)
	clear(p.run)
	clear(p.replaced)
	p.stored = nil
	p.spans = nil
	p.out = p.out[:0]
	p.run = p.run[:0]
	p.replaced = p.replaced[:0]
}

// pack returns the engine writes, valid until reset, for writes that are in key order within each keyspace. spans
// must have seen every write to stored since it was created.
func (p *packer) pack(stored reader, spans segmentSpans, writes []*write) ([]*write, error) {
	p.stored, p.spans = stored, spans
	for len(writes) > 0 {
		segment, n := writes[0].key[:segmentLen(writes[0].key)], 1
		if len(segment) == 0 {
			p.out, writes = append(p.out, writes[0]), writes[1:]
			continue
		}
		for n < len(writes) && bytes.HasPrefix(writes[n].key, segment) {
			n++
		}
		from := len(p.out)
		if err := p.segment(segment, writes[:n]); err != nil {
			return nil, fmt.Errorf("write of %w", withKey(writes[0].key, err))
		}
		for i := 0; i < n && len(p.out) > from; i++ { // the first engine write carries the garbage of all
			p.out[from].freed += writes[i].garbage()
		}
		writes = writes[n:]
	}
	return p.out, nil
}

// segment merges the writes of one segment with the engine rows that they fall into.
func (p *packer) segment(segment []byte, writes []*write) error {
	first, last := writes[0], writes[len(writes)-1]
	known, free := p.spans.widen(segment, first.key, last.key)
	if free {
		p.takeBefore(writes, nil)
		p.flush()
		return nil
	}
	r := keyRange{first.key, successor(segment)}
	mayBeEmpty := !known && !first.deleted && first.before == nil
	if mayBeEmpty {
		r.lower = segment
	}
	c, err := p.stored.open(r, false)
	if err != nil {
		return err
	}
	defer c.close()
	ok := c.first()
	if mayBeEmpty && !ok && c.err() == nil {
		p.spans.begin(segment, first.key, last.key)
	}
	if ok && bytes.Compare(c.key(), first.key) < 0 {
		ok = c.seek(first.key)
	}
	return p.mergeFrom(c, ok, writes)
}

// mergeFrom does the merge for segment. If ok, c is positioned on the first engine row at or after the first write.
func (p *packer) mergeFrom(c cursor, ok bool, writes []*write) error {
	for ok {
		value, err := c.value()
		if err != nil {
			return err
		}
		first, err := firstKey(c.key(), value)
		if err != nil {
			return err
		}
		writes = p.takeBefore(writes, first)
		if len(writes) == 0 {
			break
		}
		if bytes.Compare(writes[0].key, c.key()) > 0 { // this engine row stays
			p.flush()
			ok = c.seek(writes[0].key)
			continue
		}
		if writes, err = p.merge(writes, bytes.Clone(c.key()), bytes.Clone(value)); err != nil {
			return err
		}
		ok = len(writes) > 0 && c.next()
	}
	p.takeBefore(writes, nil)
	p.flush()
	return c.err()
}

// firstKey returns the key of the first row in an engine row.
func firstKey(key, value []byte) ([]byte, error) {
	if !isPack(value) {
		return key, nil
	}
	var r packReader
	r.reset(key, value)
	r.next()
	return r.key, r.err()
}

// takeBefore adds the writes before a key to the run, or all for nil, and returns the others.
func (p *packer) takeBefore(writes []*write, key []byte) []*write {
	for ; len(writes) > 0 && (key == nil || bytes.Compare(writes[0].key, key) < 0); writes = writes[1:] {
		if !writes[0].deleted {
			p.run = append(p.run, packRow{key: writes[0].key, value: writes[0].value})
		}
	}
	return writes
}

// merge adds the rows of an engine row to the run, with the writes up to its key applied, and returns the other writes.
func (p *packer) merge(writes []*write, key, value []byte) ([]*write, error) {
	p.replaced = append(p.replaced, &write{key: key, deleted: true, before: value, repacked: true})
	if !isPack(value) { // the first write has its key
		return p.takeBefore(writes, extend(key, 0)), nil
	}
	var r packReader
	for r.reset(key, value); r.next(); {
		writes = p.takeBefore(writes, r.key)
		if len(writes) > 0 && bytes.Equal(writes[0].key, r.key) {
			continue
		}
		p.run = append(p.run, packRow{key: bytes.Clone(r.key), value: r.short, short: len(r.short) > 0})
	}
	return p.takeBefore(writes, extend(key, 0)), r.err()
}

// flush cuts the run into engine rows, and deletes the replaced ones whose keys are not used again.
func (p *packer) flush() {
	replaced := p.replaced
	for run := p.run; len(run) > 0; {
		n, size := 1, len(run[0].value)
		for ; n < min(len(run), maxPackRows) && size+len(run[n].value) <= maxPackBytes; n++ {
			size += len(run[n].value)
		}
		w := &write{key: run[n-1].key, value: run[n-1].value, repacked: true}
		mayShrinkAlone := size > uuidText && size <= maxPackBytes // the encoding of a pack shortens UUIDs
		if n > 1 || run[0].short || mayShrinkAlone {
			w.value = p.encode(run[:n])
		}
		for ; len(replaced) > 0 && bytes.Compare(replaced[0].key, w.key) <= 0; replaced = replaced[1:] {
			if !bytes.Equal(replaced[0].key, w.key) {
				p.out = append(p.out, replaced[0])
			}
		}
		p.out, run = append(p.out, w), run[n:]
	}
	p.out = append(p.out, replaced...)
	clear(p.run)
	clear(p.replaced)
	p.run, p.replaced = p.run[:0], p.replaced[:0]
}
