package search

import (
	"bytes"
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An update or a removal rewrites the pages of its terms immediately. No term of the old text remains until a merge, so
// statistics are exact and an erasure does not need to force a merge.

// segmentEdits holds the edits of one step, by the index of their segment.
type segmentEdits map[int]*segmentEdit

type segmentEdit struct {
	docs map[int]document
	// postings replace the stored postings of the same term and document. A frequency of 0 removes the posting.
	postings map[term][]posting
	// purged are the documents that are removed from every list of the segment, without reading their old terms: the
	// chunks of their text are gone, or the step rewrites most of the segment's pages anyway.
	purged map[int32]bool
}

// bytesPerTerm estimates the number of distinct terms in a node from its size.
const bytesPerTerm = 16

// edit plans the replacement of a node's document, or its removal if after is nil.
func (w *writer) edit(edits segmentEdits, at graph.Position, before, after *pb.Node, now *store.NodeVersion) error {
	r, found, err := w.find(at)
	if err != nil || !found {
		return cmp.Or(err, errDamaged)
	}
	e := edits[r.segment]
	if e == nil {
		e = &segmentEdit{docs: map[int]document{}, postings: map[term][]posting{}, purged: map[int32]bool{}}
		edits[r.segment] = e
	}
	if _, planned := e.docs[r.doc]; planned { // the change of a chunk has already planned the same version
		return nil
	}
	// counts has the frequency of each term before and after.
	counts := map[term][2]frequency{}
	tally := func(side int) {
		for _, o := range w.occurrences {
			count := counts[o.term]
			count[side] = count[side].plus(o.frequency)
			counts[o.term] = count
		}
		w.occurrences = w.occurrences[:0]
	}
	w.occurrences = w.occurrences[:0]
	// With more terms than pages, one pass over the segment is cheaper than finding the terms of a removed text.
	pages := 1 << w.segments[r.segment].bits
	touchesMostPages := func() bool { return len(e.purged) > 0 || len(e.postings)+proto.Size(before)/bytesPerTerm > pages }
	isPassCheaper := after == nil && touchesMostPages()
	if before == nil || len(textAttachments(before)) > 0 || isPassCheaper {
		e.purged[int32(r.doc)] = true
	} else if w.occurrences, _, err = w.terms(w.occurrences, r.doc, before); err != nil {
		return err
	}
	tally(0)
	d := document{position: at}
	if after != nil {
		d, err = w.analyze(now.NodeRecord, r.doc, after)
		tally(1)
	}
	for t, count := range counts {
		if count[0] != count[1] {
			e.postings[t] = append(e.postings[t], posting{int32(r.doc), count[1]})
		}
	}
	e.docs[r.doc] = d
	return err
}

// editOwners reindexes the nodes whose text is partly in a chunk that was added or removed. An import may store a chunk
// after the node that refers to it.
func (w *writer) editOwners(edits segmentEdits, chunk *store.NodeVersion) error {
	n, err := chunk.Node()
	if err != nil {
		return err
	}
	return w.each(label("chunk", n.Id), func(r ref) error {
		d, err := w.document(r)
		if err != nil {
			return err
		}
		rec, ok, err := w.tx.View.NodeAt(d.position)
		if err != nil || !ok {
			return err
		}
		owner, err := rec.Node()
		if err != nil {
			return err
		}
		return w.edit(edits, d.position, nil, owner, &store.NodeVersion{NodeRecord: rec})
	})
}

// rewrite stores the edits of a segment.
func (x *index) rewrite(i int, e *segmentEdit) error {
	s := x.segments[i]
	head, pages := bytes.Clone(s.head), map[int][]byte{}
	for doc, d := range e.docs {
		old, err := x.document(ref{i, doc})
		if err != nil {
			return err
		}
		if old == d {
			continue
		}
		x.count(old, -1)
		x.count(d, 1)
		if d.nodeType == 0 {
			s.removed++
		} else {
			s.include(d.time)
		}
		n := doc / docsPerPage
		if pages[n] == nil {
			pages[n] = bytes.Clone(s.pages[n])
		}
		d.put(pages[n], head, doc)
	}
	for n, page := range pages {
		s.pages[n] = page
		x.tx.Set(kindDocs, s.key(n), page)
	}
	if !bytes.Equal(head, s.head) {
		s.head = head
		x.tx.Set(kindHead, s.key(0), head)
	}
	s.changeStamp()
	buckets := map[int][]term{}
	for t := range e.postings {
		buckets[s.bucket(t)] = append(buckets[s.bucket(t)], t)
	}
	for bucket := range 1 << s.bits {
		terms := buckets[bucket]
		mayChange := len(terms) > 0 || len(e.purged) > 0
		if hasLiveDocs := s.removed < s.docs; mayChange && hasLiveDocs {
			if err := x.rewriteBucket(s, bucket, terms, e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (x *index) rewriteBucket(s *segment, bucket int, edited []term, e *segmentEdit) error {
	old, err := x.tx.Get(kindPostings, s.key(bucket))
	if err != nil {
		return err
	}
	slices.Sort(edited)
	page := make([]byte, 0, len(old))
	var postings []posting
	var buffer []byte
	for rest := old; len(rest) > 0 || len(edited) > 0; {
		var l list
		var next []byte
		if len(rest) > 0 {
			if l, next, err = cutList(rest); err != nil {
				return err
			}
		}
		editSortsFirst := len(edited) > 0 && edited[0] < l.term
		if len(rest) == 0 || editSortsFirst { // a term that the segment does not have yet
			l, next = list{term: edited[0]}, rest
		}
		var changes []posting
		rest = next
		if len(edited) > 0 && edited[0] == l.term {
			changes, edited = e.postings[l.term], edited[1:]
		}
		if len(changes) > 0 || len(e.purged) > 0 {
			postings = slices.DeleteFunc(l.decode(postings[:0]), func(p posting) bool { return e.purged[p.doc] })
			l = encodeList(l.term, replacePostings(postings, changes), buffer)
			buffer = l.data
		}
		if l.docs > 0 {
			page = l.appendTo(page)
		}
	}
	s.bytes += uint64(len(page) - len(old))
	if bytes.Equal(page, old) {
		return nil
	}
	x.tx.Delete(kindPostings, s.key(bucket))
	if len(page) > 0 {
		x.tx.Set(kindPostings, s.key(bucket), page)
	}
	return nil
}

func byDoc(a, b posting) int { return int(a.doc - b.doc) }

func replacePostings(old, changes []posting) []posting {
	if len(changes) == 0 {
		return old
	}
	slices.SortFunc(changes, byDoc)
	out := make([]posting, 0, len(old)+len(changes))
	for _, c := range changes {
		i, found := slices.BinarySearchFunc(old, c, byDoc)
		out, old = append(out, old[:i]...), old[i:]
		if found {
			old = old[1:]
		}
		if c.frequency > 0 {
			out = append(out, c)
		}
	}
	return append(out, old...)
}
