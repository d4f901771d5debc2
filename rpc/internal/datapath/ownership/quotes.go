package ownership

// This file decides whether a record quotes a subject. The subject's words are only in memory, for the time of the search.

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// QuoteReason begins the reason of each finding that [QuoteSearch] adds.
const QuoteReason = receipt.QuoteReason

const besideQuoteReason = QuoteReason + " elsewhere in its trace"

// A record quotes the subject if it has:
//   - within nearTime, a whole message, or minRun distinctive phrases in a row;
//   - at any time, two whole distinctive messages, or a mark as the duplicate of a call of the subject;
//   - if it names no user, a whole message of minRun phrases within sameDay, or of minLateRun distinctive ones later.
const (
	minRun     = 24 - phraseLength + 1
	minLateRun = 48 - phraseLength + 1
	// nearTime is how far from a message the calls are that an application makes for it.
	nearTime = int64(2 * time.Minute)
	sameDay  = int64(24 * time.Hour)
	// commonUsers is how many other users make a phrase common, if they said it at other times than the subject.
	commonUsers = 3
	// maxPhrases bounds the phrases of one subject.
	maxPhrases = 2 << 20
)

// A message is a prompt or an answer of the subject.
type message struct {
	time        int64
	last        uint64
	phraseCount int
}

// A phrase is rare unless it is common. A rare one is distinctive unless it is old: a record had it before the subject.
type phrase struct {
	// message is the first that has it.
	message         int32
	isCommon, isOld bool
	// users has the numbers of the first other users who said it.
	users [commonUsers - 1]uint16
}

// A candidate is a record that a search has decoded.
type candidate struct {
	*pb.Node
	// session is empty for a record outside sessions.
	session *session
	time    int64
	// user numbers the record's user from 1, and is 0 if it names none.
	user uint16
}

// A quote is a record with runs of the subject's phrases. Its strength is known only when all records were read.
type quote struct {
	id, sessionID string
	kind          pb.NodeType
	time          int64
	hasUser       bool
	runs          [][]uint64
	// isSameCall is true if it reports a call of the subject again.
	isSameCall bool
}

// A quoteFinder has the words of one subject, and the records that may quote them.
type quoteFinder struct {
	*finder
	messages []message
	phrases  map[uint64]phrase
	// beginning has the messages by their first phrase.
	beginning map[uint64][]int32
	// times has the times of the subject's messages and sessions, in order.
	times  []int64
	quotes []quote
	// archivesRead counts the archives of others that were read for this subject.
	archivesRead int
}

func newQuoteFinder(f *finder) *quoteFinder {
	q := &quoteFinder{finder: f, phrases: map[uint64]phrase{}, beginning: map[uint64][]int32{}}
	var nodes []*pb.Node
	visit := func(n stored.Node) {
		switch n.Type {
		case stored.PromptType, stored.ResponseType, stored.MessageType, stored.SessionType:
			nodes = append(nodes, n.Node)
		default:
		}
	}
	for _, found := range f.All {
		switch {
		case found.Type != stored.SessionType || !found.Exported():
		case stored.IsEvicted(f.session(found.ID).archive):
			f.eachMember(f.session(found.ID), visit)
		default:
			for n := range f.members(f.session(found.ID), 0) {
				visit(n)
			}
		}
	}
	slices.SortStableFunc(nodes, func(a, b *pb.Node) int { return cmp.Compare(timeOf(a), timeOf(b)) })
	for _, n := range nodes {
		q.times = append(q.times, timeOf(n))
		q.addMessage(n)
	}
	return q
}

func timeOf(n *pb.Node) int64 {
	if at := stored.Span(n).GetStartTime(); at != nil {
		return at.AsTime().UnixNano()
	}
	return stored.Time(n)
}

func (q *quoteFinder) addMessage(n *pb.Node) {
	hashes := phrasesOf(cmp.Or(n.GetPrompt().GetContent(), n.GetResponse().GetContent(), n.GetRecording().GetText()))
	if len(hashes) == 0 {
		return
	}
	if len(q.phrases)+len(hashes) > maxPhrases {
		q.Unsearched++
		return
	}
	at := int32(len(q.messages)) // #nosec G115 -- a subject has far fewer messages
	q.messages = append(q.messages, message{timeOf(n), hashes[len(hashes)-1], len(hashes)})
	q.beginning[hashes[0]] = append(q.beginning[hashes[0]], at)
	isInstruction := n.Type == stored.MessageType // the application's words, also where a prompt repeats them
	for _, hash := range hashes {
		if _, known := q.phrases[hash]; !known {
			q.phrases[hash] = phrase{message: at, isCommon: isInstruction}
		}
	}
}

// wroteNear reports whether the subject wrote within nearTime of an instant.
func (q *quoteFinder) wroteNear(instant int64) bool {
	at, _ := slices.BinarySearch(q.times, instant-nearTime)
	return at < len(q.times) && q.times[at] <= instant+nearTime
}

// read notes what a record with some phrases shows about them, and keeps it if it may be a quote. It returns the phrases
// that have become common.
func (q *quoteFinder) read(c candidate, hashes []uint64, isSameCall bool) (common []uint64) {
	if q.erases(c.Id) || q.erases(c.session.id) || q.isNamed(c.session.metadata, c.session.digests...) {
		return nil
	}
	found := quote{id: c.Id, sessionID: c.session.id, kind: c.Type, time: c.time, hasUser: c.user != 0, isSameCall: isSameCall}
	for start, end := 0, 0; start < len(hashes); start = end + 1 {
		for end = start; end < len(hashes); end++ {
			p, known := q.phrases[hashes[end]]
			if !known {
				break
			}
			if !p.isCommon && q.countUse(hashes[end], p, c) {
				common = append(common, hashes[end])
			}
		}
		if run := hashes[start:end]; len(run) > 0 && q.mayBeQuote(run, c.Node) {
			found.runs = append(found.runs, slices.Clone(run))
		}
	}
	if len(found.runs) > 0 || isSameCall {
		q.quotes = append(q.quotes, found)
	}
	return common
}

// countUse notes that a record has a rare phrase, and reports whether that makes the phrase common.
func (q *quoteFinder) countUse(hash uint64, p phrase, c candidate) bool {
	said := q.messages[p.message].time
	p.isOld = p.isOld || c.time < said-nearTime
	isAtOtherTime := max(c.time-said, said-c.time) > nearTime
	if c.user != 0 && isAtOtherTime && !slices.Contains(p.users[:], c.user) {
		free := slices.Index(p.users[:], 0)
		p.isCommon = free < 0
		if !p.isCommon {
			p.users[free] = c.user
		}
	}
	q.phrases[hash] = p
	return p.isCommon
}

// mayBeQuote reports whether a run is long enough. Two prompts that only begin alike have the same template.
func (q *quoteFinder) mayBeQuote(run []uint64, in *pb.Node) bool {
	for range q.wholeIn(run) {
		return true
	}
	if len(run) < minRun || !slices.ContainsFunc(run, func(hash uint64) bool { return !q.phrases[hash].isOld }) {
		return false
	}
	if q.beginning[run[0]] == nil {
		return true
	}
	own := phrasesOf(in.GetPrompt().GetContent())
	return len(own) <= len(run) || own[0] != run[0]
}

// wholeIn yields the messages that a run has whole, each with its part of the run.
func (q *quoteFinder) wholeIn(run []uint64) iter.Seq2[message, []uint64] {
	return func(yield func(message, []uint64) bool) {
		for i, hash := range run {
			for _, at := range q.beginning[hash] {
				m := q.messages[at]
				if end := i + m.phraseCount; end <= len(run) && run[end-1] == m.last && !yield(m, run[i:end]) {
					return
				}
			}
		}
	}
}

// count returns how many phrases of a run are rare, how many of those are distinctive, and how many of those the subject
// said near an instant.
func (q *quoteFinder) count(run []uint64, instant int64) (rare, distinctive, near int) {
	for _, hash := range run {
		p := q.phrases[hash]
		if p.isCommon {
			continue
		}
		rare++
		if p.isOld {
			continue
		}
		distinctive++
		if instant <= q.messages[p.message].time+nearTime {
			near++
		}
	}
	return rare, distinctive, near
}

// isQuote applies the rules above minRun.
func (q *quoteFinder) isQuote(found quote) bool {
	whole := map[uint64]bool{}
	for _, run := range found.runs {
		if _, _, near := q.count(run, found.time); near >= minRun {
			return true
		}
		for m, part := range q.wholeIn(run) {
			rare, distinctive, near := q.count(part, found.time)
			apart := max(found.time-m.time, m.time-found.time)
			isNear := near > 0 || rare > 0 && apart <= nearTime
			isLong := rare >= minRun && apart <= sameDay || distinctive >= minLateRun
			if isNear || isLong && !found.hasUser {
				return true
			}
			if distinctive >= minRun {
				whole[part[0]] = true
			}
		}
	}
	return len(whole) > 1 || found.isSameCall
}

// list adds each record that quotes the subject for review. It erases none, because a match is a guess.
func (q *quoteFinder) list() {
	bySession := map[string]map[string]bool{}
	for _, found := range q.quotes {
		switch {
		case q.ByID[found.id] != nil || !q.isQuote(found):
		case found.kind == stored.ScoreType && found.sessionID != "":
			q.listScore(found.id, q.session(found.sessionID))
		case q.ByID[found.sessionID] != nil:
		case found.sessionID == "":
			isTenants := stored.KindOf(found.kind).Subjects == stored.NoSubjects
			q.add(Finding{ID: found.id, Type: found.kind, Action: Review, Reason: QuoteReason, Mixed: isTenants})
		default:
			insert(bySession, found.sessionID, found.id)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(bySession)) {
		q.listMembers(q.session(id), bySession[id])
	}
}

// listScore lists a score by itself, unless an archive has it.
func (q *quoteFinder) listScore(id string, s *session) {
	if s.archive.GetArchiveId() == "" {
		q.add(Finding{ID: id, Type: stored.ScoreType, SessionID: s.id, SourceID: s.id, Action: Review, Reason: QuoteReason})
	} else if q.ByID[s.id] == nil {
		q.reviewShared(s, QuoteReason)
	}
}

// listMembers lists the calls and spans of a session that have some quotes. If their removal would leave one, also in an
// archive, it lists the session.
func (q *quoteFinder) listMembers(s *session, quotes map[string]bool) {
	readers, err := record.Readers(q.st, s.id, quotes)
	q.ok(err)
	for _, id := range readers {
		quotes[id] = true
	}
	work := q.quotingWork(s, quotes)
	ids := map[string]bool{}
	for _, found := range work {
		ids[found.ID] = true
	}
	removed, err := record.Exclusive(q.st, s.id, ids)
	q.ok(err)
	for _, n := range removed {
		delete(quotes, n.Id)
	}
	if len(quotes) > 0 || s.archive.GetArchiveId() != "" {
		q.review(s, QuoteReason)
		return
	}
	slices.SortFunc(work, func(a, b Finding) int { return strings.Compare(a.ID, b.ID) })
	for _, found := range work {
		q.add(found)
	}
	scoreFinder{q.finder}.listConversationScores(s)
}

// quotingWork returns the calls and spans of a session that have some quotes. If a trace has such a call, and no call with
// another prompt, all of it was made for the same words. Its other members, such as tool runs, are then returned too.
func (q *quoteFinder) quotingWork(s *session, quotes map[string]bool) (work []Finding) {
	otherPrompts := map[string]bool{}
	for n := range q.members(s, stored.PromptType) {
		otherPrompts[n.Id] = !quotes[n.Id] && n.GetPrompt().GetContent() != ""
	}
	rest := map[string][]Finding{}
	hasQuote, hasOtherPrompt := map[string]bool{}, map[string]bool{}
	for n := range q.members(s, stored.ResponseType, stored.SpanType) {
		found := Finding{ID: n.Id, Type: n.Type, SessionID: s.id, SourceID: s.id, Action: Review, Reason: QuoteReason}
		trace, prompt := stored.TraceID(n.Node), n.GetResponse().GetPromptId()
		switch {
		case n.Recording.GetInferred():
		case quotes[n.Id] || quotes[prompt]:
			work = append(work, found)
			hasQuote[trace] = hasQuote[trace] || n.Type == stored.ResponseType
		case !isWork(n.Node):
		case otherPrompts[prompt]:
			hasOtherPrompt[trace] = true
		default:
			found.Reason = besideQuoteReason
			rest[trace] = append(rest[trace], found)
		}
	}
	for trace, members := range rest {
		if trace != "" && hasQuote[trace] && !hasOtherPrompt[trace] {
			work = append(work, members...)
		}
	}
	return work
}
