package dedup

// This file decides whether the reports of two instrumentations are one call.

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// clockSlack is how far a report may extend beyond another and still be inside it.
	clockSlack = int64(50 * time.Millisecond)
	// simultaneousEnds is the greatest distance of two ends that is evidence in itself.
	simultaneousEnds = int64(250 * time.Millisecond)
	// maxShift is the greatest distance of two equal reports that are taken for a likely duplicate.
	maxShift = int64(time.Hour)
	// distinctiveTokens is the length from which two unrelated calls seldom have the same answer.
	distinctiveTokens = 16
)

// A side is one report, with what is known of its call.
type side struct {
	*pb.CallReport
	// start and end are the times of the report or, if it is undated, the time of its arrival.
	start, end                     int64
	model, callID, service         string
	promptTokens, completionTokens int64
	messages                       int
	// failed: an error ended the call, which may be its cancellation.
	failed, abandoned bool
}

func (s side) dated() bool { return s.End != 0 }

func (s side) hasTokens() bool { return s.promptTokens+s.completionTokens > 0 }

// storedSide returns a report of a response, which may be nil.
func storedSide(d *txn.Draft, n *pb.Node, r *pb.CallReport) side {
	modelCall := stored.Call(n)
	tokens := recorded.TopLevelTokens(n.GetResponse())
	s := side{
		CallReport: r, start: r.Start, end: r.End,
		model: stored.Model(n), callID: modelCall.GetCallId(), service: modelCall.GetService(),
		promptTokens: tokens.GetPromptTokens(), completionTokens: tokens.GetCompletionTokens(),
		messages: recorded.ContextLength(modelCall), failed: stored.EndedInError(n), abandoned: stored.Interruption(n) == stored.Abandoned,
	}
	if !s.dated() {
		s.end = d.TimeOf(cmp.Or(n, &pb.Node{})).UnixNano()
		s.start = s.end
	}
	return s
}

// side returns the report for a comparison. known is its response so far, or nil.
func (r *Report) side(d *txn.Draft, known *pb.Node) side {
	c := r.call
	s := storedSide(d, known, r.summary)
	s.model = cmp.Or(c.Model, s.model)
	s.callID = cmp.Or(c.CallID, s.callID)
	s.service = c.Service
	s.messages = cmp.Or(len(c.Messages), s.messages)
	s.failed = s.failed || c.Error != ""
	s.abandoned = s.abandoned || c.Outcome() == stored.Abandoned
	if c.Usage != nil {
		s.promptTokens = c.Usage.Prompt
		s.completionTokens = c.Usage.Completion
	}
	return s
}

type verdict int

const (
	differentCalls verdict = iota
	likelySameCall
	oneCall
)

// A reportMatch is the result of comparing a report with a response.
type reportMatch struct {
	response *pb.Node
	verdict  verdict
	// Among equal verdicts the highest score wins, and then the least distance in time.
	score    int
	distance int64
}

func (m reportMatch) beats(other reportMatch) bool {
	return cmp.Or(cmp.Compare(m.verdict, other.verdict), cmp.Compare(m.score, other.score), cmp.Compare(other.distance, m.distance)) > 0
}

// bestMatch compares a call with the responses that have no report of its reporter. known and own may be nil.
func (r *Report) bestMatch(d *txn.Draft, known *pb.Node, own *txn.Session) (best reportMatch) {
	c := r.call
	s := r.side(d, known)
	candidates, overflow := r.candidates(d, s)
	for _, n := range candidates {
		isNoOtherCall := n.GetResponse() == nil || n.Id == known.GetId() || n.Recording.GetInferred()
		reports := stored.Call(n).GetReports()
		if isNoOtherCall || shareReporter(reports, []*pb.CallReport{r.summary}) {
			continue
		}
		if len(reports) > maxReports || shareReporter(reports, stored.Call(known).GetReports()) { // an import may have more
			continue
		}
		for _, summary := range reports {
			other := storedSide(d, n, summary)
			isDisjoint := compareTimes(s, other) == disjoint
			shifted := isShifted(s, other)
			if isDisjoint && !shifted {
				continue
			}
			sameSession := own != nil && own.ID == n.SessionId
			sameTrace := c.TraceID != "" && stored.HasKey(n, recorded.TraceKey(c.TraceID))
			linked := sameSession || sameTrace
			var m reportMatch
			if !isDisjoint {
				m = compareReports(s, other, linked)
			}
			mayBeOneRequest := func() bool { return linked || !areTwoRequests(s, other) && routing.MayShare(d, c, own, n.SessionId) }
			if m.verdict == differentCalls && shifted && mayBeOneRequest() {
				m = reportMatch{verdict: likelySameCall, distance: distance(s.end, other.end)}
			}
			if m.verdict == differentCalls || !m.beats(best) || areTotalAndStep(d, c, n) {
				continue
			}
			m.response = n
			m.verdict = min(m.verdict, highestVerdict(d, c, own, n, linked))
			if m.beats(best) {
				best = m
			}
		}
	}
	// The lane was cut off before it reached the time of this call.
	isCutOff := overflow != nil && reportOf(overflow, c) == nil && d.TimeOf(overflow).UnixNano() >= s.start
	if best.verdict == differentCalls && s.dated() && isCutOff {
		return reportMatch{response: overflow, verdict: likelySameCall}
	}
	return best
}

func shareReporter(a, b []*pb.CallReport) bool {
	return slices.ContainsFunc(a, func(r *pb.CallReport) bool {
		return slices.ContainsFunc(b, func(other *pb.CallReport) bool { return r.Reporter == other.Reporter })
	})
}

// highestVerdict returns the strongest verdict that the users and the sessions of a call and a response allow.
func highestVerdict(d *txn.Draft, c *request.Prepared, own *txn.Session, n *pb.Node, linked bool) verdict {
	s := d.Session(n.SessionId)
	switch otherUser := hasOtherUser(d, c, own, n); {
	case s == nil, otherUser && !linked:
		return differentCalls
	case otherUser, s.Held, !routing.MayShare(d, c, own, s.ID), len(n.Recording.Call.Reports) >= maxReports:
		return likelySameCall
	}
	return oneCall
}

// hasOtherUser reports whether a call and a response, or else their sessions, name different users.
func hasOtherUser(d *txn.Draft, c *request.Prepared, own *txn.Session, n *pb.Node) bool {
	user := userOf(c.SessionMetadata)
	for _, r := range n.Recording.Call.Reports {
		if user != "" && r.User != nil {
			return !bytes.Equal(r.User, userDigest(d, user, r))
		}
	}
	if user == "" && own != nil && own.ID != n.SessionId {
		user = userOf(d.Node(own.ID).GetSession().GetMetadata())
	}
	named := &request.Call{SessionMetadata: map[string]string{}}
	for _, key := range subject.UserKeys() {
		named.SessionMetadata[key] = cmp.Or(c.SessionMetadata[key], user)
	}
	return routing.NamesOtherUser(d, n.SessionId, &request.Prepared{Call: named})
}

// A timeFit says how well the times of two reports agree. Each implies those before it.
type timeFit int

const (
	disjoint timeFit = iota
	// nearby: one is undated, and arrived at about the end of the other.
	nearby
	// overlapping: they share at least half of the shorter one.
	overlapping
	// contained: one is inside the other.
	contained
	// simultaneous: they also end together.
	simultaneous
)

func distance(a, b int64) int64 { return max(a-b, b-a) }

func compareTimes(a, b side) timeFit {
	shared := min(a.end, b.end) - max(a.start, b.start)
	shorter := min(a.end-a.start, b.end-b.start)
	undated := !a.dated() || !b.dated()
	switch ends := distance(a.end, b.end); {
	case undated && ends <= evidenceWindow:
		return nearby
	case undated, shared < shorter/2 && (shorter > 0 || ends > clockSlack):
		return disjoint
	case shared < shorter-clockSlack:
		return overlapping
	case ends > simultaneousEnds:
		return contained
	}
	return simultaneous
}

// A comparison is one property of two reports. It is neither same nor different if one of them lacks it.
type comparison struct{ same, different bool }

func compareDigests(a, b []byte) comparison {
	return comparison{same: a != nil && bytes.Equal(a, b), different: Differ(a, b)}
}

func compareTokens(a, b side) comparison {
	stated := a.hasTokens() && b.hasTokens()
	equal := a.promptTokens == b.promptTokens && a.completionTokens == b.completionTokens
	return comparison{same: stated && equal, different: stated && !equal}
}

// compareIDs takes two response ids for different only if they have one form, because some libraries invent their own.
func compareIDs(a, b string) comparison {
	prefix := func(id string) string { return id[:strings.IndexAny(id, "-_")+1] }
	stated := a != "" && b != ""
	oneForm := stated && prefix(a) == prefix(b) && strings.Count(a, "-") == strings.Count(b, "-")
	return comparison{same: oneForm && a == b, different: oneForm && a != b}
}

func countTrue(conditions ...bool) (n int) {
	for _, holds := range conditions {
		if holds {
			n++
		}
	}
	return n
}

// compareReports compares two reports whose times are not disjoint. linked says that they share a trace or a session.
// The less they agree on, the better their times must fit.
func compareReports(a, b side, linked bool) reportMatch {
	question := compareDigests(a.Question, b.Question)
	answer := compareDigests(a.Answer, b.Answer)
	tokens := compareTokens(a, b)
	id := compareIDs(a.callID, b.callID)
	plainQuestions := a.PlainQuestion && b.PlainQuestion
	otherQuestion := question.different && plainQuestions && a.messages == b.messages
	otherAnswer := answer.different && a.PlainAnswer && b.PlainAnswer
	otherOutput := !answer.same && (!tokens.same || a.completionTokens == 0)
	bothFailed := a.failed && b.failed
	bothAbandoned := a.abandoned && b.abandoned
	endedAlike := bothFailed || bothAbandoned
	isRetry := a.failed != b.failed && otherOutput && !endedAlike
	otherExchange := otherQuestion && !answer.same
	if id.different || isRetry || otherExchange {
		return reportMatch{}
	}
	times := compareTimes(a, b)
	nested := linked && isNested(a.CallReport, b.CallReport)
	results := countTrue(tokens.same, answer.same, id.same, endedAlike)
	agreed := results + countTrue(question.same, nested)
	beginTogether := times >= contained && distance(a.start, b.start) <= simultaneousEnds
	distinctive := times >= contained && a.completionTokens >= distinctiveTokens
	textsDiffer := question.different || answer.different

	var enough bool
	switch {
	case linked && results > 0 && !textsDiffer:
		enough = times >= overlapping
	case linked:
		strongAndContained := times >= contained && (tokens.same || agreed >= 2)
		weakButSimultaneous := times == simultaneous && agreed > 0 && !tokens.different
		enough = strongAndContained || weakButSimultaneous
	case areTwoRequests(a, b):
		enough = id.same && agreed >= 2
	case question.different:
		enough = times == simultaneous && results >= 2 && a.completionTokens >= distinctiveTokens
	default:
		sameResults := results > 0 && !textsDiffer && !tokens.different
		strongAndContained := times >= contained && agreed >= 2
		enough = strongAndContained || times == simultaneous && sameResults
	}
	m := reportMatch{
		score:    agreed + countTrue(linked) - countTrue(question.different, answer.different, tokens.different),
		distance: distance(a.start, b.start) + distance(a.end, b.end),
	}
	oneModel := MaySameModel(a.model, b.model)
	contradicted := otherQuestion || otherAnswer
	uncontradicted := oneModel && !textsDiffer
	tokensIdentify := tokens.same && (beginTogether || distinctive)
	areClose := linked || times == nearby || times == simultaneous
	coincide := linked && times == simultaneous
	plausible := agreed > 0 || !tokens.different && !otherAnswer
	switch {
	case enough && oneModel && !contradicted:
		m.verdict = oneCall
	case enough && results > 0,
		uncontradicted && tokensIdentify && !areTwoRequests(a, b),
		uncontradicted && agreed >= 2 && areClose,
		oneModel && coincide && plausible:
		m.verdict = likelySameCall
	}
	return m
}

// areTwoRequests reports whether two reports without a common trace or session are spans of different requests.
func areTwoRequests(a, b side) bool {
	bothHaveParents := a.ParentSpan != 0 && b.ParentSpan != 0
	ofTwoServices := a.Span != 0 && b.Span != 0 && a.service != b.service
	return bothHaveParents || ofTwoServices
}

// isShifted reports whether two reports agree in all but their time, as when one is dated by its arrival or by another
// clock. A real repeat may look the same, so they are never merged.
func isShifted(a, b side) bool {
	first, second := a.end-a.start, b.end-b.start
	sameDuration := first == 0 || second == 0 || distance(first, second) <= max(clockSlack, first/5, second/5)
	timesFit := sameDuration && distance(a.end, b.end) <= maxShift
	sameTexts := a.messages == b.messages && compareDigests(a.Question, b.Question).same && compareDigests(a.Answer, b.Answer).same
	restFits := !compareTokens(a, b).different && !compareIDs(a.callID, b.callID).different && MaySameModel(a.model, b.model)
	return timesFit && sameTexts && restFits
}

// isNested reports whether the span of one report is directly below the other's span.
func isNested(a, b *pb.CallReport) bool {
	areSpans := a.Span != 0 && b.Span != 0
	return areSpans && (a.Span == b.ParentSpan || b.Span == a.ParentSpan)
}

// isPairedElsewhere reports whether the span directly above or below a call's has been merged with an equal parallel
// call of the same reporter. Joining them would make one call of two.
func isPairedElsewhere(c *request.Prepared, response *pb.Node) bool {
	own := reportOf(response, c)
	this := &pb.CallReport{Span: checksum(c.SpanID), ParentSpan: checksum(c.ParentSpanID)}
	if own == nil || isNested(own, this) {
		return false
	}
	return slices.ContainsFunc(response.Recording.Call.Reports, func(r *pb.CallReport) bool {
		return isNested(r, this) && !isNested(r, own)
	})
}

// modelRelease matches what may follow a model's name in the name of one of its releases.
var modelRelease = regexp.MustCompile(`^($|[-@:](\d\d+\b|v\d|latest|preview|default))`)

// MaySameModel reports whether two names are one model, with or without a provider and a release, or one is unknown.
func MaySameModel(a, b string) bool {
	bare := func(name string) string {
		name = strings.ToLower(name[strings.LastIndex(name, "/")+1:])
		return strings.TrimSuffix(strings.ReplaceAll(name, ".", "-"), "-latest")
	}
	a, b = bare(a), bare(b)
	if len(a) < len(b) {
		a, b = b, a
	}
	_, rest, found := strings.Cut(a, b)
	return b == "" || found && modelRelease.MatchString(rest)
}
