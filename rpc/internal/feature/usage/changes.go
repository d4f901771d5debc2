package usage

// This file collects what the traces of two periods used and how they ended. rises.go has the statistics.

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	// maxComparedTraces bounds the memory of a comparison, and maxFactors that of one trace.
	maxComparedTraces = 500_000
	maxFactors        = 100
	// maxSourceReads is how many of a period's bad traces have their documents read, and how many of its others.
	maxSourceReads = 300
)

// A factor is something that traces can have in common: a RiseCause without its figures.
type factor struct{ kind, name, version string }

// A comparedTrace is a trace of one of the two periods.
type comparedTrace struct {
	key                        traceKey
	root, lastCall             graph.Position
	isCurrent, failed, hasCost bool
	cost                       float64
	factors                    []*factor
	// origin is the step where its failure began, which has the lowest rank.
	origin     *factor
	originRank []byte
}

// A scoreScale holds the lowest value that each trace has of a score. Under a condition of the request, a score that meets it is
// 0 and any other 1.
type scoreScale struct {
	name, condition string
	lowest, highest float64
	values          map[*comparedTrace]float64
}

// A changeSearch is a running ListChanges.
type changeSearch struct {
	*comparison
	compared []*comparedTrace
	byKey    map[traceKey]*comparedTrace
	factors  map[factor]*factor
	// low is the request's low_score, parsed from conditions.
	low        []scoreFilter
	conditions []string
	scales     map[[2]string]*scoreScale
	sources    map[*comparedTrace][]string
	// truncated is true if a score name or a factor was left out.
	truncated bool
}

// ListChanges returns the rises since the period before, with their causes.
func (u *Service) ListChanges(ctx context.Context, req *pb.PeriodRequest) (*pb.ListChangesResponse, error) {
	low, err := parseScoreFilters("low_score", req.GetLowScore())
	if err != nil {
		return nil, err
	}
	reply := &pb.ListChangesResponse{}
	return reply, u.compare(ctx, req, func(c *comparison) error {
		s := &changeSearch{
			comparison: c, low: low, conditions: req.LowScore, byKey: map[traceKey]*comparedTrace{}, factors: map[factor]*factor{},
			scales: map[[2]string]*scoreScale{}, sources: map[*comparedTrace][]string{},
		}
		if err := s.collect(); err != nil {
			return err
		}
		for _, m := range s.measures() {
			rise, err := s.explain(m)
			if err != nil {
				return err
			}
			if rise != nil {
				reply.Changes = append(reply.Changes, rise)
			}
		}
		reply.Currency = c.prices().currency
		reply.Warnings, err = c.traceWarnings()
		if s.truncated {
			reply.Warnings = append(reply.Warnings, fmt.Sprintf(
				"only %d score names, and %d models, prompts and tools of each trace, were compared", maxScoreNames, maxFactors))
		}
		return err
	})
}

func (s *changeSearch) collect() error {
	err := s.eachTrace(span{s.previous.from, s.current.to}, func(row *traceRow) error {
		if len(s.compared) == maxComparedTraces {
			return graph.Invalidf("after", "selects more than %d traces in the two periods; shorten the period, or filter", maxComparedTraces)
		}
		t := &comparedTrace{key: row.trace, root: row.Position, lastCall: row.lastCall, failed: row.failure != 0}
		t.isCurrent = s.current.contains(row.Time)
		s.addFactor(t, factor{kind: "release", name: row.release})
		s.compared = append(s.compared, t)
		s.byKey[t.key] = t
		return nil
	})
	if err != nil || len(s.compared) < 2*minTraces {
		return err
	}
	// A key is a digest, so the first traces in this order are a random sample, and the same one on every node.
	slices.SortFunc(s.compared, func(a, b *comparedTrace) int { return bytes.Compare(a.key[:], b.key[:]) })
	return s.eachOfTraces(allClasses, func(e *entry) error {
		switch t := s.byKey[e.trace]; {
		case t == nil:
		case e.class() == scoreClass:
			s.addScore(t, &e.fact)
		default:
			return s.addStep(t, e)
		}
		return nil
	})
}

// intern returns the one copy of a factor.
func (s *changeSearch) intern(f factor) *factor {
	known := s.factors[f]
	if known == nil {
		known = new(f)
		s.factors[f] = known
	}
	return known
}

func (s *changeSearch) addFactor(t *comparedTrace, f factor) {
	if f.name == "" || slices.Contains(t.factors, s.factors[f]) {
		return
	}
	if len(t.factors) == maxFactors {
		s.truncated = true
		return
	}
	t.factors = append(t.factors, s.intern(f))
}

func (s *changeSearch) addStep(t *comparedTrace, e *entry) error {
	if e.failure != "" {
		// An error also fails the spans around its origin. Those are neither calls nor tools, end later and start earlier.
		rank := appendFlag(appendFlag(nil, e.kind == otherFailure), e.kind == otherFailure && e.node == t.root)
		rank = appendOrdered(appendOrdered(rank, e.end()), ^e.start)
		if t.origin == nil || bytes.Compare(rank, t.originRank) < 0 {
			t.origin = s.intern(e.step())
			t.originRank = rank
		}
	}
	if e.kind == otherFailure {
		return nil
	}
	cost, priced := s.prices().lineOf(&e.fact).cost(&e.totals)
	t.cost += cost
	t.hasCost = t.hasCost || priced > 0
	_, prompt, err := s.namesOf(&e.cell)
	s.addFactor(t, e.step())
	s.addFactor(t, factor{"prompt", prompt.name, prompt.version})
	return err
}

func (s *changeSearch) addScore(t *comparedTrace, score *fact) {
	add := func(condition string, value float64) {
		key := [2]string{score.score, condition}
		if s.scales[key] == nil && len(s.scales) < maxScoreNames {
			s.scales[key] = &scoreScale{score.score, condition, value, value, map[*comparedTrace]float64{}}
		}
		scale := s.scales[key]
		if scale == nil {
			s.truncated = true
			return
		}
		scale.lowest = min(scale.lowest, value)
		scale.highest = max(scale.highest, value)
		if earlier, ok := scale.values[t]; !ok || value < earlier {
			scale.values[t] = value
		}
	}
	hasCondition := false
	for i, filter := range s.low {
		if filter.name == score.score {
			hasCondition = true
			add(s.conditions[i], indicator(!filter.matches(score)))
		}
	}
	if !hasCondition && score.counters[numericScores] > 0 {
		add("", score.scoreSum())
	}
}

func indicator(holds bool) float64 {
	if holds {
		return 1
	}
	return 0
}

func (s *changeSearch) measures() []*measure {
	all := []*measure{
		{name: failuresMeasure, of: func(t *comparedTrace) (float64, bool) { return indicator(t.failed), true }},
		{name: costMeasure, of: func(t *comparedTrace) (float64, bool) { return t.cost, t.hasCost }},
	}
	for _, key := range slices.SortedFunc(maps.Keys(s.scales), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		all = append(all, s.scales[key].measure())
	}
	return all
}

func (s *scoreScale) measure() *measure {
	threshold := 0.5
	if s.lowest < 0 || s.highest > 1 {
		threshold = *rounded((s.lowest+s.highest)/2, true)
	}
	quoted := s.name
	if strings.ContainsAny(quoted, `<>=!"`) || strings.TrimSpace(quoted) != quoted {
		quoted = `"` + quoted + `"`
	}
	return &measure{
		name: "low_scores", score: s.name, condition: cmp.Or(s.condition, fmt.Sprintf("%s<%v", quoted, threshold)),
		of: func(t *comparedTrace) (float64, bool) {
			value, scored := s.values[t]
			return indicator(value < threshold), scored
		},
	}
}

// explain returns the rise of a measure with its causes, or nil.
func (s *changeSearch) explain(m *measure) (*pb.Rise, error) {
	for _, t := range s.compared {
		if value, ok := m.of(t); ok {
			m.all.add(t, value, 1)
		}
	}
	if !m.meanRose() && !m.totalCostRose() {
		return nil, nil
	}
	m.groups = map[*factor]*periodSums{}
	var strata [2][2][]*comparedTrace
	for _, t := range s.compared {
		if value, ok := m.of(t); ok {
			m.addToGroups(t, value)
			stratum := &strata[int(indicator(t.isCurrent))][int(indicator(value > m.all.previous.mean()))]
			*stratum = append(*stratum, t)
		}
	}
	for _, stratum := range slices.Concat(strata[0][:], strata[1][:]) {
		if err := s.sampleSources(m, stratum); err != nil {
			return nil, err
		}
	}
	return m.rise(), nil
}

// sampleSources adds some traces to the groups of their sources. No index has those, so it reads a sample and weights it.
func (s *changeSearch) sampleSources(m *measure, traces []*comparedTrace) (err error) {
	sample := traces[:min(len(traces), maxSourceReads)]
	weight := float64(len(traces)) / float64(max(1, len(sample)))
	m.isSampled = m.isSampled || weight > 1
	for _, t := range sample {
		if _, known := s.sources[t]; !known {
			s.sources[t], err = s.sourcesOf(t.lastCall)
		}
		if err := cmp.Or(err, s.ctx.Err()); err != nil {
			return err
		}
		value, _ := m.of(t)
		for _, source := range s.sources[t] {
			m.group(s.intern(factor{kind: "source", name: source})).add(t, value, weight)
		}
	}
	return nil
}
