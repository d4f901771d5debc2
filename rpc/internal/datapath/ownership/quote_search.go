package ownership

// This file reads a tenant's records once for the quotes of several subjects. It uses no index: the search index has no
// spans, and is slower for a large user.

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/admission"
)

const (
	// maxReadArchives bounds the archives of others that are read for one subject.
	maxReadArchives = 2000
	// recordsPerCheck is how often a scan looks at its context and its deadline.
	recordsPerCheck = 256
	// maxNearRecords bounds the records that a search with a deadline reads first.
	maxNearRecords    = 10_000
	maxCachedSessions = 256
	// minFilterPhrases is the least capacity of a scan's filter. A nearly empty one passes far fewer absent phrases.
	minFilterPhrases = 32 << 10
	// The quotes that a scan has found take up to one in quoteShare of its memory, and the phrases the rest.
	quoteShare = 8
)

// A QuoteSearch finds the records that quote subjects, whoever sent them and whomever they name.
type QuoteSearch struct {
	// ReadArchive visits the nodes of an archived session that is no subject's.
	ReadArchive func(*logpb.ArchiveState, func(*pb.Node)) error
	// Deadline, if not zero, ends the search early.
	Deadline time.Time
	// Memory bounds the search, which waits for its share. Halved makes it use only half of that bound.
	Memory *admission.HeavyWork
	Halved bool
}

// Run adds the quotes to the findings of each subject, with the action Review. All must be results of [Find] in st. It
// reports whether it has read all records before the deadline. Subjects share a scan as far as their phrases fit in memory.
func (s QuoteSearch) Run(ctx context.Context, st *txn.Snapshot, subjects ...*Findings) (complete bool, _ error) {
	limit := s.Memory.Limit()
	if s.Halved {
		limit /= 2
	}
	maxPhrases := (limit - limit/quoteShare) / phraseBytes
	var sizes []int
	for _, f := range subjects {
		sizes = append(sizes, min(f.finder.sizeOfWords(), maxPhrases))
	}
	for len(subjects) > 0 {
		count, phrases := 0, 0
		for ; count < len(subjects) && phrases+sizes[count] <= maxPhrases; count++ {
			phrases += sizes[count]
		}
		scan := newQuoteScan(s, st, limit/quoteShare)
		err := scan.run(ctx, subjects[:count], sizes[:count], phrases)
		if err != nil || scan.isPastDeadline {
			return false, err
		}
		subjects, sizes = subjects[count:], sizes[count:]
	}
	return true, nil
}

type quoteScan struct {
	QuoteSearch
	// reader reads the sessions of candidates, and keeps the first error.
	reader   *finder
	subjects []*quoteFinder
	// filter has at least the rare phrases of all subjects.
	filter phraseFilter
	// sessions caches the sessions by position.
	sessions map[graph.Position]*session
	// hasWords has the types of the records that can quote, and text the letters of the current record.
	hasWords map[pb.NodeType]bool
	text     letters
	records  int
	// sampledChunks has the sessions of the chunks that may hold a file of a subject, by the ids of the chunks.
	sampledChunks map[string]*session
	// quotesBytes is the memory of the subjects' quotes. isFull is true once it has no room for more.
	quotesBytes, maxQuotesBytes int
	isFull, isPastDeadline      bool
}

func newQuoteScan(s QuoteSearch, st *txn.Snapshot, maxQuotesBytes int) *quoteScan {
	hasWords := map[pb.NodeType]bool{stored.CheckpointType: true, stored.BlobType: true}
	for _, k := range stored.Kinds() {
		hasWords[k.Type] = hasWords[k.Type] || len(k.Text) > 0
	}
	return &quoteScan{
		QuoteSearch: s, reader: newFinder(st, Subject{}), sessions: map[graph.Position]*session{},
		hasWords: hasWords, maxQuotesBytes: maxQuotesBytes, sampledChunks: map[string]*session{},
	}
}

// run searches for some subjects. sizes has the capacity for the words of each, in phrases, and phrases is their sum.
func (s *quoteScan) run(ctx context.Context, subjects []*Findings, sizes []int, phrases int) error {
	release, err := s.reserve(ctx, phrases*phraseBytes+s.maxQuotesBytes)
	if err != nil || s.isPastDeadline {
		return err
	}
	defer release()
	for i, f := range subjects {
		s.subjects = append(s.subjects, &quoteFinder{finder: f.finder, words: f.finder.readWords(sizes[i]), files: fileReader{f.finder}.readFiles()})
	}
	s.hasWords[stored.MediaType] = s.hasFiles()
	s.filter = newPhraseFilter(max(phrases, minFilterPhrases))
	s.fillFilter()
	if phrases > 0 {
		alreadyRead := s.readNearRecords(ctx)
		s.readArchives(ctx)
		s.reader.ok(s.reader.st.Graph.EachNode(func(rec graph.NodeRecord, t pb.NodeType) bool {
			return alreadyRead[rec.Position] || s.readRecord(ctx, rec, t)
		}))
		s.readSampledChunks()
	}
	for _, q := range s.subjects {
		q.list()
		s.reader.ok(q.err)
	}
	return s.reader.err
}

// reserve waits for memory. If the deadline comes first, it sets s.isPastDeadline.
func (s *quoteScan) reserve(ctx context.Context, bytes int) (release func(), err error) {
	if s.Deadline.IsZero() {
		return s.Memory.Reserve(ctx, s.reader.st.Tenant, bytes)
	}
	waiting, cancel := context.WithDeadline(ctx, s.Deadline)
	defer cancel()
	release, err = s.Memory.Reserve(waiting, s.reader.st.Tenant, bytes)
	s.isPastDeadline = errors.Is(err, admission.ErrQueueFull) || errors.Is(err, context.DeadlineExceeded)
	if s.isPastDeadline {
		return nil, ctx.Err()
	}
	return release, err
}

func (s *quoteScan) fillFilter() {
	clear(s.filter)
	for _, q := range s.subjects {
		for i := range q.phrases {
			if p := &q.phrases[i]; !p.isCommon {
				s.filter.add(p.hash())
			}
		}
		for hash := range q.files.bySample {
			s.filter.add(hash)
		}
	}
}

// mustStop reports whether the scan has failed or is out of time.
func (s *quoteScan) mustStop(ctx context.Context) bool {
	s.isPastDeadline = !s.Deadline.IsZero() && time.Now().After(s.Deadline)
	return !s.reader.ok(ctx.Err()) || s.isPastDeadline
}

// readNearRecords reads the records near the times of the subjects' messages, where most quotes are, if the search may stop
// early. It returns their positions.
func (s *quoteScan) readNearRecords(ctx context.Context) map[graph.Position]bool {
	if s.Deadline.IsZero() {
		return nil
	}
	read := map[graph.Position]bool{}
	view := s.reader.st.Graph
	for _, q := range s.subjects {
		last := int64(math.MinInt64)
		for _, t := range q.times {
			t = min(max(t, math.MinInt64+2*nearTime), math.MaxInt64-2*nearTime) // the bounds must not overflow
			first := max(t-nearTime, last)
			last = t + nearTime
			for e, err := range view.Walk(graph.Walk{After: new(first + 1), Before: new(last), OldestFirst: true}) {
				if !s.reader.ok(err) || len(read) == maxNearRecords {
					return read
				}
				rec, exists, err := view.NodeAt(e.Position)
				isUnread := exists && !read[e.Position]
				if !s.reader.ok(err) || isUnread && !s.readRecord(ctx, rec, e.Type) {
					return read
				}
				read[e.Position] = true
			}
		}
	}
	return read
}

// readRecord decodes a record only if it has a rare phrase, or is marked as a duplicate. It reports whether the scan goes on.
func (s *quoteScan) readRecord(ctx context.Context, rec graph.NodeRecord, t pb.NodeType) bool {
	hasEnded := s.reader.err != nil || s.isPastDeadline
	if hasEnded || s.records%recordsPerCheck == 0 && s.mustStop(ctx) {
		return false
	}
	s.records++
	if s.records&(s.records-1) == 0 && s.records > recordsPerCheck { // at each power of two, drop the phrases that have become common
		s.fillFilter()
	}
	if !s.hasWords[t] {
		return true
	}
	var subjects []*quoteFinder
	if t != stored.MediaType { // an upload is known by its id
		subjects = s.subjectsIn(rec.Wire)
	}
	isDuplicate := t == stored.ResponseType && bytes.Contains(rec.Wire, []byte(recorded.DuplicateMetadata))
	if len(subjects) == 0 && !isDuplicate && t != stored.MediaType {
		return true
	}
	rec.Wire = bytes.Clone(rec.Wire)
	n, err := rec.Node()
	if !s.reader.ok(err) {
		return false
	}
	in := s.sessionAt(rec.Session)
	sent := sync.OnceValue(func() map[uint64]bool { return s.inputOf(n) })
	wasSent := func(hash uint64) bool { return sent()[hash] }
	s.compare(candidate{Node: n, session: in, position: rec.Position, wasSent: wasSent}, subjects)
	if n.Type == stored.SpanType && s.mayHaveFile() { // a file may begin in the text that it copies from another span
		_, err := s.reader.st.Draft().SpanTexts().Unshare(n)
		s.reader.ok(err)
	}
	s.readFilesOf(n, in)
	if n.Type == stored.SpanType {
		s.readSharers(n.Id, in)
	}
	return true
}

// inputOf returns at least the rare phrases in the input of an answer.
func (s *quoteScan) inputOf(answer *pb.Node) map[uint64]bool {
	nodes, err := record.Input(s.reader.st, answer)
	s.reader.ok(err)
	sent := map[uint64]bool{}
	var text letters
	for _, n := range nodes {
		text = text.read(graph.Encode(n))
		s.addRare(sent, text)
	}
	return sent
}

// addRare adds at least the rare phrases of a text to a set.
func (s *quoteScan) addRare(set map[uint64]bool, text letters) {
	for at := s.filter.next(text, 0); at < text.phraseCount(); at = s.filter.next(text, at+1) {
		set[text.hashAt(at)] = true
	}
}

// readSharers reads the whole text of the spans that store only their difference from a span.
func (s *quoteScan) readSharers(baseID string, in *session) {
	d := s.reader.st.Draft()
	for n := range s.reader.each(stored.Lookup(s.reader.st.Graph, graph.SharersKey(baseID))) {
		if _, err := d.SpanTexts().Unshare(n.Node); s.reader.ok(err) && n.SessionId == in.id {
			s.compare(candidate{Node: n.Node, session: in}, s.subjectsIn(graph.Encode(n.Node)))
			s.readFilesOf(n.Node, in)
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
		if len(readers) > 0 && s.readArchive(row.State, s.sessionAt(row.Session), readers) != nil {
			for _, q := range readers {
				q.Unsearched++
			}
		}
	}
}

// readArchive searches an archive for some subjects. It compares the answers last, because all other members count as their input.
func (s *quoteScan) readArchive(state *logpb.ArchiveState, in *session, readers []*quoteFinder) error {
	sent := map[uint64]bool{}
	readersIn := func(member *pb.Node) []*quoteFinder {
		return slices.DeleteFunc(s.subjectsIn(graph.Encode(member)), func(q *quoteFinder) bool { return !slices.Contains(readers, q) })
	}
	c := candidate{session: in, wasSent: func(hash uint64) bool { return sent[hash] }}
	var answers []*pb.Node
	compareFiles := withChunks(func(n *pb.Node, read stored.Source) { s.compareFiles(n, in, read, readers) })
	err := s.ReadArchive(state, func(member *pb.Node) {
		compareFiles(member)
		subjects := readersIn(member)
		if isAnswer(member) && len(subjects) > 0 {
			answers = append(answers, member)
			return
		}
		s.addRare(sent, s.text)
		c.Node = member
		s.compare(c, subjects)
	})
	for _, answer := range answers {
		c.Node = answer
		s.compare(c, readersIn(answer))
	}
	return err
}

// readersOf returns the subjects for which the archive of a session is read. Beyond maxReadArchives, it counts as unsearched.
func (s *quoteScan) readersOf(n stored.Node) (readers []*quoteFinder) {
	for _, q := range s.subjects {
		switch {
		case !q.wroteNear(timeOf(n.Node)), q.ByID[n.Id] != nil, len(s.sessionAt(n.Record.Position).users) > 0:
		case q.archivesRead == maxReadArchives:
			q.Unsearched++
		default:
			q.archivesRead++
			readers = append(readers, q)
		}
	}
	return readers
}

// subjectsIn sets s.text, and returns the subjects that have a rare phrase or a sample of a file in an encoded node.
func (s *quoteScan) subjectsIn(wire []byte) (subjects []*quoteFinder) {
	s.text = s.text.read(wire)
	for at := s.filter.next(s.text, 0); at < s.text.phraseCount() && len(subjects) < len(s.subjects); at = s.filter.next(s.text, at+1) {
		hash := s.text.hashAt(at)
		for _, q := range s.subjects {
			p := q.find(hash)
			isRare := p != nil && !p.isCommon || q.files.hasSample(hash)
			if isRare && !slices.Contains(subjects, q) {
				subjects = append(subjects, q)
			}
		}
	}
	return subjects
}

// compare keeps the current record for each subject that it quotes, and for the one whose call it duplicates.
func (s *quoteScan) compare(c candidate, subjects []*quoteFinder) {
	c.moment = momentOf(c.Node, c.session)
	c.speaker, c.hasUser = s.speakerOf(c)
	if original := c.GetResponse().GetMetadata().GetCustom()[recorded.DuplicateMetadata]; original != "" {
		c.speaker = 0
		for _, q := range s.subjects {
			if q.Marks[string(recorded.CallMark(original))] {
				s.keepQuote(q, c, nil, true)
			}
		}
	}
	for _, q := range subjects {
		s.keepQuote(q, c, s.text, false)
	}
}

// keepQuote keeps a record if it quotes a subject.
func (s *quoteScan) keepQuote(q *quoteFinder, c candidate, text letters, isSameCall bool) {
	if found, isQuote := q.read(c, text, isSameCall); isQuote {
		s.keep(q, found)
	}
}

// keep adds a quote. When the quotes fill their memory, it decides them early to free their runs. That can list too many, but
// misses none. When the decided ones fill the memory too, further quotes count as unsearched.
func (s *quoteScan) keep(q *quoteFinder, found quote) {
	if s.isFull {
		q.Unsearched++
		return
	}
	q.quotes = append(q.quotes, found)
	s.quotesBytes += found.bytes()
	if s.quotesBytes <= s.maxQuotesBytes {
		return
	}
	s.quotesBytes = 0
	for _, other := range s.subjects {
		other.decideQuotes()
		s.quotesBytes += len(other.quotes) * quoteBytes
	}
	s.isFull = s.quotesBytes > s.maxQuotesBytes-s.maxQuotesBytes/quoteShare
}

// sessionAt returns the session at a position, or an empty one for a record outside sessions.
func (s *quoteScan) sessionAt(at graph.Position) *session {
	if s.sessions[at] != nil {
		return s.sessions[at]
	}
	if len(s.sessions) == maxCachedSessions {
		clear(s.sessions)
		clear(s.reader.sessions)
	}
	s.sessions[at] = &session{}
	n, err := stored.Decode(s.reader.st.Graph.NodeAt(at))
	if s.reader.ok(err) && n.Node != nil {
		s.sessions[at] = s.reader.session(n.Id)
	}
	return s.sessions[at]
}

// speakerOf numbers the user of a record, or else its visitor: a session with a key, or an imported conversation. A collision
// only keeps a phrase rare.
func (s *quoteScan) speakerOf(c candidate) (speaker uint16, hasUser bool) {
	numberOf := func(name string) uint16 { return uint16(1 + crc32.ChecksumIEEE([]byte(name))%math.MaxUint16) }
	users := c.session.users
	if c.session.id == "" {
		users = s.reader.usersOf(c.Node)
	}
	switch {
	case len(users) > 0:
		return numberOf(slices.Min(slices.Collect(maps.Keys(users)))), true
	case len(c.session.GetRecording().GetSessionKeys()) > 0 || c.session.metadata[recorded.ImportFormatMetadata] != "":
		return numberOf(c.session.id), false
	default:
		return 0, false
	}
}
