package score

// This file collects the scored answers that Sources compares.

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// An answer is a response, or a whole session, with its scores of one name.
type answer struct {
	call usage.ScoredCall
	// id is empty for an answer from the index.
	id string
	// responses has the ids of the selected calls of a session, newest first.
	responses []string
	// newest is the position of its newest score.
	newest  graph.Position
	ratings scoring.Ratings
}

// An answerKey is the position of a response or a session, or the id of a response that is gone.
type answerKey struct {
	position graph.Position
	id       string
}

// An answerSet holds the first maxAnswers answers whose scores it is given.
type answerSet struct {
	*filter
	scale *scoring.Scale
	// callTime is the time range that the scored calls must lie in. It is nil if the range of the request applies to
	// the times of the scores, which the filter then checks.
	callTime  *selection.Range
	answers   map[answerKey]*answer
	truncated bool
	// withSessions is true if the scores of whole sessions are included. sessionCalls is the number of calls in those
	// sessions, which maxAnswers also bounds.
	withSessions bool
	sessionCalls int
}

// newAnswerSet returns an empty set. With TimeOfCall it modifies f: the time range moves from the filter to callTime,
// because a call within the range may have been scored at any time.
func newAnswerSet(f *filter, scale *scoring.Scale, clock usage.Clock) *answerSet {
	s := &answerSet{filter: f, scale: scale, answers: map[answerKey]*answer{}}
	if clock == usage.TimeOfCall {
		s.callTime = new(f.selected.Time)
		f.selected.Time = selection.Range{From: math.MinInt64, To: math.MaxInt64}
	}
	return s
}

// readGraph adds the scores of the filter, newest first.
func (s *answerSet) readGraph() error {
	for n, err := range s.candidates(nil) {
		if err == nil {
			err = s.addNode(n)
		}
		if err != nil || s.truncated {
			return err
		}
	}
	return nil
}

// readIndex adds the scores of a filter that selects no sessions, latest first.
func (s *answerSet) readIndex(ctx context.Context, index *usage.Reader) error {
	scores := usage.ScoreRange{Name: s.req.Name, Time: s.selected.Time, Labels: s.selected.Labels}
	if s.callTime != nil {
		scores.Clock = usage.TimeOfCall
		scores.Time = *s.callTime
	}
	return index.EachScore(ctx, scores, func(score usage.IndexedScore) (bool, error) {
		if hasCall := score.Call.Position != 0; hasCall {
			s.add(score, "")
			return !s.truncated, nil
		}
		// The index has no call for this score in the score's own session. The scored trace may have calls in another
		// session, so look for the answer in the graph.
		n, err := stored.Decode(index.View.NodeAt(score.Position))
		if err == nil && n.Node != nil {
			err = s.addNode(n)
		}
		return !s.truncated, err
	})
}

// addNode adds a score that was read from the graph, if the filter selects it.
func (s *answerSet) addNode(n stored.Node) error {
	score := n.Recording.GetScore()
	hasNoSession := n.SessionId == ""
	isOfWholeSession := !hasNoSession && score.GetResponseId() == "" && score.GetTraceId() == ""
	if s.withSessions && isOfWholeSession {
		return s.addSessionScore(n)
	}
	if ok, err := s.accepts(n); err != nil || !ok || hasNoSession {
		return err
	}
	id, err := s.responseOf(score)
	if err != nil || id == "" {
		return err
	}
	response, err := stored.Decode(s.Scope.NodeByID(id))
	if err != nil || stored.IsAside(stored.Call(response.Node)) {
		return err
	}
	if s.callTime != nil && (response.Node == nil || !s.callTime.Contains(graph.Time(response.Node))) {
		return nil
	}
	s.add(usage.IndexedScore{
		Position: n.Record.Position, Call: usage.ScoredCall{Session: n.Record.Session, Position: response.Record.Position},
		Number: numberOrNaN(score), Label: score.Label,
	}, id)
	return nil
}

func numberOrNaN(score *pb.StoredScore) float64 {
	if score.Number == nil {
		return math.NaN()
	}
	return *score.Number
}

// addSessionScore adds the score of a whole session, if one of its calls is selected.
func (s *answerSet) addSessionScore(n stored.Node) error {
	score := n.Recording.GetScore()
	session := n.Record.Session
	inRange := s.callTime == nil || s.callTime.Contains(score.GetTimestamp().AsTime().UnixNano())
	inScope, err := s.Scope.Contains(session)
	isSelected := inScope && inRange
	if err != nil || !isSelected || !s.hasFields(n) {
		return err
	}
	key := answerKey{position: session}
	if s.answers[key] == nil {
		s.truncated = max(len(s.answers), s.sessionCalls) >= maxAnswers
		responses, err := s.callsOf(session)
		if err != nil || s.truncated || len(responses) == 0 {
			return err
		}
		s.sessionCalls += len(responses)
		s.answers[key] = &answer{call: usage.ScoredCall{Session: session}, responses: responses}
	}
	s.answers[key].addRating(n.Record.Position, scoring.Rating{Number: numberOrNaN(score), Label: score.Label})
	return nil
}

// callsOf returns the ids of the newest selected calls of a session.
func (s *answerSet) callsOf(session graph.Position) (ids []string, _ error) {
	for n, err := range stored.Walk(s.view, graph.Walk{Session: session, Type: stored.ResponseType}) {
		if err != nil || len(ids) == maxAnswers {
			return ids, err
		}
		if stored.IsCall(n.Node) && !stored.IsAside(stored.Call(n.Node)) && s.selected.Labels.MatchResponse(n.Node) {
			ids = append(ids, n.Id)
		}
	}
	return ids, nil
}

// add adds a rating to the answer at score.Call.Position. It creates that answer if necessary, unless the set is full.
func (s *answerSet) add(score usage.IndexedScore, responseID string) {
	key := answerKey{position: score.Call.Position}
	if isGone := key.position == 0; isGone {
		key.id = responseID
	}
	a := s.answers[key]
	if a == nil {
		s.truncated = len(s.answers) == maxAnswers
		if s.truncated {
			return
		}
		a = &answer{call: score.Call, id: responseID}
		s.answers[key] = a
	}
	a.addRating(score.Position, scoring.Rating{Number: score.Number, Label: score.Label})
}

func (a *answer) addRating(score graph.Position, rating scoring.Rating) {
	a.newest = max(a.newest, score)
	a.ratings = append(a.ratings, rating)
}

// sorted returns the answers grouped by session, newest first.
func (s *answerSet) sorted() []*answer {
	return slices.SortedFunc(maps.Values(s.answers), func(a, b *answer) int {
		return cmp.Or(cmp.Compare(b.call.Session, a.call.Session), cmp.Compare(b.newest, a.newest))
	})
}
