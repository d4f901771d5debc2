package ownership

// A score's comment often repeats the answer that it judges, so it must not outlive an erased call. A score goes if it names the
// call, or a span or trace of which nothing stays. A score of a larger whole that loses a call may be about the rest, and is listed.
//
// For example, a worker's session has a title call for Ada and one for Bob. A judge's score of her call goes with it, his stays,
// and a reviewer's score of the whole session is listed.

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A scoreFinder decides about the scores, files and judges' calls that refer to erased calls.
type scoreFinder struct{ *finder }

// addAsides adds to the copies in a session the calls of judges and replays that were made about them.
func (f scoreFinder) addAsides(s *session) {
	copies := f.copies[s.id]
	for _, id := range slices.Collect(maps.Keys(copies)) {
		for n := range f.each(stored.Lookup(f.st.Graph, recorded.AsideKey(id))) {
			if n.SessionId == s.id {
				copies[n.Id] = true
			}
		}
	}
}

// addAttached adds to the copies in a session their scores and files: those of a response or a span, and those of a trace or a
// turn of which nothing stays.
func (f scoreFinder) addAttached(s *session, copies map[string]bool) {
	if seeded.ScoreOutlivesCall {
		return
	}
	type target struct{ trace, span string }
	stays := map[target]bool{}
	for n := range f.members(s, stored.ResponseType, stored.SpanType) {
		if n.Recording.GetInferred() {
			continue
		}
		trace := stored.TraceOrTurnID(n.Node)
		for _, t := range []target{{trace, recorded.MemberOf(n).SpanID}, {trace, ""}} {
			stays[t] = stays[t] || !copies[n.Id]
		}
	}
	for n := range f.members(s, stored.ScoreType, stored.MediaType) {
		score := n.Recording.GetScore()
		trace := cmp.Or(score.GetTraceId(), recorded.MemberOf(n).TraceID)
		targetStays, isInSession := stays[target{trace, score.GetSpanId()}]
		if copies[score.GetResponseId()] || isInSession && !targetStays {
			copies[n.Id] = true
		}
	}
}

// decideRemaining decides about the scores that stay in the sessions and traces that lose a call.
func (f scoreFinder) decideRemaining() {
	for _, id := range slices.Sorted(maps.Keys(f.copies)) {
		if f.erases(id) {
			continue
		}
		for n := range f.members(f.session(id), stored.ScoreType) {
			f.decideScore(n)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(f.reducedTraces)) {
		for n := range f.each(stored.Lookup(f.st.Graph, recorded.ScoreKey("trace", id))) {
			if n.Type == stored.ScoreType && n.SessionId != "" {
				f.decideScore(n)
			}
		}
	}
}

func (f scoreFinder) decideScore(n stored.Node) {
	if seeded.ScoreOutlivesCall || f.ByID[n.Id] != nil || f.erases(n.SessionId) {
		return
	}
	score := n.Recording.GetScore()
	judged := judgedResponse(score)
	isOfWholeTrace := f.reducedTraces[score.TraceId] && score.SpanId == ""
	found := Finding{ID: n.Id, Type: n.Type, SessionID: n.SessionId, Action: Review}
	switch {
	case judged != "" && f.Marks[string(recorded.CallMark(judged))]:
		found.Action = Erase
		found.Reason = "scores a call of the subject"
		found.Shared = isOfConversation(score)
	case isOfConversation(score):
		found.Reason = "scores a conversation that has lost a call of the subject"
	case isOfWholeTrace && f.node(judged).Node == nil:
		found.Reason = "scores a trace that has lost a call of the subject"
	default:
		return
	}
	f.addMember(found)
}

// listConversationScores lists the scores of a whole session in which a search has listed a call, so that one decision
// covers both.
func (f scoreFinder) listConversationScores(s *session) {
	for n := range f.members(s, stored.ScoreType) {
		if f.ByID[n.Id] == nil && isOfConversation(n.Recording.GetScore()) {
			f.add(Finding{
				ID: n.Id, Type: n.Type, SessionID: s.id, SourceID: s.id,
				Action: Review, Reason: QuoteReason + ", perhaps: it scores a conversation with a listed call",
			})
		}
	}
}

// isOfConversation reports whether the target of a score in a session is that session.
func isOfConversation(s *pb.StoredScore) bool { return cmp.Or(s.ResponseId, s.CallId, s.TraceId) == "" }

// judgedResponse returns the answer that a judge has read, or "". Its score targets the trace or the session, and names the
// answer only in its metadata.
func judgedResponse(s *pb.StoredScore) string {
	var metadata struct {
		ResponseID string `json:"response_id"`
	}
	_ = json.Unmarshal([]byte(s.Metadata), &metadata) // other metadata names no answer
	return metadata.ResponseID
}
