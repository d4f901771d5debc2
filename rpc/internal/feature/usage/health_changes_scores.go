package usage

// This file gives each compared trace and session one value of each score.

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
)

// A ratedName is a score name, of either traces or whole sessions.
type ratedName struct {
	name       string
	ofSessions bool
}

type comparedRating struct {
	scoring.Rating
	trace      *changes.Trace
	call, node graph.Position
}

func (f *contribution) isOfWholeSession() bool {
	return f.kind == sessionScore && f.trace == traceKey{}
}

func (s *changeSearch) addRating(t *changes.Trace, e *entry) {
	key := ratedName{name: e.score, ofSessions: e.isOfWholeSession()}
	isText := e.label == "" && math.IsNaN(e.number)
	switch known := s.ratings[key]; {
	case t == nil || isText:
	case known == nil && len(s.ratings) == maxScoreNames:
		s.truncated = true
	default:
		rating := scoring.Rating{Number: max(-maxAmount, min(e.number, maxAmount)), Label: e.label}
		s.ratings[key] = append(known, comparedRating{Rating: rating, trace: t, call: e.call, node: e.node})
	}
}

// wholeSession returns a trace that stands for a session, or nil if no trace of the session is selected. The result has
// the factors of all those traces, and is in the period of the last of them.
func (s *changeSearch) wholeSession(session graph.Position) *changes.Trace {
	if s.bySession != nil {
		return s.bySession[int64(session)]
	}
	s.bySession = map[int64]*changes.Trace{}
	for _, t := range s.periods.Traces {
		whole := s.bySession[t.Session]
		if whole == nil {
			whole = &changes.Trace{Digest: t.Digest, Session: t.Session, Start: t.Start}
			s.bySession[t.Session] = whole
		}
		whole.IsCurrent = whole.IsCurrent || t.IsCurrent
		for _, f := range t.Factors {
			if len(whole.Factors) < maxFactors {
				whole.Add(f)
			}
		}
	}
	return s.bySession[int64(session)]
}

// judgeScores adds the scores to the periods. low is the request's low_score, parsed from conditions.
func (s *changeSearch) judgeScores(low []scoreFilter, conditions []string) (assumptions []string, untested []*pb.UntestedMeasure, err error) {
	names := slices.SortedFunc(maps.Keys(s.ratings), func(a, b ratedName) int {
		return cmp.Or(cmp.Compare(a.name, b.name), slices.Compare(appendFlag(nil, a.ofSessions), appendFlag(nil, b.ofSessions)))
	})
	canMatch := make([]bool, len(low))
	for _, key := range names {
		scale, err := recorded.ScoreScale(s.View, key.name, scoring.Overrides{})
		if err != nil {
			return nil, nil, err
		}
		changed, err := s.changedJudge(key)
		if err != nil {
			return nil, nil, err
		}
		untested = append(untested, changed...)
		s.hasSeveralJudges[key] = len(changed) > 0
		rangeWarning := ""
		for _, r := range s.ratings[key] {
			scale.Observe(r.Number)
			if rangeWarning == "" {
				rangeWarning = scale.RangeWarning(r.Number)
			}
		}
		if rangeWarning != "" {
			untested = append(untested, &pb.UntestedMeasure{Measure: "range", Score: key.name, Detail: rangeWarning})
		}
		for i, filter := range low {
			canMatch[i] = canMatch[i] || filter.canMatch(scale, s.ratings[key])
		}
		stated, err := s.scoresUnder(key, scale, low, conditions)
		if err != nil {
			return nil, nil, err
		}
		if len(stated) > 0 {
			s.periods.Scores = append(s.periods.Scores, stated...)
			continue
		}
		score := s.newScore(key, scale.Condition(), scale.Judge)
		if len(score.Values) == 0 {
			detail := key.name + ": needs its good labels; set them with memory-graph score define"
			untested = append(untested, &pb.UntestedMeasure{Measure: "low_scores", Score: key.name, Detail: detail})
			continue
		}
		if scale.HasDirection() || !scale.JudgesLabels() {
			setRange(score, scale, scale.LowerIsBetter())
		}
		if assumption := scale.Assumption(); assumption != "" {
			assumptions = append(assumptions, assumption)
		}
		s.periods.Scores = append(s.periods.Scores, score)
	}
	for i, filter := range low {
		if !canMatch[i] {
			untested = append(untested, s.unmatchedCondition(filter.name, conditions[i]))
		}
	}
	return slices.Compact(assumptions), untested, nil
}

func (s *changeSearch) unmatchedCondition(name, condition string) *pb.UntestedMeasure {
	reason := "no recorded or defined value meets it; correct it, or set the labels or range with memory-graph score define"
	if s.ratings[ratedName{name: name}] == nil && s.ratings[ratedName{name: name, ofSessions: true}] == nil {
		reason = "neither period has a score with that name"
	}
	return &pb.UntestedMeasure{Measure: "condition", Score: name, Detail: condition + ": " + reason}
}

// canMatch reports whether a recorded rating, a defined label or a number in the score's range meets the filter.
func (f scoreFilter) canMatch(scale *scoring.Scale, ratings []comparedRating) bool {
	if f.name != scale.Name {
		return false
	}
	definition := scale.Definition()
	switch {
	case f.usesDefinition(), f.operator == "!=":
		return true
	case !f.comparesMean() && scoring.Label(definition, f.label) != nil:
		return true
	case slices.ContainsFunc(ratings, func(r comparedRating) bool { return f.matchesRating(r.Rating) }):
		return true
	case f.number == nil, !slices.ContainsFunc(ratings, func(r comparedRating) bool { return !math.IsNaN(r.Number) }):
		return false
	}
	lowest, highest := scale.Range()
	if lowest != 0 || highest != 1 { // other observed numbers imply no limits
		lowest = *cmp.Or(definition.Min, new(math.Inf(-1)))
		highest = *cmp.Or(definition.Max, new(math.Inf(1)))
	}
	nearest := max(lowest, min(*f.number, highest))
	return slices.ContainsFunc(scoring.Ratings{{Number: lowest}, {Number: nearest}, {Number: highest}}, f.matchesRating)
}

// scoresUnder returns a score for each condition of the request on its name. An inequality also gives the mean a direction.
func (s *changeSearch) scoresUnder(key ratedName, scale *scoring.Scale, low []scoreFilter, conditions []string) (scores []*changes.Score, _ error) {
	for i, filter := range low {
		if filter.name != key.name || slices.Contains(conditions[:i], conditions[i]) {
			continue
		}
		matches, err := s.matcherOf(filter)
		if err != nil {
			return nil, err
		}
		score := s.newScore(key, conditions[i], func(all scoring.Ratings) (bad, known bool) { return matches(all), true })
		if filter.comparesMean() {
			setRange(score, scale, strings.Contains(filter.operator, ">"))
		}
		scores = append(scores, score)
	}
	slices.SortFunc(scores, func(a, b *changes.Score) int { return cmp.Compare(a.Condition, b.Condition) })
	return scores, nil
}

func setRange(score *changes.Score, scale *scoring.Scale, lowerIsBetter bool) {
	score.Worst, score.Best = scale.Range()
	if lowerIsBetter {
		score.Best, score.Worst = score.Worst, score.Best
	}
}

// newScore combines the ratings of each answer. A trace is as bad as its worst answer, and has the mean of their means.
func (s *changeSearch) newScore(key ratedName, condition string, judge scoring.Judge) *changes.Score {
	score := &changes.Score{Name: key.name, OfSessions: key.ofSessions, Condition: condition, HasSeveralJudges: s.hasSeveralJudges[key]}
	all := s.ratings[key]
	slices.SortFunc(all, func(a, b comparedRating) int {
		return cmp.Or(changes.BySession(a.trace, b.trace), cmp.Compare(a.call, b.call))
	})
	var answer, means scoring.Ratings
	var value changes.ScoreValue
	for i, r := range all {
		answer = append(answer, r.Rating)
		endsTrace := i+1 == len(all) || all[i+1].trace != r.trace
		if !endsTrace && all[i+1].call == r.call {
			continue
		}
		if bad, known := judge(answer); known {
			value.IsBad = value.IsBad || bad
			value.BadShare = max(value.BadShare, judge.BadShare(answer))
			means = append(means, scoring.Rating{Number: answer.Mean()})
		}
		answer = answer[:0]
		if endsTrace && len(means) > 0 {
			value.Trace = r.trace
			value.Mean = means.Mean()
			score.Values = append(score.Values, value)
			value = changes.ScoreValue{}
			means = means[:0]
		}
	}
	return score
}
