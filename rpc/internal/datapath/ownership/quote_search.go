package ownership

// This file reads a tenant's records once for the quotes of several subjects. It uses no index: the search index has no
// spans, and is slower for a large user.

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// maxReadArchives bounds the archives of others that are read for one subject.
	maxReadArchives = 2000
	// recordsPerCheck is how often a scan looks at its context and its deadline.
	recordsPerCheck = 256
)

// A QuoteSearch finds the records that quote subjects, whoever sent them and whomever they name.
type QuoteSearch struct {
	// ReadArchive visits the nodes of an archived session that is no subject's.
	ReadArchive func(*logpb.ArchiveState, func(*pb.Node)) error
	// Deadline, if not zero, ends the search early.
	Deadline time.Time
}

// Run adds the quotes to the findings of each subject, with the action Review. All must be results of [Find] in st. It
// reports whether it has read all records before the deadline. Subjects share a scan as far as their phrases fit in memory.
func (s QuoteSearch) Run(ctx context.Context, st *txn.Snapshot, subjects ...*Findings) (complete bool, _ error) {
	for len(subjects) > 0 {
		scan := newQuoteScan(s, st)
		for len(subjects) > 0 && scan.phraseCount < maxPhrases {
			scan.addSubject(newQuoteFinder(subjects[0].finder))
			subjects = subjects[1:]
		}
		if err := scan.run(ctx); err != nil || scan.isLate {
			return false, err
		}
	}
	return true, nil
}

type quoteScan struct {
	QuoteSearch
	// reader reads the sessions of candidates, and keeps the first error.
	reader      *finder
	subjects    []*quoteFinder
	phraseCount int
	// rare has the subjects for which a phrase is rare. filter has at least its keys.
	rare   map[uint64][]*quoteFinder
	filter phraseFilter
	// sessions caches the sessions by position, and users numbers the digests of users.
	sessions map[graph.Position]*session
	users    map[string]uint16
	// hashes has the phrases of the current record.
	hashes  []uint64
	records int
	isLate  bool
}

func newQuoteScan(s QuoteSearch, st *txn.Snapshot) *quoteScan {
	return &quoteScan{
		QuoteSearch: s, reader: newFinder(st, Subject{}), rare: map[uint64][]*quoteFinder{},
		sessions: map[graph.Position]*session{0: {}}, users: map[string]uint16{},
	}
}

func (s *quoteScan) addSubject(q *quoteFinder) {
	s.subjects = append(s.subjects, q)
	s.phraseCount += len(q.phrases)
	for hash, p := range q.phrases {
		if !p.isCommon {
			s.rare[hash] = append(s.rare[hash], q)
		}
	}
}

func (s *quoteScan) run(ctx context.Context) error {
	s.filter = newPhraseFilter(s.rare)
	if near, far := s.periods(); len(near) > 0 {
		s.readPeriods(ctx, near)
		s.readArchives(ctx)
		s.readPeriods(ctx, far)
	}
	for _, q := range s.subjects {
		q.list()
		s.reader.ok(q.err)
	}
	return s.reader.err
}

// A period is an inclusive range of instants.
type period struct{ first, last int64 }

// periods returns the times within sameDay of a subject's message, where most quotes are, and all other times.
func (s *quoteScan) periods() (near, far []period) {
	var times []int64
	for _, q := range s.subjects {
		times = append(times, q.times...)
	}
	slices.Sort(times)
	next := int64(math.MinInt64)
	for _, t := range times {
		t = min(max(t, math.MinInt64+2*sameDay), math.MaxInt64-2*sameDay)
		if t-sameDay > next {
			far = append(far, period{next, t - sameDay - 1})
			near = append(near, period{first: t - sameDay})
		}
		near[len(near)-1].last = t + sameDay
		next = t + sameDay + 1
	}
	return near, append(far, period{next, math.MaxInt64})
}

// mustStop reports whether the scan has failed or is out of time.
func (s *quoteScan) mustStop(ctx context.Context) bool {
	s.isLate = !s.Deadline.IsZero() && time.Now().After(s.Deadline)
	return !s.reader.ok(ctx.Err()) || s.isLate
}

func (s *quoteScan) readPeriods(ctx context.Context, periods []period) {
	hasWords := map[pb.NodeType]bool{stored.CheckpointType: true, stored.BlobType: true}
	for _, k := range stored.Kinds() {
		hasWords[k.Type] = hasWords[k.Type] || len(k.Text) > 0
	}
	view := s.reader.st.Graph
	for _, p := range periods {
		for e, err := range view.Walk(graph.Walk{After: &p.first, Before: &p.last, OldestFirst: true}) {
			if !s.reader.ok(err) || s.isLate || s.records%recordsPerCheck == 0 && s.mustStop(ctx) {
				return
			}
			s.records++
			if s.records&(s.records-1) == 0 && s.records > recordsPerCheck { // drop the phrases that have become common
				s.filter = newPhraseFilter(s.rare)
			}
			if !hasWords[e.Type] {
				continue
			}
			if rec, exists, err := view.NodeAt(e.Position); s.reader.ok(err) && exists {
				s.readRecord(rec)
			}
		}
	}
}

// readRecord decodes a record only if it has a rare phrase, or is marked as a duplicate.
func (s *quoteScan) readRecord(rec graph.NodeRecord) {
	subjects := s.subjectsIn(rec.Wire)
	if len(subjects) == 0 && !bytes.Contains(rec.Wire, []byte(recorded.DuplicateMetadata)) {
		return
	}
	n, err := rec.Node()
	if !s.reader.ok(err) {
		return
	}
	in := s.sessionAt(rec.Session)
	s.compare(n, in, subjects)
	if n.Type == stored.SpanType {
		s.readSharers(n.Id, in)
	}
}

// readSharers reads the whole text of the spans that store only their difference from a span.
func (s *quoteScan) readSharers(baseID string, in *session) {
	d := s.reader.st.Draft()
	for n := range s.reader.each(stored.Lookup(s.reader.st.Graph, graph.SharersKey(baseID))) {
		if _, err := d.SpanTexts().Unshare(n.Node); s.reader.ok(err) && n.SessionId == in.id {
			s.compare(n.Node, in, s.subjectsIn(graph.Encode(n.Node)))
			s.readSharers(n.Id, in)
		}
	}
}

// readArchives reads the archived sessions without a user that began near a message of a subject.
func (s *quoteScan) readArchives(ctx context.Context) {
	st := s.reader.st
	for row, err := range st.Archives(st.Tenant, 0) {
		if !s.reader.ok(err) || s.mustStop(ctx) {
			return
		}
		if !stored.IsEvicted(row.State) {
			continue
		}
		n, err := stored.Decode(st.Graph.NodeAt(row.Session))
		if !s.reader.ok(err) || n.Node == nil {
			continue
		}
		readers := s.readersOf(n)
		if len(readers) == 0 {
			continue
		}
		in := s.sessionAt(row.Session)
		err = s.ReadArchive(row.State, func(member *pb.Node) {
			subjects := slices.DeleteFunc(s.subjectsIn(graph.Encode(member)), func(q *quoteFinder) bool { return !slices.Contains(readers, q) })
			s.compare(member, in, subjects)
		})
		if err != nil {
			for _, q := range readers {
				q.Unsearched++
			}
		}
	}
}

// readersOf returns the subjects for which the archive of a session is read. Those beyond their limit only count it.
func (s *quoteScan) readersOf(n stored.Node) (readers []*quoteFinder) {
	for _, q := range s.subjects {
		switch {
		case !q.wroteNear(timeOf(n.Node)) || q.ByID[n.Id] != nil || len(s.sessionAt(n.Record.Position).users) > 0:
		case q.archivesRead == maxReadArchives:
			q.Unsearched++
		default:
			q.archivesRead++
			readers = append(readers, q)
		}
	}
	return readers
}

// subjectsIn sets s.hashes, and returns the subjects that have a rare phrase in an encoded node.
func (s *quoteScan) subjectsIn(wire []byte) (subjects []*quoteFinder) {
	s.hashes = appendPhrases(s.hashes[:0], wire)
	for _, hash := range s.hashes {
		if !s.filter.mayHave(hash) {
			continue
		}
		for _, q := range s.rare[hash] {
			if !slices.Contains(subjects, q) {
				subjects = append(subjects, q)
			}
		}
	}
	return subjects
}

// compare gives the current record to some subjects, and to the one whose call it repeats.
func (s *quoteScan) compare(n *pb.Node, in *session, subjects []*quoteFinder) {
	c := candidate{Node: n, session: in, time: timeOf(n), user: s.numberOf(in.users)}
	if in.id == "" {
		c.user = s.numberOf(s.reader.usersOf(n))
	}
	if original := n.GetResponse().GetMetadata().GetCustom()[recorded.DuplicateMetadata]; original != "" {
		for _, q := range s.subjects {
			if q.Marks[string(recorded.CallMark(original))] {
				q.read(c, nil, true)
			}
		}
	}
	for _, q := range subjects {
		for _, hash := range q.read(c, s.hashes, false) {
			s.rare[hash] = slices.DeleteFunc(s.rare[hash], func(other *quoteFinder) bool { return other == q })
			if len(s.rare[hash]) == 0 {
				delete(s.rare, hash)
			}
		}
	}
}

// sessionAt returns the session at a position, or an empty one for a record outside sessions.
func (s *quoteScan) sessionAt(at graph.Position) *session {
	if s.sessions[at] == nil {
		n, err := stored.Decode(s.reader.st.Graph.NodeAt(at))
		s.sessions[at] = s.sessions[0]
		if s.reader.ok(err) && n.Node != nil {
			s.sessions[at] = s.reader.session(n.Id)
		}
	}
	return s.sessions[at]
}

// numberOf returns a number for a record's user, or 0. A collision only keeps a phrase rare.
func (s *quoteScan) numberOf(users subject.Users) uint16 {
	if len(users) == 0 {
		return 0
	}
	digest := slices.Min(slices.Collect(maps.Keys(users)))
	s.users[digest] = cmp.Or(s.users[digest], uint16(1+len(s.users)%math.MaxUint16)) // #nosec G115 -- the remainder fits
	return s.users[digest]
}
