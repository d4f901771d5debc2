package importer

// This file pairs the answers of a chat with the stored calls of its conversation. The server sees one answer at a time, and
// so cannot choose among equal texts.

import (
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// A storedCall is the response of a call that was recorded live, or imported from a chat.
type storedCall struct {
	*records.NodeFacts
	id, question, sessionKey string
	isLive, isUsed           bool
}

// An answer is an event of a chat, and its stored call, if any.
type answer struct {
	records.Event
	text, question string
	// offset is what --timezone has subtracted from its time.
	offset   time.Duration
	previous *answer
	// candidates may have its id, its text or its question.
	candidates [][]*storedCall
	call       *storedCall
}

// An answer below minDistinctBytes, such as "OK", recurs. A live call without its question must be within shortAnswerDelay of it.
const (
	minDistinctBytes = 32
	shortAnswerDelay = 15 * time.Second
)

// unreadableText is the index key of the calls whose text is masked or archived.
const unreadableText = "\x00"

func indexKey(text string) string { return text[:min(len(text), comparedBytes)] }

// indexCalls returns the calls of sessions under their lookup keys, texts and questions.
func indexCalls(sessions []*records.StoredSession) map[string][]*storedCall {
	index := map[string][]*storedCall{}
	for _, s := range sessions {
		texts := map[string]string{}
		for _, n := range s.Nodes {
			texts[n.ID] = strings.TrimSpace(n.Content)
			if n.Call == nil {
				continue
			}
			c := &storedCall{
				NodeFacts: n, id: stored.Call(n.Call).CallId, question: texts[n.Parent],
				sessionKey: s.Metadata[recorded.SessionKeyMetadata], isLive: !recorded.IsFromChat(n.Call),
			}
			keys := []string{indexKey(texts[n.ID]), indexKey(c.question)}
			if n.Evicted || mask.In(n.Text) {
				keys[0] = unreadableText
			}
			for _, key := range n.Call.Recording.Keys {
				keys = append(keys, string(key))
			}
			for _, key := range keys {
				index[key] = append(index[key], c)
			}
		}
	}
	return index
}

// pairAnswers gives each event of a chat at most one call of the sessions, and uses each call once.
func pairAnswers(chat *records.Chat, events []records.Event, sessions []*records.StoredSession) (answers []*answer) {
	index := indexCalls(sessions)
	byID := map[string]*answer{}
	for _, e := range events {
		a := &answer{Event: e, text: strings.TrimSpace(e.Turn.Text()), offset: chat.OffsetOf(e.Turn), previous: byID[e.Answer.Call.PreviousCallId]}
		if e.Turn.Prompt.Metadata.Custom["synthetic"] != "true" {
			a.question = strings.TrimSpace(e.Turn.Prompt.Content)
		}
		a.candidates = [][]*storedCall{index[indexKey(a.text)], index[unreadableText], index[indexKey(a.question)]}
		for _, c := range index[string(recorded.CallKey(e.Answer.Id, 0))] {
			a.use(c)
		}
		byID[e.Answer.Id] = a
		answers = append(answers, a)
	}
	strongestFirst := []func(*answer, *storedCall) bool{(*answer).hasID, (*answer).hasPlace, (*answer).hasOtherTime}
	for _, rule := range strongestFirst {
		for _, a := range answers {
			if c := a.find(func(c *storedCall) bool { return rule(a, c) }); c != nil {
				a.use(c)
			}
		}
	}
	if records.IsCounter(chat.ID) && !slices.ContainsFunc(answers, (*answer).identifiesSession) {
		for _, a := range answers {
			a.call = nil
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

func (a *answer) hasID(c *storedCall) bool {
	if c.id == a.Answer.Id {
		return true
	}
	return c.isLive && c.id == a.Answer.Call.CallId && a.hasText(c)
}

// hasPlace reports whether a call answers the same question at the same time or, without times, after the same answers.
func (a *answer) hasPlace(c *storedCall) bool {
	switch {
	case c.isLive:
		isNear := a.Time == nil || a.distance(c).Abs() <= dedup.MaxSaveDelay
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
	return !differ(a.question, c.question) && !differ(statedID(a.Answer.Call.CallId), statedID(c.id))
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

func (a *answer) hasQuestion(c *storedCall) bool {
	isInPrompt := c.isLive && strings.Contains(c.question, a.question)
	return a.question != "" && (isInPrompt || sameText(a.question, c.question))
}

func (a *answer) bothDated(c *storedCall) bool {
	return a.Time != nil && (c.isLive || stored.Call(c.Call).StartTime != nil)
}

func (a *answer) distance(c *storedCall) time.Duration {
	return time.Unix(0, c.Time).Sub(a.Time.AsTime())
}

// identifiesSession reports whether the answer shares more with its call than a greeting of an unrelated chat would.
func (a *answer) identifiesSession() bool {
	if a.call == nil {
		return false
	}
	return a.hasID(a.call) || a.bothDated(a.call) || a.hasQuestion(a.call)
}

// otherVersion returns a new answer and a call that resembles it, or nil.
func otherVersion(answers []*answer) (*answer, *storedCall) {
	const maxZoneDistance = 26 * time.Hour
	allNew := !slices.ContainsFunc(answers, func(a *answer) bool { return a.call != nil })
	for _, a := range answers {
		other := a.find(func(c *storedCall) bool {
			var resembles bool
			if a.bothDated(c) && a.distance(c).Abs() > maxZoneDistance {
				resembles = allNew && a.hasQuestion(c) && a.hasText(c)
			} else {
				resembles = c.Evicted || a.hasQuestion(c) || a.hasTextInSession(c)
			}
			return resembles && dedup.MaySameModel(c.Model, a.Answer.Call.Model)
		})
		if other != nil {
			return a, other
		}
	}
	return nil, nil
}

// hasTextInSession reports whether a call has the text and the session key of the answer.
func (a *answer) hasTextInSession(c *storedCall) bool {
	return a.hasText(c) && c.sessionKey == a.Answer.Call.SessionKey
}
