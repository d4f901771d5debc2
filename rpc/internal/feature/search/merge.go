package search

import "slices"

const (
	// Neighboring segments merge when together they are mergeFactor times the largest of them, so a posting is rewritten a
	// logarithmic number of times.
	mergeFactor = 3
	// segmentSteps bounds the size of a merged segment, in multiples of the bytes of nodes in a full step. That also
	// bounds the work and memory of a step and of a later removal. The bound must fit mergeFactor segments of a full
	// step, which have about 3/8 of the size of their nodes.
	segmentSteps = 2
)

// mergeSegments merges runs of small segments up to maxBytes, and compacts the segments whose documents are mostly
// removed.
func (x *index) mergeSegments(maxBytes uint64) error {
	for end := 1; end <= len(x.segments); end++ {
		start := end
		if s := x.segments[end-1]; 2*s.removed > s.docs {
			start = end - 1
		}
		var sum, largest uint64
		for i := end - 1; i >= 0 && sum+x.segments[i].bytes <= maxBytes; i-- {
			sum, largest = sum+x.segments[i].bytes, max(largest, x.segments[i].bytes)
			if sum >= mergeFactor*largest {
				start = i
			}
		}
		if start < end {
			if err := x.merge(start, end); err != nil {
				return err
			}
			end = start // the result may complete another run
		}
	}
	return nil
}

// merge replaces the segments [start, end) by one segment without the removed documents. If no document remains, it
// only deletes the segments.
func (x *index) merge(start, end int) error {
	var docs []document
	var sources []*mergeSource
	size := uint64(0)
	for i, s := range x.segments[start:end] {
		source := &mergeSource{segment: s}
		for doc := range int(s.docs) {
			d, err := x.document(ref{start + i, doc})
			if err != nil {
				return err
			}
			source.renumber = append(source.renumber, int32(len(docs)))
			if d.nodeType != 0 {
				docs = append(docs, d)
			}
		}
		if s.removed < s.docs {
			sources, size = append(sources, source), size+s.bytes
		}
	}
	lists, err := x.mergeLists(sources, make([]byte, 0, size))
	if err != nil {
		return err
	}
	for _, s := range x.segments[start:end] {
		x.deleteSegment(s)
	}
	x.segments = slices.Delete(x.segments, start, end)
	if len(docs) == 0 {
		return nil
	}
	merged, err := x.writeSegment(docs, lists)
	x.segments = slices.Insert(x.segments, start, merged)
	return err
}

func (x *index) deleteSegment(s *segment) {
	for bucket := range 1 << s.bits {
		x.tx.Delete(kindPostings, s.key(bucket))
	}
	for page := range s.docPages() {
		x.tx.Delete(kindDocs, s.key(page))
	}
	x.tx.Delete(kindHead, s.key(0))
}

// mergeSource reads the lists of a segment in order of term, one page at a time.
type mergeSource struct {
	segment  *segment
	renumber []int32
	// list is the current list, which is empty once the segment is exhausted. rest is the remainder of the list's page,
	// and bucket is the next page.
	list   list
	rest   []byte
	bucket int
}

func (x *index) advance(s *mergeSource) (err error) {
	for ; len(s.rest) == 0 && s.bucket < 1<<s.segment.bits; s.bucket++ {
		if s.rest, err = x.tx.Get(kindPostings, s.segment.key(s.bucket)); err != nil {
			return err
		}
	}
	s.list = (list{})
	if len(s.rest) > 0 {
		s.list, s.rest, err = cutList(s.rest)
	}
	return err
}

// mergeLists appends the encoded lists of the sources to lists, one for each term.
func (x *index) mergeLists(sources []*mergeSource, lists []byte) ([]byte, error) {
	for _, s := range sources {
		if err := x.advance(s); err != nil {
			return nil, err
		}
	}
	var postings []posting
	var merged list
	for {
		var next list
		for _, s := range sources {
			if s.list.docs > 0 && (next.docs == 0 || s.list.term < next.term) {
				next = s.list
			}
		}
		if next.docs == 0 {
			return lists, nil
		}
		postings = postings[:0]
		for _, s := range sources {
			if s.list.docs == 0 || s.list.term != next.term {
				continue
			}
			from := len(postings)
			postings = s.list.decode(postings)
			for j := from; j < len(postings); j++ {
				postings[j].doc = s.renumber[postings[j].doc]
			}
			if err := x.advance(s); err != nil {
				return nil, err
			}
		}
		merged = encodeList(next.term, postings, merged.data)
		lists = merged.appendTo(lists)
	}
}
