package store

import (
	"bytes"
	"encoding/binary"
)

// A pack is one engine row that holds several consecutive rows. It has the key of its last row, and no other engine row
// lies between its first and its last. Packs exist only below the reader interface and the commit: the digest, the
// journal, records and checks see the rows inside, so replicas that packed differently have the same state.
const (
	// packLevel is the feature level from which packs are written.
	packLevel = 2
	// packFormat is the first byte of a pack. No row begins with it. Stored: never renumber.
	packFormat = 0x80
	// maxPackRows and maxPackBytes bound what a read scans, and what a change of one row rewrites.
	maxPackRows  = 16
	maxPackBytes = 4 << 10
)

// segmentLen returns the length of the prefix that a key shares with all rows that it may be packed with, or 0 if it is
// never packed. It takes any bytes. The rows of a segment are created at about the same time, and a segment is short,
// so that a search for a pack ends soon. Stored: readers find packs by it, so never change a case.
func segmentLen(key []byte) int {
	n := 0
	switch {
	case len(key) <= outcomePrefixBytes:
	case key[0] == spaceFeed:
		n = 1 + 7 // 256 revisions
	case key[0] == spaceTenantFeed:
		n = 1 + 4 + 7
	case key[0] == spaceOutcome && key[outcomePrefixBytes] == 0:
		n = outcomePrefixBytes + 1 + 5 // generated request ids of 256 ms
	case key[0] == spaceExpiry:
		n = 1 + 4 // 4.3 s
	case key[0] == spaceTenant:
		n = tenantSegmentLen(key[tenantPrefixBytes-1], key[tenantPrefixBytes:])
	}
	if len(key) <= n {
		return 0
	}
	return n
}

// tenantSegmentLen is segmentLen for a row of a tenant, given its kind and the rest of its key.
func tenantSegmentLen(kind byte, rest []byte) int {
	switch kind {
	case kindEdge, kindOut:
		return tenantPrefixBytes + 7 // 256 positions
	case kindEdgeID:
		// UUIDs that begin with a time from 2004 to 2074. Random ids stay unpacked, because a search for a pack cannot
		// use the Bloom filters.
		isUUID := len(rest) > 1 && rest[0] == idUUID
		if isUUID && (rest[1] == 1 || rest[1] == 2) {
			return tenantPrefixBytes + 1 + 5 // 256 ms
		}
	case kindTime:
		return tenantPrefixBytes + 1 + 4 // a type, 4.3 s
	case kindAttribute:
		if end := bytes.Index(rest[min(1, len(rest)):], []byte{0x00, 0x01}); end >= 0 {
			return tenantPrefixBytes + 1 + end + 2 + 1 + 4 // a value and a type, 4.3 s
		}
	}
	return 0
}

// segmentEnd returns the first key after the segment of a key, which must have one.
func segmentEnd(key []byte) []byte { return successor(key[:segmentLen(key)]) }

// isPack reports whether the value of an engine row in a segment is a pack.
func isPack(value []byte) bool { return len(value) > 0 && value[0] == packFormat }

// encode returns a pack: the format byte, then for each row the length of the prefix shared with the previous key (with
// the segment, for the first row), the rest of the key, and the value as encoded by appendShort.
func (p *packer) encode(rows []packRow) []byte {
	b := append(p.buffer[:0], packFormat)
	previous := rows[0].key[:segmentLen(rows[0].key)]
	for _, r := range rows {
		shared := 0
		for shared < len(previous) && previous[shared] == r.key[shared] {
			shared++
		}
		b = appendBytes(binary.AppendUvarint(b, uint64(shared)), r.key[shared:])
		if !r.short {
			p.short = appendShort(p.short[:0], r.value)
			r.value = p.short
		}
		b, previous = appendBytes(b, r.value), r.key
	}
	p.buffer = b
	return bytes.Clone(b)
}

// uuidText is the length of a UUID string, and therefore also its length prefix in an encoded message.
const uuidText = 36

// appendShort appends a value with each UUID string reduced from 37 bytes to 16: length-prefixed literals alternate
// with binary UUIDs. Ids make up half of an edge or an event, and block compression does not shrink their digits.
func appendShort(b, value []byte) []byte {
	if len(value) == 0 {
		return b
	}
	for from := 0; ; {
		i := bytes.IndexByte(value[from:], uuidText)
		from += i + 1
		if i < 0 || len(value)-from < uuidText {
			return appendBytes(b, value)
		}
		if u, ok := packUUID(value[from : from+uuidText]); ok {
			b = append(appendBytes(b, value[:from-1]), u[:]...)
			value, from = value[from+uuidText:], 0
		}
	}
}

// appendExpanded reverses appendShort.
func appendExpanded(b, short []byte) ([]byte, error) {
	p := parser{b: short}
	for len(p.b) > 0 {
		b = append(b, p.bytes()...)
		if len(p.b) == 0 {
			break
		}
		if u := p.take(16); u != nil {
			b = appendUUID(append(b, uuidText), u)
		}
	}
	return b, p.err
}

// packReader reads the rows of a pack in key order. key is valid until the next move.
type packReader struct {
	last, pack []byte // the engine row
	segment    int
	p          parser
	key, short []byte
}

// reset places the reader before the first row of a pack.
func (r *packReader) reset(key, pack []byte) {
	r.last = key
	r.pack = pack
	r.segment = segmentLen(key)
	r.p = parser{b: pack[1:]}
	r.key = append(r.key[:0], key[:r.segment]...)
}

// next moves to the next row. It returns false after the last one, and if the pack is corrupt.
func (r *packReader) next() bool {
	if len(r.p.b) == 0 {
		if !bytes.Equal(r.key, r.last) {
			r.p.fail("pack does not end at its key")
		}
		return false
	}
	shared, rest := r.p.uvarint(), r.p.bytes()
	r.short = r.p.bytes()
	if shared < uint64(r.segment) || shared > uint64(len(r.key)) || bytes.Compare(rest, r.key[shared:]) <= 0 {
		r.p.fail("keys of a pack are out of order")
		return false
	}
	r.key = append(r.key[:shared], rest...)
	return r.p.err == nil
}

// seek moves on to the first row at or after key.
func (r *packReader) seek(key []byte) bool {
	for r.next() {
		if bytes.Compare(r.key, key) >= 0 {
			return true
		}
	}
	return false
}

// seekBefore moves to the last row before key, which must not alias r.key. nil sorts after all keys.
func (r *packReader) seekBefore(key []byte) bool {
	before := 0
	for r.reset(r.last, r.pack); r.next() && (key == nil || bytes.Compare(r.key, key) < 0); {
		before++
	}
	if r.p.err != nil || before == 0 {
		return false
	}
	for r.reset(r.last, r.pack); before > 0; before-- {
		r.next()
	}
	return true
}

// value returns the value of the current row, in the memory of buffer if that is large enough. It is not nil.
func (r *packReader) value(buffer []byte) ([]byte, error) {
	if cap(buffer) <= len(r.short) {
		buffer = make([]byte, 0, 2*len(r.short))
	}
	return appendExpanded(buffer[:0], r.short)
}

func (r *packReader) err() error { return withKey(r.last, r.p.err) }
