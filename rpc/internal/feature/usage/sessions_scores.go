package usage

// This file lets calls and traces take the scores of their whole session.

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// maxScoredCalls bounds the memory of findScoredCalls.
const maxScoredCalls = 1 << 20

// findScoredCalls lists, for each filter, the calls of the query's span whose scores meet it. For a filter that selects the
// unscored calls, it lists those that have the score. If all entries are read, that is cheaper than a lookup for each.
func (s *callFilter) findScoredCalls(ctx context.Context) error {
	s.scoredCalls = map[scoreFilter]map[graph.Position]bool{}
	remaining := maxScoredCalls
	for _, f := range s.scores {
		calls := map[graph.Position]bool{}
		// The scores of a call have its time, so answers holds only those of one instant.
		answers := map[ratedAnswer]scoring.Ratings{}
		var instant int64
		addMatches := func() error {
			defer clear(answers)
			for answer, ratings := range answers {
				matches, err := s.matcherOf(f)
				if err != nil {
					return err
				}
				if matches(ratings) {
					calls[answer.call] = true
				}
			}
			return nil
		}
		rows := derived.Range{Kind: kindScoreTime, From: scoreTimeKey(f.name, TimeOfCall, s.span.from), To: scoreTimeKey(f.name, TimeOfCall, s.span.to)}
		err := s.scanEntries(ctx, rows, func(e *entry) (_ bool, err error) {
			if e.time != instant {
				instant = e.time
				err = addMatches()
			}
			key := ratedAnswer{call: e.call, trace: e.trace}
			answers[key] = append(answers[key], scoring.Rating{Number: e.number, Label: e.label})
			remaining--
			return remaining > 0, err
		})
		if err != nil || remaining <= 0 {
			return err
		}
		if err := addMatches(); err != nil {
			return err
		}
		s.scoredCalls[f] = calls
	}
	return nil
}

// hasOwnScore reports whether the call of an entry meets a filter by its own scores. A tool invocation or a failed step may
// belong to a call outside the span, which findScoredCalls has not seen.
func (s *callFilter) hasOwnScore(ctx context.Context, e *entry, f scoreFilter) (bool, error) {
	call := cmp.Or(e.call, e.node)
	calls, known := s.scoredCalls[f]
	isCallInSpan := e.class() == callClass || s.span == allTime
	if known && isCallInSpan {
		return calls[call] != f.selectsUnscored(), nil
	}
	return s.hasScores(ctx, nodeKey(e.session, call), []scoreFilter{f})
}

// matchesScores applies the conditions on scores to the call of an entry.
func (s *callFilter) matchesScores(ctx context.Context, e *entry) (bool, error) {
	for _, f := range s.scores {
		ok, err := s.hasOwnScore(ctx, e, f)
		mayInherit := s.req.WithSessionScores && !f.selectsUnscored() && !e.isAside
		if err == nil && !ok && mayInherit {
			ok, err = s.inheritsScore(ctx, e.session, nodeKey(e.session, cmp.Or(e.call, e.node)), f)
		}
		if err != nil || !ok {
			return false, err
		}
	}
	return true, nil
}

// inheritsScore reports whether a session meets a filter, and a call in it has no score of that name.
func (r *Reader) inheritsScore(ctx context.Context, session graph.Position, call []byte, f scoreFilter) (bool, error) {
	if ok, err := r.sessionMeets(ctx, session, f); err != nil || !ok {
		return false, err
	}
	hasOwn, err := r.hasScores(ctx, call, []scoreFilter{{name: f.name}})
	return !hasOwn, err
}

// A sessionCondition is a filter on the scores of one whole session.
type sessionCondition struct {
	session graph.Position
	filter  scoreFilter
}

// sessionMeets reports whether the scores of a whole session meet a filter, whenever those were given.
func (r *Reader) sessionMeets(ctx context.Context, session graph.Position, f scoreFilter) (bool, error) {
	key := sessionCondition{session, f}
	if meets, known := r.metConditions[key]; known {
		return meets, nil
	}
	if r.metConditions == nil || len(r.metConditions) == maxCachedSessions {
		r.metConditions = map[sessionCondition]bool{}
	}
	withoutCall := derived.Range{Kind: kindScore, Prefix: nodeKey(session, 0)}
	traces, err := r.matchingTraces(f, func(visit func(*entry) error) error {
		return r.scanEntries(ctx, withoutCall, func(e *entry) (bool, error) { return true, visit(e) })
	})
	r.metConditions[key] = traces[traceKey{}] // such a score has no trace
	return r.metConditions[key], err
}

// addScoredSessions adds the traces of the sessions that meet a filter, unless they have a score of that name.
func (l *traceListing) addScoredSessions(traces map[traceKey]bool, f scoreFilter) error {
	sessions, err := l.matchingSessions(l.ctx, f)
	if err != nil || len(sessions) == 0 {
		return err
	}
	scored, err := l.matchingTraces(scoreFilter{name: f.name}, func(visit func(*entry) error) error {
		return l.eachOfTraces([]class{scoreClass}, visit)
	})
	for session := range sessions {
		if err := cmp.Or(err, l.ctx.Err()); err != nil {
			return err
		}
		err = l.eachTraceOf(session, func(trace traceKey) bool {
			if !scored[trace] && (l.traces == nil || l.traces[trace]) {
				traces[trace] = true
			}
			return true
		})
	}
	return err
}

// matchingSessions returns all sessions for which sessionMeets holds.
func (r *Reader) matchingSessions(ctx context.Context, f scoreFilter) (map[graph.Position]bool, error) {
	matches, err := r.matcherOf(f)
	ratings, ratingsErr := r.sessionRatings(ctx, f.name)
	if err := cmp.Or(err, ratingsErr); err != nil {
		return nil, err
	}
	sessions := map[graph.Position]bool{}
	for session, all := range ratings {
		if matches(all) {
			sessions[session] = true
		}
	}
	return sessions, nil
}

// sessionRatings returns the scores of whole sessions that have a name. It reads none if only calls have that name.
func (r *Reader) sessionRatings(ctx context.Context, name string) (map[graph.Position]scoring.Ratings, error) {
	exists, err := r.hasCell(ctx, func(c *cell) bool { return c.kind == sessionScore && c.score == name })
	if err != nil || !exists {
		return nil, err
	}
	ratings := map[graph.Position]scoring.Ratings{}
	rows := derived.Range{Kind: kindScoreTime, From: scoreTimeKey(name, TimeOfScore, allTime.from), To: scoreTimeKey(name, TimeOfScore, allTime.to)}
	return ratings, r.scanEntries(ctx, rows, func(e *entry) (bool, error) {
		if e.isOfWholeSession() {
			ratings[e.session] = append(ratings[e.session], scoring.Rating{Number: e.number, Label: e.label})
		}
		return true, nil
	})
}
