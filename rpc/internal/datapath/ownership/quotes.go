package ownership

// This file decides whether a record quotes a subject. Her words may also be those of many others: a request for a title of "My
// landlord in Coimbra kept the deposit" quotes her, but a visitor who got the same stock answer does not.

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// QuoteReason begins the reason of each finding that [QuoteSearch] adds.
const QuoteReason = receipt.QuoteReason

const besideQuoteReason = QuoteReason + " elsewhere in its trace"

const (
	// minRun and minLateRun are the phrases in 24 and in 48 letters.
	minRun     = 24 - phraseLength + 1
	minLateRun = 48 - phraseLength + 1
	// nearTime is how far from a message the calls are that an application makes for it.
	nearTime = int64(2 * time.Minute)
	sameDay  = int64(24 * time.Hour)
	// commonSpeakers is how many others make a phrase common. See [candidate.isSpeakerOf].
	commonSpeakers = 3
	// quoteBytes is the memory of a quote without its runs, and runBytes that of each phrase in them.
	quoteBytes = 256
	runBytes   = 8
)

// A candidate is a record that a search has decoded.
type candidate struct {
	*pb.Node
	moment
	// session is empty for a record outside sessions.
	session *session
	// speaker is a number for the record's user or, without hasUser, for the conversation of a visitor. It is 0 for others.
	speaker uint16
	hasUser bool
	// wasSent reports whether the input of an answer has a phrase.
	wasSent func(hash uint64) bool
	// position is 0 for a member of an archive.
	position graph.Position
	// isSameExchange is true for a prompt that is a message of the subject, and that got an answer of hers too.
	isSameExchange bool
}

// isSpeakerOf reports whether a record with a phrase shows that its user or visitor did not get it from the subject. The
// calls that an application makes for her may have users and keys of their own, follow much later, and repeat their input.
func (c candidate) isSpeakerOf(p *phrase, said moment) bool {
	if c.isWellBefore(said) || c.hasUser && !c.isWithin(nearTime, said) {
		return true
	}
	if c.isSameExchange && (c.isUndated || said.isUndated) { // no time can show who asked first
		return true
	}
	return isAnswer(c.Node) && !c.wasSent(p.hash())
}

func isAnswer(n *pb.Node) bool { return n.Type == stored.ResponseType && !n.Recording.GetInferred() }

// A run is a sequence of the subject's phrases in a record.
type run []*phrase

// A quote is a record with runs of the subject's phrases. Each record that is read later can only weaken it.
type quote struct {
	id, sessionID string
	kind          pb.NodeType
	moment
	hasUser bool
	// addsWords is true if its text is longer than each of its runs.
	addsWords bool
	// isWhole is true if it has a whole message or call of the subject.
	isWhole bool
	runs    []run
	files   []*file
	// exchange has the phrases of the prompt and the answer of a duplicate, if all of them are the subject's.
	exchange run
	// isCertain is true for a duplicate without an exchange, and for a quote that was decided before all records were read.
	isCertain bool
}

func (found quote) bytes() int {
	bytes := quoteBytes + runBytes*(len(found.exchange)+len(found.files))
	for _, r := range found.runs {
		bytes += runBytes * len(r)
	}
	return bytes
}

// A quoteFinder has the words of one subject, and the records that may quote them.
type quoteFinder struct {
	*finder
	words
	files  fileSet
	quotes []quote
	// archivesRead counts the archives of others that were read for this subject.
	archivesRead int
}

// owns reports whether the erasure takes a record anyway, or its session names the subject.
func (q *quoteFinder) owns(c candidate) bool {
	return q.erases(c.Id) || q.erases(c.session.id) || q.isNamed(c.session.metadata, c.session.digests...)
}

// read notes what a record with some letters shows about the subject's phrases, and reports whether it is a quote so far.
func (q *quoteFinder) read(c candidate, text letters, isSameCall bool) (quote, bool) {
	if q.owns(c) {
		return quote{}, false
	}
	found := quote{id: c.Id, sessionID: c.session.id, kind: c.Type, moment: c.moment, hasUser: c.hasUser}
	own := lettersOf(textOf(c.Node))
	if isSameCall {
		found.exchange = q.phrasesOf(lettersOf(textOf(q.node(c.GetResponse().PromptId).Node)), own)
		found.isCertain = found.exchange == nil
	}
	isSpoken := c.Type == stored.PromptType && c.speaker != 0
	c.isSameExchange = isSpoken && q.hasMessage(own) && q.gotAnswerOfSubject(c, own)
	found.isWhole = isSameCall
	found.addsWords = true
	for at := q.filter.next(text, 0); at < text.phraseCount(); at = q.filter.next(text, at+1) {
		r := q.runAt(text, at)
		for _, p := range r {
			q.countUse(p, c)
		}
		at += len(r)
		if len(r) > 0 && q.mayBeQuote(r, c.Type, own) {
			found.runs = append(found.runs, slices.Clone(r))
			found.isWhole = found.isWhole || q.hasWhole(r)
			found.addsWords = found.addsWords && own.phraseCount() > len(r)
		}
	}
	return found, q.isQuote(found)
}

// runAt returns the subject's phrases that a text has in a row from a letter on.
func (q *quoteFinder) runAt(text letters, from int) (r run) {
	for at := from; at < text.phraseCount(); at++ {
		p := q.find(text.hashAt(at))
		if p == nil {
			break
		}
		r = append(r, p)
	}
	return r
}

// phrasesOf returns all phrases of some texts, or nil if one of them is too short or not the subject's.
func (q *quoteFinder) phrasesOf(texts ...letters) (all run) {
	for _, text := range texts {
		r := q.runAt(text, 0)
		if len(r) == 0 || len(r) < text.phraseCount() {
			return nil
		}
		all = append(all, r...)
	}
	return all
}

// gotAnswerOfSubject reports whether the answer to a prompt with some letters is another long message of the subject.
func (q *quoteFinder) gotAnswerOfSubject(prompt candidate, own letters) bool {
	if prompt.position == 0 {
		return false
	}
	for e, err := range q.st.Graph.Edges(graph.EdgeWalk{Node: prompt.position, Incoming: true, Type: pb.EdgeType_EDGE_TYPE_RESPONDS_TO}) {
		if !q.ok(err) {
			return false
		}
		n, err := stored.Decode(q.st.Graph.NodeAt(e.From))
		answer := lettersOf(textOf(n.Node))
		isDistinct := answer.phraseCount() >= minRun && !slices.Equal(answer, own)
		isReply := q.ok(err) && isAnswer(n.Node)
		if isReply && isDistinct && q.hasMessage(answer) {
			return true
		}
	}
	return false
}

// countUse notes that a record has a phrase, which may make the phrase old or common.
func (q *quoteFinder) countUse(p *phrase, c candidate) {
	said := q.messages[p.message].moment
	p.isOld = p.isOld || c.isWellBefore(said)
	isNewSpeaker := c.speaker != 0 && !slices.Contains(p.speakers[:], c.speaker)
	if p.isCommon || !isNewSpeaker || !c.isSpeakerOf(p, said) {
		return
	}
	p.isCommon = !p.speakers.add(c.speaker)
}

// mayBeQuote reports whether a run in a record with a text is long enough. Two prompts that only begin alike have the same
// template.
func (q *quoteFinder) mayBeQuote(r run, kind pb.NodeType, own letters) bool {
	if q.hasWhole(r) {
		return true
	}
	if len(r) < minRun || !slices.ContainsFunc(r, func(p *phrase) bool { return !p.isOld }) {
		return false
	}
	isLongerPrompt := kind == stored.PromptType && own.phraseCount() > len(r)
	beginsAlike := isLongerPrompt && q.beginning[r[0].hash()] != nil && own.hashAt(0) == r[0].hash()
	return !beginsAlike
}

// hasWhole reports whether a run has a whole message that is not common.
func (q *quoteFinder) hasWhole(r run) bool {
	for _, part := range q.wholeIn(r) {
		if slices.ContainsFunc(part, func(p *phrase) bool { return !p.isCommon }) {
			return true
		}
	}
	return false
}

// wholeIn yields the messages that a run has whole, each with its part of the run.
func (q *quoteFinder) wholeIn(r run) iter.Seq2[message, run] {
	return func(yield func(message, run) bool) {
		for i, p := range r {
			for _, at := range q.beginning[p.hash()] {
				m := q.messages[at]
				if end := i + m.phraseCount; end <= len(r) && r[end-1].hash() == m.last && !yield(m, r[i:end]) {
					return
				}
			}
		}
	}
}

// count returns how many phrases of a run are rare, how many of those are distinctive, and how many of those the subject
// said near a moment.
func (q *quoteFinder) count(r run, at moment) (rare, distinctive, near int) {
	for _, p := range r {
		if p.isCommon {
			continue
		}
		rare++
		if p.isOld {
			continue
		}
		distinctive++
		if at.isWithin(nearTime, q.messages[p.message].moment) {
			near++
		}
	}
	return rare, distinctive, near
}

// isQuote reports whether a record quotes the subject. It does if it has:
//   - within nearTime, a whole message, minRun distinctive phrases in a row, or a whole part with a distinctive one;
//   - at any time, two whole distinctive messages, or a mark as the duplicate of a call of the subject that is not all common;
//   - if it names no user, a whole message of minRun phrases within sameDay, or of minLateRun distinctive ones later, or a rare [file].
//
// If the record or the message is undated, they are not within nearTime. They count as within sameDay only if the record
// adds words of its own, as a request for a title does: a visitor who typed the same question adds none.
func (q *quoteFinder) isQuote(found quote) bool {
	wholeMessages := map[*phrase]bool{} // by their first phrase
	for _, r := range found.runs {
		if _, _, near := q.count(r, found.moment); near >= minRun {
			return true
		}
		for m, part := range q.wholeIn(r) {
			rare, distinctive, near := q.count(part, found.moment)
			if m.isPart && near == 0 {
				continue
			}
			isNear := near > 0 || rare > 0 && found.isWithin(nearTime, m.moment)
			isUndated := found.isUndated || m.isUndated
			isSameDay := found.isWithin(sameDay, m.moment) || isUndated && found.addsWords
			isLong := rare >= minRun && isSameDay || distinctive >= minLateRun
			if isNear || isLong && !found.hasUser {
				return true
			}
			if distinctive >= minRun {
				wholeMessages[part[0]] = true
			}
		}
	}
	rareInExchange, _, _ := q.count(found.exchange, found.moment)
	hasHerWords := len(wholeMessages) > 1 || rareInExchange > 0
	return hasHerWords || found.isCertain || slices.ContainsFunc(found.files, isRare)
}

// decideQuotes drops the records that are no quotes any more, and the runs of the others.
func (q *quoteFinder) decideQuotes() {
	q.quotes = slices.DeleteFunc(q.quotes, func(found quote) bool { return !q.isQuote(found) })
	for i := range q.quotes {
		q.quotes[i].runs = nil
		q.quotes[i].files = nil
		q.quotes[i].exchange = nil
		q.quotes[i].isCertain = true
	}
}

// list adds each record that quotes the subject for review. It erases none, because a match is a guess.
func (q *quoteFinder) list() {
	bySession := map[string]map[string]bool{}
	// Another user who only shares the wording of a sentence did not make a trace for her words.
	listsTraces := map[string]bool{}
	for _, found := range q.quotes {
		switch {
		case q.ByID[found.id] != nil || !q.isQuote(found):
		case found.kind == stored.ScoreType && found.sessionID != "":
			q.listScore(found.id, q.session(found.sessionID))
		case q.ByID[found.sessionID] != nil: // the finding about its session covers it
		case found.sessionID == "":
			belongsToTenant := stored.KindOf(found.kind).Subjects == stored.NoSubjects
			q.add(Finding{ID: found.id, Type: found.kind, Action: Review, Reason: QuoteReason, Shared: belongsToTenant})
		default:
			insert(bySession, found.sessionID, found.id)
			listsTraces[found.sessionID] = listsTraces[found.sessionID] || !found.hasUser || found.isWhole
		}
	}
	for _, id := range slices.Sorted(maps.Keys(bySession)) {
		q.listMembers(q.session(id), bySession[id], listsTraces[id])
		delete(q.sessions, id) // no budget covers that cache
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

// listMembers lists the calls and spans of a session that have some quotes. It lists the session instead if removing them
// would leave a quote, or if it has an archive.
func (q *quoteFinder) listMembers(s *session, quotes map[string]bool, listsTraces bool) {
	work := q.quotingWork(s, quotes, listsTraces)
	ids := map[string]bool{}
	for _, found := range work {
		ids[found.ID] = true
	}
	removed, err := record.Exclusive(q.st, s.id, ids)
	q.ok(err)
	for _, n := range removed {
		delete(quotes, n.Id)
	}
	if len(quotes) > 0 {
		q.dropUploadsOf(s, ids, quotes)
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
// another prompt, all of it was made for the same words. With listsTraces, it then also returns the rest, such as tool runs.
func (q *quoteFinder) quotingWork(s *session, quotes map[string]bool, listsTraces bool) (work []Finding) {
	readers, err := record.Readers(q.st, s.id, quotes)
	q.ok(err)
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
		case readers[n.Id]: // it was only shown the quote, so its trace was not made for her words
			work = append(work, found)
		case !isWork(n.Node):
		case otherPrompts[prompt]:
			hasOtherPrompt[trace] = true
		default:
			found.Reason = besideQuoteReason
			rest[trace] = append(rest[trace], found)
		}
	}
	for trace, members := range rest {
		isOnlyHerWork := hasQuote[trace] && !hasOtherPrompt[trace]
		if listsTraces && trace != "" && isOnlyHerWork {
			work = append(work, members...)
		}
	}
	return work
}
