package importer

// This file keeps an import from doubling the chats that releases before 0.11.0 stored as nodes and edges. Such a session
// stays as it is. If its file has grown by an answer that is dated after its last message, that answer begins a second
// session. Any other answer that it lacks cannot be placed, and is reported.

import (
	"cmp"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/dedup"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// An earlierChat is the comparison of a chat with the sessions that an earlier release made of one conversation.
type earlierChat struct {
	storedMessages
	of *translatedChat
	// has maps each answer that is stored to its response. answers counts all answers of the chat.
	has     map[*answer]*records.NodeFacts
	answers int
}

func compareWithEarlier(c *translatedChat, m storedMessages) earlierChat {
	e := earlierChat{storedMessages: m, of: c, has: map[*answer]*records.NodeFacts{}}
	byText := map[string][]*records.NodeFacts{}
	for _, n := range m.responses {
		key := textKey(n)
		byText[key] = append(byText[key], n)
	}
	for _, a := range c.answers {
		if a.Turn == nil {
			continue
		}
		e.answers++
		for _, key := range []string{indexKey(a.text), unreadableText} {
			if i := slices.IndexFunc(byText[key], a.isEarlier); i >= 0 {
				e.has[a] = byText[key][i]
				byText[key] = slices.Delete(byText[key], i, i+1)
				break
			}
		}
	}
	return e
}

// isEarlier reports whether an answer may be a response of an earlier release. Tokens count only if the text is archived.
func (a *answer) isEarlier(n *records.NodeFacts) bool {
	textFits := n.Evicted || sameText(a.Turn.Response.Content, n.Text)
	hasSameID := !n.Evicted && n.ID == a.Turn.Response.Id
	lacksTime := !a.hasOwnTime || !n.Dated
	timeFits := lacksTime || isTimeOf(n, a.Time.AsTime(), a.offset) || hasSameID
	tokensFit := dedup.TokensAgree(recorded.TopLevelTokens(a.Turn.Response), recorded.TopLevelTokens(n.Response))
	return textFits && timeFits && !differ(a.Answer.Call.Model, n.Model) && (tokensFit || !n.Evicted)
}

// isOwn reports whether the first session has the id that the chat derives. Rows of a table derive it from the first of them.
func (e earlierChat) isOwn() bool { return e.name == e.of.chat.Session.Id }

// isSame reports whether the sessions are of the chat's conversation, and not only of one with the same id. Unless the derived
// id shows that, it takes a dated answer in common, or the first answer if one side has all the answers of the other.
func (e earlierChat) isSame() bool {
	chat := e.of.chat
	first := chat.FirstAnswer()
	if first == nil || len(e.responses) == 0 {
		return e.isOwn() || e.beginsLike(chat) || e.isUnknown()
	}
	model := first.Response.Metadata.Model
	mayHaveModel := model == records.Unknown || slices.ContainsFunc(e.responses, func(n *records.NodeFacts) bool { return !differ(model, n.Model) })
	if e.isOwn() && (e.sessions[0].Legacy || mayHaveModel && !e.of.conversation.Excerpt) {
		return true
	}
	diverges := len(e.has) < e.answers && len(e.has) < len(e.responses)
	for a, n := range e.has {
		isDated := a.hasOwnTime && n.Dated && !a.Turn.IsGreeting()
		if isDated || a.Turn == first && !diverges {
			return true
		}
	}
	return false
}

// isUnknown reports whether a session is archived, and the server has no remnants of its messages.
func (e earlierChat) isUnknown() bool {
	return slices.ContainsFunc(e.sessions, func(s *records.StoredSession) bool { return s.Archived && len(s.Nodes) == 0 })
}

// hasAll reports whether the sessions count as complete even if some answers do not match. They were made of this chat and
// have enough responses, so those answers were edited, or the earlier release read them differently.
func (e earlierChat) hasAll() bool {
	isSameText := !e.of.conversation.Excerpt && !e.of.chat.HasOwnID && e.of.chat.GrownTo == ""
	return e.isOwn() && (e.sessions[0].Legacy || isSameText) && (len(e.responses) >= e.answers || e.isUnknown())
}

// leaveEarlierChat marks the events of a chat that an earlier release has stored, and refuses those that cannot follow them.
func (r *chatRecorder) leaveEarlierChat(c *translatedChat, sessions []*records.StoredSession) {
	var same []earlierChat
	groups := groupBy(sessions, func(s *records.StoredSession) string { return cmp.Or(s.Metadata[recorded.ImportOriginMetadata], s.ID) })
	for _, m := range groups {
		if e := compareWithEarlier(c, m); e.isSame() {
			same = append(same, e)
		}
	}
	if same == nil {
		c.proposeExpiredResponses()
		return
	}
	best := slices.MaxFunc(same, func(a, b earlierChat) int { return cmp.Compare(len(a.has), len(b.has)) })
	for _, other := range same {
		best = best.joinedWith(other)
	}
	first := best.sessions[0].ID
	r.run.recorder.session(first)
	r.addUsers(c, best.sessions)
	added, refused := best.markEvents()
	if refused > 0 {
		r.run.problem(c.problem("%s in session %s, without %s not dated after its last one; to import it anew, first delete that session",
			legacyNote, first, plural.Choose(refused, "1 message that is", plural.Count(refused, "message")+" that are")))
	}
	if added > 0 {
		r.notes.add(c.source, secondSessionNote, first)
	}
}

// joinedWith adds the sessions of other if they have further answers. Earlier releases cut a large table every 100,000 rows, and
// made a session of each part of a conversation.
func (e earlierChat) joinedWith(other earlierChat) earlierChat {
	isFurther := func(a *answer) bool { return other.has[a] != nil && e.has[a] == nil }
	if !slices.ContainsFunc(e.of.answers, isFurther) {
		return e
	}
	both := storedMessages{name: e.name}
	for _, s := range slices.Concat(e.sessions, other.sessions) {
		both.add(s)
	}
	return compareWithEarlier(e.of, both)
}

// proposeExpiredResponses gives each new, undated answer the id that an earlier release derived for its response. If that
// response has expired, nothing else may show the server that its totals have the answer.
func (c *translatedChat) proposeExpiredResponses() {
	for _, a := range c.answers {
		if a.Turn != nil && a.call == nil && a.Time == nil {
			a.Answer.ResponseId = a.Turn.Response.Id
		}
	}
}

// markEvents marks the events that are stored or refused, and counts the new and the refused ones.
func (e earlierChat) markEvents() (added, refused int) {
	hasOnlyQuestions := len(e.responses) == 0 && !e.isUnknown()
	for _, a := range e.of.answers {
		question := lastQuestion(a.Input)
		isStoredEnd := a.Turn == nil && (question == nil || e.hasPrompt(e.of.chat, question))
		switch {
		case e.has[a] != nil, isStoredEnd, e.hasAll() && !e.precedes(stored.TimeOrZero(a.Time)):
			a.isStored = true
		case a.call != nil: // it is in the second session
		case hasOnlyQuestions, e.precedes(stored.TimeOrZero(a.Time)):
			added++
		default:
			a.isRefused = true
			refused++
		}
	}
	return added, refused
}

// addUsers notes the user of a chat for the sessions that lack one, so that an erasure finds them.
func (r *chatRecorder) addUsers(c *translatedChat, sessions []*records.StoredSession) {
	for _, s := range sessions {
		if subject.HasUserKey(s.Metadata) {
			continue
		}
		for _, user := range c.chat.Users {
			r.users = append(r.users, &pb.ImportSessionUser{SessionId: s.ID, User: user})
		}
	}
}

func (r *chatRecorder) sendUsers() error {
	for users := range slices.Chunk(r.users, batchChats) {
		_, err := records.SendOne(r.ctx, r.run.recorder.client, &pb.ImportRequest{SessionUsers: users})
		if isRefusal(err) || status.Code(err) == codes.FailedPrecondition {
			r.run.note(Note{Source: "session " + users[0].SessionId, Reason: "its user was not added: " + status.Convert(err).Message()})
		} else if err != nil {
			return records.ServerError{Err: err}
		}
	}
	r.users = nil
	return nil
}
