package search

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"sort"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// The kinds of derived rows. DESIGN.md has their formats.
const (
	kindDirectory = 0x01
	kindHead      = 0x02 // segment
	kindDocs      = 0x03 // segment, page
	kindPostings  = 0x04 // segment, bucket
	kindName      = 0x05 // name, and the position of an agent or 0
	lastKind      = 0x1f
)

const (
	docsPerPage = 128
	docBytes    = 36
	// headBytes is the size of a document in the head: its length and its type.
	headBytes = 3
	// bucketBytes is the size from which a segment gets twice as many pages of postings.
	bucketBytes = 4 << 10
)

var (
	errDamaged = fmt.Errorf("search index: %w", store.ErrDamaged)
	le         = binary.LittleEndian
)

// A segment indexes the nodes of a range of positions, which it numbers from 0.
type segment struct {
	id    uint64
	first graph.Position
	// docs includes the removed documents, which keep their number until a merge.
	docs, removed uint64
	bytes         uint64
	// bits is how many high bits of a term select its page of postings.
	bits uint64
	// earliest and latest bound the times of the documents, including the removed ones.
	earliest, latest int64

	head  []byte   // loaded on demand
	pages [][]byte // of documents, loaded on demand
	// buckets, if not nil, keeps the pages of postings that were read.
	buckets map[int][]byte
}

func (s *segment) key(page int) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(make([]byte, 0, 12), s.id), uint32(page))
}

func (s *segment) include(time int64) {
	s.earliest, s.latest = min(s.earliest, time), max(s.latest, time)
}

func (s *segment) bucket(t term) int { return int(t >> (64 - s.bits)) }

func (s *segment) docPages() int { return (int(s.docs) + docsPerPage - 1) / docsPerPage }

// length and nodeType require that the segment's head is loaded. The type of a removed document is 0.
func (s *segment) length(doc int) int           { return int(le.Uint16(s.head[doc*headBytes:])) }
func (s *segment) nodeType(doc int) pb.NodeType { return pb.NodeType(s.head[doc*headBytes+2]) }

// A document is what the index knows of a node besides its terms.
type document struct {
	position, session graph.Position
	time              int64
	// actor is the agent of a prompt or response, and the response of a tool invocation.
	actor graph.Position
	// speaker is the speakerHash of the speaker's name, or 0 if there is no name.
	speaker uint32
	// length counts the words that are not stop words. It is at least 1 if there is any word.
	length   int
	nodeType pb.NodeType
}

// put writes a document into its page and into the head.
func (d document) put(page, head []byte, doc int) {
	b := page[doc%docsPerPage*docBytes:][:0]
	b = le.AppendUint64(le.AppendUint64(b, uint64(d.position)), uint64(d.session))
	le.AppendUint32(le.AppendUint64(le.AppendUint64(b, uint64(d.time)), uint64(d.actor)), d.speaker)
	le.PutUint16(head[doc*headBytes:], uint16(d.length))
	head[doc*headBytes+2] = byte(d.nodeType)
}

// index is the search index of one tenant in one state.
type index struct {
	tx *derived.Tx
	// texts counts the documents that have words, and length counts their words. lastID is the id of the newest
	// segment.
	texts, length, sessions, lastID uint64
	// segments are in order of position.
	segments []*segment
	// counts is nil if no counts are cached. generation is that of the rows.
	counts     *CountCache
	generation derived.Generation
	// own, unless it is nil, has the only documents of each segment that postings list. Their counts are still those of
	// the whole index.
	own [][]posting
	// listed is the last result of listOwnDocuments.
	listed ownDocuments
	// unrestricted is [Service.Unrestricted].
	unrestricted bool
}

func appendUvarints(b []byte, values ...uint64) []byte {
	for _, v := range values {
		b = binary.AppendUvarint(b, v)
	}
	return b
}

// readUvarints returns the rest of b, or nil if it is too short.
func readUvarints(b []byte, into ...*uint64) []byte {
	for _, v := range into {
		var n int
		*v, n = binary.Uvarint(b)
		if n <= 0 {
			return nil
		}
		b = b[n:]
	}
	return b
}

func openIndex(tx *derived.Tx) (*index, error) {
	x := &index{tx: tx}
	b, err := tx.Get(kindDirectory, nil)
	if err != nil || b == nil {
		return x, err
	}
	for b = readUvarints(b, &x.texts, &x.length, &x.sessions, &x.lastID); len(b) > 0; {
		s := &segment{}
		var earliest, latest uint64
		b = readUvarints(b, &s.id, (*uint64)(&s.first), &s.docs, &s.removed, &s.bytes, &s.bits, &earliest, &latest)
		s.earliest, s.latest = int64(earliest), int64(latest)
		x.segments = append(x.segments, s)
	}
	if b == nil {
		return nil, errDamaged
	}
	return x, nil
}

func (x *index) saveDirectory() {
	if len(x.segments) == 0 {
		x.tx.Delete(kindDirectory, nil)
		return
	}
	b := appendUvarints(nil, x.texts, x.length, x.sessions, x.lastID)
	for _, s := range x.segments {
		b = appendUvarints(b, s.id, uint64(s.first), s.docs, s.removed, s.bytes, s.bits, uint64(s.earliest), uint64(s.latest))
	}
	x.tx.Set(kindDirectory, nil, b)
}

// loadHead loads the length and type of every document, and the first position of each page.
func (x *index) loadHead(s *segment) (err error) {
	if s.head != nil {
		return nil
	}
	s.head, err = x.tx.Get(kindHead, s.key(0))
	wantBytes := int(s.docs)*headBytes + s.docPages()*8
	if err == nil && len(s.head) != wantBytes {
		err = errDamaged
	}
	s.pages = make([][]byte, s.docPages())
	return err
}

func (x *index) docPage(s *segment, page int) (b []byte, err error) {
	if err := x.loadHead(s); err != nil || s.pages[page] != nil {
		return s.pages[page], err
	}
	b, err = x.tx.Get(kindDocs, s.key(page))
	docsInPage := min(int(s.docs)-page*docsPerPage, docsPerPage)
	if err == nil && len(b) != docsInPage*docBytes {
		return nil, errDamaged
	}
	s.pages[page] = b
	return b, err
}

func (x *index) postingsPage(s *segment, bucket int) ([]byte, error) {
	if page, known := s.buckets[bucket]; known {
		return page, nil
	}
	page, err := x.tx.Get(kindPostings, s.key(bucket))
	if err == nil && s.buckets != nil {
		s.buckets[bucket] = page
	}
	return page, err
}

// A ref locates a document. Refs sort as positions do.
type ref struct{ segment, doc int }

func (r ref) compare(o ref) int { return cmp.Or(r.segment-o.segment, r.doc-o.doc) }

func (x *index) document(r ref) (document, error) {
	s := x.segments[r.segment]
	page, err := x.docPage(s, r.doc/docsPerPage)
	if err != nil {
		return document{}, err
	}
	b := page[r.doc%docsPerPage*docBytes:]
	return document{
		position: graph.Position(le.Uint64(b)), session: graph.Position(le.Uint64(b[8:])), time: int64(le.Uint64(b[16:])),
		actor: graph.Position(le.Uint64(b[24:])), speaker: le.Uint32(b[32:]), length: s.length(r.doc), nodeType: s.nodeType(r.doc),
	}, nil
}

// find returns the document of a node.
func (x *index) find(at graph.Position) (r ref, found bool, err error) {
	r.segment = sort.Search(len(x.segments), func(i int) bool { return x.segments[i].first > at }) - 1
	if r.segment < 0 {
		return r, false, nil
	}
	s := x.segments[r.segment]
	if err := x.loadHead(s); err != nil {
		return r, false, err
	}
	last := func(b []byte, stride int) int {
		return sort.Search(len(b)/stride, func(i int) bool { return le.Uint64(b[i*stride:]) > uint64(at) }) - 1
	}
	n := last(s.head[s.docs*headBytes:], 8)
	page, err := x.docPage(s, n)
	if err != nil {
		return r, false, err
	}
	i := last(page, docBytes)
	r.doc = n*docsPerPage + i
	return r, le.Uint64(page[i*docBytes:]) == uint64(at) && s.nodeType(r.doc) != 0, nil
}

// writeSegment stores documents, and their encoded lists in order of term, as a new segment.
func (x *index) writeSegment(docs []document, lists []byte) (*segment, error) {
	x.lastID++
	s := &segment{id: x.lastID, first: docs[0].position, docs: uint64(len(docs)), earliest: docs[0].time, latest: docs[0].time}
	for _, d := range docs {
		s.include(d.time)
	}
	head := make([]byte, len(docs)*headBytes)
	for n := range s.docPages() {
		first := n * docsPerPage
		page := make([]byte, min(len(docs)-first, docsPerPage)*docBytes)
		for i := range len(page) / docBytes {
			docs[first+i].put(page, head, first+i)
		}
		x.tx.Set(kindDocs, s.key(n), page)
		head = le.AppendUint64(head, uint64(docs[first].position))
	}
	x.tx.Set(kindHead, s.key(0), head)
	s.bytes = uint64(len(head) + len(docs)*docBytes + len(lists))
	for len(lists)>>s.bits > bucketBytes {
		s.bits++
	}
	bucket := 0
	for rest := lists; len(rest) > 0; {
		l, next, err := cutList(rest)
		if err != nil {
			return nil, err
		}
		if page := lists[:len(lists)-len(rest)]; len(page) > 0 && s.bucket(l.term) != bucket {
			x.tx.Set(kindPostings, s.key(bucket), page)
			lists = rest
		}
		bucket, rest = s.bucket(l.term), next
	}
	if len(lists) > 0 {
		x.tx.Set(kindPostings, s.key(bucket), lists)
	}
	return s, nil
}

// each calls fn with the documents that have a term, in order.
func (x *index) each(t term, fn func(ref) error) error {
	for i, s := range x.segments {
		l, err := x.list(s, t)
		if err != nil {
			return err
		}
		for _, p := range l.decode(nil) {
			if err := fn(ref{i, int(p.doc)}); err != nil {
				return err
			}
		}
	}
	return nil
}
