package importer

// This file pairs the answers of a chat with the stored calls of its conversation. Say a chat answers "Done" at 10:00 and at
// 10:02, and only the second call was recorded live. The server sees one answer at a time, and could give that call to the
// first. Here each rule is tried on all answers before a weaker one, so an equal id or question wins over a close time.
//
// A call is "live" if the application recorded it, and otherwise was imported. A live call and the answer that the application
// saved may differ in time, id and question, whereas two imports of one answer should agree.

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// A storedCall is the response of a call that was recorded live, or imported from a chat.
type storedCall struct {
	*records.NodeFacts
	id, question string
	tools        []*records.NodeFacts
	isLive       bool
	// isUsed is set once an answer is paired with it.
	isUsed bool
	// hasStatedTime is false if the file had no time, so that the import supplied one.
	hasStatedTime bool
	// isLast is set for the newest response of its sessions.
	isLast bool
}

// An answer is an event of a chat, and its stored call, if any. Its Turn is nil if it is an unanswered input.
type answer struct {
	records.Event
	text, question string
	// offset is what --timezone has subtracted from its time.
	offset time.Duration
	// hasOwnTime is false if its time is missing, or is only that of its chat.
	hasOwnTime bool
	previous   *answer
	// candidates are the calls that may have its text or its question.
	candidates [][]*storedCall
	call       *storedCall
	// isFollowed is set if another event continues it.
	isFollowed bool
	// An event is sent unless it isStored with all its values, or isRefused with a problem.
	isStored, isRefused bool
}

// An answer shorter than minDistinctBytes, such as "OK", may recur. Unless the questions match too, it is paired with a live
// call only within shortAnswerDelay.
const (
	minDistinctBytes = 32
	shortAnswerDelay = 15 * time.Second
)

// unreadableText is the index key of the calls whose text is masked or archived.
const unreadableText = "\x00"

func indexKey(text string) string { return text[:min(len(text), comparedBytes)] }

// textKey returns the index key of the text of a response.
func textKey(n *records.NodeFacts) string {
	if n.Evicted || mask.In(n.Text) {
		return unreadableText
	}
	return indexKey(strings.TrimSpace(n.Text))
}

// indexCalls returns the stored calls under their lookup keys, texts and questions.
func indexCalls(m storedMessages) map[string][]*storedCall {
	questions := map[string]string{}
	for _, p := range m.prompts {
		questions[p.ID] = strings.TrimSpace(p.Text)
	}
	isUndated := slices.ContainsFunc(m.sessions, func(s *records.StoredSession) bool { return s.Metadata[recorded.ImportUndatedMetadata] != "" })
	index := map[string][]*storedCall{}
	for i, n := range m.responses {
		if n.Call == nil {
			continue
		}
		c := &storedCall{
			NodeFacts: n, id: stored.Call(n.Call).CallId, question: questions[n.Parent], tools: m.below[n.ID],
			isLive: !recorded.IsFromChat(n.Call), isLast: i == len(m.responses)-1,
			hasStatedTime: !isUndated && stored.Call(n.Call).StartTime != nil,
		}
		keys := []string{textKey(n), indexKey(c.question)}
		for _, key := range n.Call.Recording.Keys {
			keys = append(keys, string(key))
		}
		for _, key := range keys {
			index[key] = append(index[key], c)
		}
	}
	return index
}

// pairAnswers gives each answer of a chat at most one stored call, and uses each call once.
func pairAnswers(g Graph, events []records.Event, calls storedMessages) (answers []*answer) {
	chat := g.chat
	index := indexCalls(calls)
	byID := map[string]*answer{}
	for _, e := range events {
		a := &answer{Event: e, previous: byID[e.ChatCall().PreviousCallId]}
		answers = append(answers, a)
		if a.previous != nil {
			a.previous.isFollowed = true
		}
		if e.Turn == nil {
			continue
		}
		byID[e.Answer.Id] = a
		a.text = strings.TrimSpace(e.Turn.Text())
		a.offset = chat.OffsetOf(e.Turn)
		a.hasOwnTime = e.Time != nil && !chat.HasOneTime
		if e.Turn.Prompt.Metadata.Custom[records.SyntheticKey] != "true" {
			a.question = strings.TrimSpace(e.Turn.Prompt.Content)
		}
		if len(index) == 0 {
			continue
		}
		a.candidates = [][]*storedCall{index[indexKey(a.text)], index[unreadableText], index[indexKey(a.question)]}
		for _, c := range index[string(recorded.CallKey(e.Answer.Id, 0))] {
			a.use(c)
		}
	}
	isKeyedByText := chat.ID == "" && !chat.HasOwnID
	hasGrown := chat.GrownTo != "" || isKeyedByText || g.isLog()
	isOtherState := func(a *answer, c *storedCall) bool { return a.isOtherStateOf(c, hasGrown) }
	strongestFirst := []func(*answer, *storedCall) bool{(*answer).hasID, (*answer).hasPlace, (*answer).hasOtherTime, isOtherState}
	for _, rule := range strongestFirst {
		for _, a := range answers {
			if c := a.find(func(c *storedCall) bool { return rule(a, c) }); c != nil {
				a.use(c)
			}
		}
	}
	return answers
}

func (a *answer) use(c *storedCall) {
	a.call = c
	c.isUsed = true
}

// find returns the first unused call that fits an unpaired answer, or nil.
func (a *answer) find(fits func(*storedCall) bool) *storedCall {
	if a.call != nil {
		return nil
	}
	for _, calls := range a.candidates {
		if i := slices.IndexFunc(calls, func(c *storedCall) bool { return !c.isUsed && fits(c) }); i >= 0 {
			return calls[i]
		}
	}
	return nil
}

// hasID reports whether a call has the derived id of the answer, or is live and has the id in the file and the same text.
func (a *answer) hasID(c *storedCall) bool {
	if c.id == a.Answer.Id {
		return true
	}
	return c.isLive && c.id == a.Answer.Call.CallId && a.hasText(c)
}

// hasPlace reports whether a call is at the same point of the conversation. For a live call, that is the same question at about
// the same time. For an imported call, it is the same time or, without times, that the previous answer, if any, is paired.
func (a *answer) hasPlace(c *storedCall) bool {
	switch {
	case c.Evicted: // it has no text to compare
		return !c.isLive && a.bothDated(c) && isTimeOf(c.NodeFacts, a.Time.AsTime(), a.offset) && dedup.HasModel(c.Call, a.Answer.Call.Model)
	case c.isLive:
		isNear := !a.hasOwnTime || a.distance(c).Abs() <= dedup.MaxSaveDelay
		return isNear && a.hasQuestion(c) && a.agrees(c)
	case a.bothDated(c):
		return a.distance(c) == 0 && a.agrees(c)
	}
	return (a.previous == nil || a.previous.call != nil) && a.agrees(c)
}

// hasOtherTime reports whether the answer was saved soon after a live call, or was imported before without its zone.
func (a *answer) hasOtherTime(c *storedCall) bool {
	fits := a.distance(c) == a.offset
	if c.isLive {
		limit := dedup.MaxSaveDelay
		if len(a.text) < minDistinctBytes {
			limit = shortAnswerDelay
		}
		fits = a.distance(c).Abs() <= limit
	}
	return a.bothDated(c) && fits && a.agrees(c)
}

// agrees reports whether a call has the text of the answer, and contradicts nothing else that it states, except the time.
func (a *answer) agrees(c *storedCall) bool {
	sameTokens := dedup.TokensAgree(recorded.TopLevelTokens(a.Turn.Response), recorded.TopLevelTokens(c.Response))
	if !sameTokens || !a.hasText(c) || !dedup.HasModel(c.Call, a.Answer.Call.Model) {
		return false
	}
	if c.isLive {
		return !dedup.IsClaimed(c.Call, stored.TimeOrZero(a.Time))
	}
	hasAllTools := len(a.Turn.Calls) <= len(c.tools) && a.hasTools(c)
	return hasAllTools && !differ(a.question, c.question) && !differ(statedID(a.Answer.Call.CallId), statedID(c.id))
}

// statedID returns the id that a file gave an answer, or "".
func statedID(callID string) string {
	if strings.HasPrefix(callID, recorded.DerivedCallPrefix) {
		return ""
	}
	if counter, _, _ := strings.Cut(callID, "@"); records.IsCounter(counter) {
		return counter
	}
	return callID
}

func (a *answer) hasText(c *storedCall) bool {
	return !c.Evicted && sameText(a.text, strings.TrimSpace(c.Text))
}

// hasQuestion allows a live prompt to have more than the question, as when a template has added context.
func (a *answer) hasQuestion(c *storedCall) bool {
	isInPrompt := c.isLive && strings.Contains(c.question, a.question)
	return a.question != "" && (isInPrompt || sameText(a.question, c.question))
}

func (a *answer) bothDated(c *storedCall) bool {
	return a.hasOwnTime && (c.isLive || c.hasStatedTime)
}

func (a *answer) distance(c *storedCall) time.Duration {
	return time.Unix(0, c.Time).Sub(a.Time.AsTime())
}

// hasTools reports whether the answer and a call agree in the tool calls that both have.
func (a *answer) hasTools(c *storedCall) bool {
	for i, call := range a.Turn.Calls[:min(len(a.Turn.Calls), len(c.tools))] {
		if !sameText(records.ToolText(call.Node), c.tools[i].Text) {
			return false
		}
	}
	return true
}

// hasOtherResult reports whether a tool call of the answer has another result than that of its imported call.
func (a *answer) hasOtherResult() bool {
	if a.call == nil || a.call.isLive {
		return false
	}
	for i, call := range a.Turn.Calls[:min(len(a.Turn.Calls), len(a.call.tools))] {
		if differ(call.Node.GetResult()+call.Node.GetError(), a.call.tools[i].Result) {
			return true
		}
	}
	return false
}

// isOtherStateOf reports whether the answer and an imported call are one message, of which one copy was read before it was
// complete. The texts alone do not show that: "4" begins "42". So it also takes the same id, the same time or, without times,
// another sign of growth. hasGrown says that the file is known to extend the one that was imported.
func (a *answer) isOtherStateOf(c *storedCall, hasGrown bool) bool {
	id := statedID(a.Answer.Call.CallId)
	contradicts := differ(a.question, c.question) || differ(id, statedID(c.id)) || !dedup.HasModel(c.Call, a.Answer.Call.Model)
	isComparable := !c.isLive && !c.Evicted
	if !isComparable || contradicts || !a.hasTools(c) {
		return false
	}
	if !a.extends(c) && !a.isCutFrom(c) {
		return false
	}
	hasSameTime := a.Time != nil && a.distance(c) == 0
	if id != "" && id == statedID(c.id) && (hasSameTime || !a.hasText(c)) {
		return true
	}
	if a.bothDated(c) {
		return hasSameTime && (!a.hasText(c) || len(a.Turn.Calls) != len(c.tools))
	}
	followsStored := a.previous == nil || a.previous.call != nil
	wasInterrupted := c.isLast && a.isFollowed && c.Response.GetTokenUsage().GetTotalTokens() == 0
	hasOtherTools := a.hasText(c) && len(a.Turn.Calls) != len(c.tools) && a.text != ""
	return followsStored && (hasGrown || hasOtherTools || wasInterrupted && a.extends(c))
}

// extends reports whether the answer has all that a call has, and more text, tool calls or tokens.
func (a *answer) extends(c *storedCall) bool {
	if !beginsWith(a.text, strings.TrimSpace(c.Text)) || len(a.Turn.Calls) < len(c.tools) {
		return false
	}
	hasMoreTokens := a.Turn.Response.TokenUsage.GetTotalTokens() > c.Response.GetTokenUsage().GetTotalTokens()
	return !a.hasText(c) || len(a.Turn.Calls) > len(c.tools) || hasMoreTokens
}

// isCutFrom reports whether a call has all the text and the tool calls of the answer.
func (a *answer) isCutFrom(c *storedCall) bool {
	return (a.hasText(c) || isBeginningOf(a.text, c.Text)) && len(a.Turn.Calls) <= len(c.tools)
}

// hasOtherValues reports whether the answer states something that its call lacks, or has differently.
func (a *answer) hasOtherValues() bool {
	c := a.call
	given, kept := recorded.TopLevelTokens(a.Turn.Response), recorded.TopLevelTokens(c.Response)
	latency := a.Turn.Response.Metadata.LatencyMs
	switch {
	case given.GetTotalTokens() > 0 && !proto.Equal(given, kept),
		latency > 0 && latency != c.Response.GetMetadata().GetLatencyMs(),
		a.Turn.Spec.Cost != nil && *a.Turn.Spec.Cost != stored.Call(c.Call).GetCost(),
		a.Answer.Call.Model != "" && c.Model == "",
		len(a.Turn.Transfers) > 0:
		return true
	}
	for i, call := range a.Turn.Calls {
		if i >= len(c.tools) || call.Settled && !c.tools[i].Settled {
			return true
		}
	}
	return false
}
