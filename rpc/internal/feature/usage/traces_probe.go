package usage

// This file tests single traces for their steps and scores, so that a list reads nothing beyond the trace that fills its page.

import (
	"errors"
	"fmt"
	"math"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// The costs of probes. The unit is one entry of a scan.
const (
	seekCost = 10
	// traceRowCost is higher because the keys of traces are digests, so each read needs another block.
	traceRowCost = 20
	// A search may spend minProbeBudget, and one more unit for each callsPerUnit calls of the tenant. A filter with few
	// matches thus wastes only a fraction of the scan that it falls back to.
	minProbeBudget = 10_000
	callsPerUnit   = 4
	// The probes get at most 1/pageBudgetShare of a page's budget, because the page is charged for more kinds of reads.
	pageBudgetShare = 4
)

var errProbeBudget = errors.New("the probes of traces have used up their budget")

func (r *Reader) probeBudget() (int64, error) {
	calls, err := r.View.CountNodes(0, responseType)
	budget := minProbeBudget + calls/callsPerUnit
	if page := r.Rows.Budget; page != nil { // the search must fall back before its page stops
		budget = min(budget, 1+page.Limit()/pageBudgetShare)
	}
	return budget, err
}

// A traceProbe applies the filters on steps and scores to one trace after another. It reads steps by session and scores by
// day, and remembers the result for the other traces there. The budget also bounds that memory.
type traceProbe struct {
	*traceSearch
	budget int64

	steps []stepFilter
	// metSteps has the matches within readSessions.
	metSteps     map[stepMatch]bool
	readSessions map[graph.Position]bool

	scores            []scoreFilter
	withSessionScores bool
	// metScores has the traces that meet a filter by the scores of some days.
	metScores map[scoredDays]map[traceKey]bool
}

// A stepMatch is a trace and the index of a filter that it meets.
type stepMatch struct {
	trace  traceKey
	filter int
}

type scoredDays struct {
	filter scoreFilter
	days   string
}

func (l *traceListing) startProbe(steps []stepFilter, scores []scoreFilter, budget int64) error {
	p := &traceProbe{
		traceSearch: &l.traceSearch, budget: budget, steps: steps, withSessionScores: l.req.WithSessionScores,
		metSteps: map[stepMatch]bool{}, readSessions: map[graph.Position]bool{}, metScores: map[scoredDays]map[traceKey]bool{},
	}
	for _, f := range scores {
		if _, err := l.matcherOf(f); err != nil { // an invalid filter is refused even if no trace has its score
			return err
		}
		if f.selectsUnscored() {
			l.unscored.names = append(l.unscored.names, f.name)
		} else {
			p.scores = append(p.scores, f)
		}
	}
	l.probe = p
	return nil
}

// matches reports whether a trace meets all filters. A nil probe matches every trace.
func (p *traceProbe) matches(row *traceRow) (bool, error) {
	if p == nil || len(p.steps)+len(p.scores) == 0 {
		return true, nil
	}
	sessions, err := p.sessionsOf(row)
	if err != nil {
		return false, err
	}
	if ok, err := p.hasSteps(row.trace, sessions); err != nil || !ok {
		return false, err
	}
	for _, f := range p.scores {
		if ok, err := p.hasScore(row.trace, sessions, f); err != nil || !ok {
			return false, err
		}
	}
	return true, nil
}

func (p *traceProbe) spend(cost int64) error {
	p.budget -= cost
	if p.budget >= 0 {
		return nil
	}
	isTooLong, err := p.exceedsBudget()
	if err != nil {
		return err
	}
	if !isTooLong {
		return errProbeBudget
	}
	p.budget = math.MaxInt64 // there is no scan to fall back to, so the budget of the page ends the probes
	return nil
}

func (p *traceProbe) eachEntry(rows derived.Range, visit func(*entry) error) error {
	if err := p.spend(seekCost); err != nil {
		return err
	}
	return p.scanEntries(p.ctx, rows, func(e *entry) (bool, error) {
		if err := p.spend(1); err != nil {
			return false, err
		}
		return true, visit(e)
	})
}

func (p *traceProbe) hasSteps(trace traceKey, sessions []graph.Position) (bool, error) {
	if len(p.steps) == 0 {
		return true, nil
	}
	for _, session := range sessions {
		if p.readSessions[session] {
			continue
		}
		p.readSessions[session] = true
		if err := p.eachEntry(derived.Range{Kind: kindContribution, Prefix: sessionKey(session)}, p.addStep); err != nil {
			return false, err
		}
	}
	for i := range p.steps {
		if !p.metSteps[stepMatch{trace, i}] {
			return false, nil
		}
	}
	return true, nil
}

func (p *traceProbe) addStep(e *entry) error {
	if e.class() == scoreClass {
		return nil
	}
	for i, matches := range p.steps {
		ok, err := matches(e)
		if err != nil {
			return err
		}
		if ok {
			p.metSteps[stepMatch{e.trace, i}] = true
		}
	}
	return nil
}

// hasScore reports whether a trace meets a score filter. It finds the scores by day, not in the trace's sessions: a
// score takes its session from a step, and stays there after that step is gone.
func (p *traceProbe) hasScore(trace traceKey, sessions []graph.Position, f scoreFilter) (bool, error) {
	if err := p.spend(traceRowCost); err != nil {
		return false, err
	}
	days, err := p.scoreDays(trace, f.name)
	if err != nil {
		return false, err
	}
	if len(days) == 0 {
		return p.inherits(sessions, f)
	}
	key := scoredDays{f, fmt.Sprint(days)}
	if p.metScores[key] == nil {
		p.metScores[key], err = p.matchingTraces(f, func(visit func(*entry) error) error { return p.eachScore(f.name, days, visit) })
	}
	return p.metScores[key][trace], err
}

func (p *traceProbe) eachScore(name string, days []int64, visit func(*entry) error) error {
	for _, dayBucket := range days {
		from := scoreTimeKey(name, TimeOfCall, bucketStart(dayBucket, day))
		to := scoreTimeKey(name, TimeOfCall, bucketStart(dayBucket+1, day))
		if err := p.eachEntry(derived.Range{Kind: kindScoreTime, From: from, To: to}, visit); err != nil {
			return err
		}
	}
	return nil
}

// inherits reports whether a trace without the score of a filter meets it through one of its sessions.
func (p *traceProbe) inherits(sessions []graph.Position, f scoreFilter) (bool, error) {
	if !p.withSessionScores {
		return false, nil
	}
	for _, session := range sessions {
		if ok, err := p.sessionMeets(p.ctx, session, f); err != nil || ok {
			return ok, err
		}
	}
	return false, nil
}
