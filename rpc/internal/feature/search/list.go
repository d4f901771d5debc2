package search

import (
	"encoding/binary"
	"slices"
)

// A posting says how often a document has a term.
type posting struct {
	doc       int32
	frequency frequency
}

// A list is the encoded postings of one term in one segment. Each posting is the gap to the previous document. The low
// bit of the gap says whether a frequency follows; without one, the frequency is once.
type list struct {
	term term
	docs int
	data []byte
}

// encodeList overwrites buffer with the list's data.
func encodeList(t term, postings []posting, buffer []byte) list {
	buffer, last := buffer[:0], int32(0)
	for _, p := range postings {
		if gap := uint64(p.doc-last) << 1; p.frequency == once {
			buffer = binary.AppendUvarint(buffer, gap)
		} else {
			buffer = binary.AppendUvarint(binary.AppendUvarint(buffer, gap|1), uint64(p.frequency))
		}
		last = p.doc
	}
	return list{t, len(postings), buffer}
}

// decode appends the postings to into.
func (l list) decode(into []posting) []posting {
	into = slices.Grow(into, l.docs)
	for data, doc := l.data, int32(0); len(data) > 0; {
		gap, n := uint64(data[0]), 1
		count := uint64(once)
		if gap >= 0x80 {
			gap, n = binary.Uvarint(data)
		}
		data = data[max(n, 1):]
		if gap&1 != 0 {
			count, n = binary.Uvarint(data)
			data = data[max(n, 1):]
		}
		doc += int32(gap >> 1)
		into = append(into, posting{doc, frequency(count)})
	}
	return into
}

// only returns the postings of some documents, which are in order. It stops decoding after the last of them.
func (l list) only(docs []posting) list {
	var found []posting
	for data, doc := l.data, int32(0); len(data) > 0 && len(docs) > 0; {
		if gap := data[0]; gap&0x81 == 0 && doc+int32(gap>>1) < docs[0].doc { // most postings of a long list are one byte
			doc += int32(gap >> 1)
			data = data[1:]
			continue
		}
		gap, n := binary.Uvarint(data)
		count := uint64(once)
		data = data[max(n, 1):]
		if gap&1 != 0 {
			count, n = binary.Uvarint(data)
			data = data[max(n, 1):]
		}
		doc += int32(gap >> 1)
		for len(docs) > 0 && docs[0].doc < doc {
			docs = docs[1:]
		}
		if len(docs) > 0 && docs[0].doc == doc {
			found = append(found, posting{doc, frequency(count)})
		}
	}
	return encodeList(l.term, found, nil)
}

// appendTo writes the term, the size of the data, and the data. The low bit of the size says whether the number of
// documents follows it; otherwise that number is 1.
func (l list) appendTo(page []byte) []byte {
	page = binary.BigEndian.AppendUint64(page, uint64(l.term))[:len(page)+termBytes]
	if size := uint64(len(l.data)) << 1; l.docs == 1 {
		page = binary.AppendUvarint(page, size)
	} else {
		page = appendUvarints(page, size|1, uint64(l.docs))
	}
	return append(page, l.data...)
}

// cutList parses the first list of a page that is not empty.
func cutList(page []byte) (l list, rest []byte, err error) {
	var t [8]byte
	docs, size := uint64(1), uint64(0)
	rest = readUvarints(page[copy(t[:termBytes], page):], &size)
	if size&1 != 0 {
		rest = readUvarints(rest, &docs)
	}
	size >>= 1
	if rest == nil || size > uint64(len(rest)) || docs > size {
		return list{}, nil, errDamaged
	}
	return list{term(binary.BigEndian.Uint64(t[:])), int(docs), rest[:size]}, rest[size:], nil
}

// list returns the postings of a term in a segment, which may be none.
func (x *index) list(s *segment, t term) (list, error) {
	page, err := x.postingsPage(s, s.bucket(t))
	for l := (list{}); err == nil && len(page) > 0 && l.term <= t; {
		if l, page, err = cutList(page); err == nil && l.term == t {
			return l, nil
		}
	}
	return list{}, err
}

// listOfAny returns the documents of a segment that have a term in one of the sorted ranges, each with its highest count.
func (x *index) listOfAny(s *segment, ranges []termRange) (list, error) {
	lists, err := x.listsIn(s, ranges)
	return unite(lists), err
}

// listsIn returns the lists of a segment whose terms are in one of the sorted ranges.
func (x *index) listsIn(s *segment, ranges []termRange) (found []list, _ error) {
	for bucket := 0; len(ranges) > 0; bucket++ {
		bucket = max(bucket, s.bucket(ranges[0].first))
		page, err := x.postingsPage(s, bucket)
		hasRangeInBucket := func() bool { return len(ranges) > 0 && s.bucket(ranges[0].first) <= bucket }
		for err == nil && len(page) > 0 && hasRangeInBucket() {
			var l list
			l, page, err = cutList(page)
			for len(ranges) > 0 && ranges[0].last < l.term {
				ranges = ranges[1:]
			}
			if len(ranges) > 0 && ranges[0].first <= l.term {
				found = append(found, l)
			}
		}
		if err != nil {
			return nil, err
		}
		for len(ranges) > 0 && s.bucket(ranges[0].last) <= bucket {
			ranges = ranges[1:]
		}
	}
	return found, nil
}

// unite returns the documents that are in any of the lists, each with its highest count.
func unite(lists []list) list {
	lists = slices.DeleteFunc(slices.Clone(lists), func(l list) bool { return l.docs == 0 })
	switch len(lists) {
	case 0:
		return list{}
	case 1:
		return lists[0]
	}
	a, b := unite(lists[:len(lists)/2]).decode(nil), unite(lists[len(lists)/2:]).decode(nil)
	all := make([]posting, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].doc < b[0].doc:
			all, a = append(all, a[0]), a[1:]
		case a[0].doc > b[0].doc:
			all, b = append(all, b[0]), b[1:]
		default:
			all, a, b = append(all, posting{a[0].doc, a[0].frequency.either(b[0].frequency)}), a[1:], b[1:]
		}
	}
	return encodeList(0, append(append(all, a...), b...), nil)
}

// intersectLists returns the documents that are in both lists.
func intersectLists(a, other list) list {
	both, rest := a.decode(nil), other.decode(nil)
	n := 0
	for _, p := range both {
		for len(rest) > 0 && rest[0].doc < p.doc {
			rest = rest[1:]
		}
		if len(rest) > 0 && rest[0].doc == p.doc {
			both[n] = posting{p.doc, p.frequency.both(rest[0].frequency)}
			n++
		}
	}
	return encodeList(0, both[:n], nil)
}
