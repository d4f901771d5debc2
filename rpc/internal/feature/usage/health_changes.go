package usage

// This file collects what the traces of two periods used and how they ended. Package changes compares them.

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/remnants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/changes"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

// maxFactors bounds the memory of one trace.
const maxFactors = 100

// A comparedTrace is a trace of one of the two periods.
type comparedTrace struct {
	changes.Trace
	root graph.Position
	// services and user are copied from the trace's row.
	services, user string
	// originRank is the lowest rank of its failed or abandoned steps.
	originRank []byte
	// scoredCall is 0 unless a call has a score. mayLackSources is set if its stored inputs may not be those of the whole trace.
	scoredCall     graph.Position
	mayLackSources bool
}

// A changeSearch is a running ListChanges.
type changeSearch struct {
	*comparison
	periods changes.Periods
	byKey   map[traceKey]*comparedTrace
	// bySession is nil until a score of a session needs it.
	bySession map[int64]*changes.Trace
	ratings   map[ratedName][]comparedRating
	// hasSeveralJudges is true for the names whose judge changed its version or model.
	hasSeveralJudges map[ratedName]bool
	// users has the user of each session that a test has asked for.
	users map[int64]string
	// truncated is true if a score name or a factor was left out.
	truncated bool
}

func newChangeSearch(c *comparison) *changeSearch {
	s := &changeSearch{
		comparison: c, byKey: map[traceKey]*comparedTrace{}, ratings: map[ratedName][]comparedRating{},
		hasSeveralJudges: map[ratedName]bool{}, users: map[int64]string{},
	}
	s.periods = changes.Periods{
		PreviousStart: c.previous.from, Start: c.current.from, Zone: c.query.zone, Currency: c.prices().currency,
		ID: s.idOf, User: s.userOf, TypicalError: s.typicalErrorOf,
	}
	return s
}

// ListChanges returns what got worse since the period before, with the causes.
func (u *Service) ListChanges(ctx context.Context, req *pb.PeriodRequest) (*pb.ListChangesResponse, error) {
	reply, c, err := u.compareChanges(ctx, req)
	if err != nil || c.isOfWeeks() {
		return reply, err
	}
	return reply, u.addOnsets(ctx, reply, c)
}

// compareChanges compares two periods, and finds onsets only if they are weeks. The comparison's snapshot is closed.
func (u *Service) compareChanges(ctx context.Context, req *pb.PeriodRequest) (reply *pb.ListChangesResponse, done *comparison, err error) {
	low, err := parseScoreFilters("low_score", req.GetLowScore())
	if err != nil {
		return nil, nil, err
	}
	if slices.ContainsFunc(low, scoreFilter.selectsUnscored) {
		return nil, nil, graph.Invalidf("low_score", "needs a value after =, as in tone=rude")
	}
	err = u.compare(ctx, req, func(c *comparison) error {
		done = c
		if err := c.chooseSample(cmp.Or(u.sampleLimits, sampleLimits{maxComparedTraces, maxScannedSteps})); err != nil {
			return err
		}
		s := newChangeSearch(c)
		if c.isOfWeeks() {
			s.periods.End = c.end()
		}
		s.periods.Recording = c.recording(time.Now())
		if err := s.collect(); err != nil {
			return err
		}
		s.periods.Bill = c.bill()
		assumptions, untested, err := s.judgeScores(low, req.LowScore)
		if err != nil {
			return err
		}
		reply, err = s.periods.Compare(ctx)
		if err != nil {
			return err
		}
		warnings, err := c.traceWarnings()
		reply.Untested = append(reply.Untested, untested...)
		reply.Warnings = slices.Concat(warnings, c.sample.warnings(), assumptions, reply.Warnings)
		if s.truncated {
			reply.Warnings = append(reply.Warnings, fmt.Sprintf(
				"only %d score names, and %d models, prompts and tools of each trace, were compared", maxScoreNames, maxFactors))
		}
		return err
	})
	return reply, done, err
}

func (s *changeSearch) collect() error {
	documents, err := s.View.CountNodes(0, stored.DocumentType)
	if err != nil {
		return err
	}
	if documents > 0 {
		s.periods.Sources = s.readSources
	}
	ranges := stepRanges{}
	err = s.eachSampled(span{s.previous.from, s.current.to}, func(row *traceRow) error {
		ranges.add(s.sample, row)
		return s.addTrace(row)
	})
	if err != nil || len(s.byKey) == 0 {
		return err
	}
	s.addServices()
	return s.eachOfSampled(ranges, func(e *entry) error {
		switch t := s.byKey[e.trace]; {
		case e.isOfWholeSession():
			s.addRating(s.wholeSession(e.session), e)
		case t == nil:
		case e.class() == scoreClass:
			s.addRating(&t.Trace, e)
			t.noteScored(e)
		default:
			return s.addStep(t, e)
		}
		return nil
	})
}

func (s *changeSearch) addTrace(row *traceRow) error {
	duration, err := s.duration(row)
	if err != nil {
		return err
	}
	if remnants.IsArchived(row.lastCall) { // the tenant's count of documents leaves out archived ones
		s.periods.Sources = s.readSources
	}
	t := &comparedTrace{root: row.Position, services: row.services, Trace: changes.Trace{
		Digest: row.trace, Session: int64(row.session), Start: row.Time, IsCurrent: s.current.contains(row.Time),
		Failed: row.failure != 0, Abandoned: row.outcome() == stored.Abandoned,
		Milliseconds: float64(amount(duration.Milliseconds())), Factors: make([]*changes.Factor, 0, 6),
	}}
	if !row.hasSeveralSessions { // otherwise the spans may name the user of another session
		t.user = row.user
	}
	s.addFactor(t, changes.Key{Kind: "release", Name: row.release})
	s.addFactor(t, changes.Key{Kind: "environment", Name: row.environment})
	if row.isSpan { // otherwise the name is that of a model or a tool
		s.addFactor(t, changes.Key{Kind: "name", Name: row.name})
	}
	for _, tag := range (cell{tags: row.tags}).tagList() {
		s.addFactor(t, changes.Key{Kind: "tag", Name: tag})
	}
	s.periods.Traces = append(s.periods.Traces, &t.Trace)
	s.byKey[row.trace] = t
	return nil
}

// addServices adds the applications as factors, if the traces differ in them. It adds none if any trace is unmarked,
// because every application would then seem new.
func (s *changeSearch) addServices() {
	services := map[string][]string{}
	for _, t := range s.byKey {
		if t.services == "" {
			return
		}
		if _, known := services[t.services]; !known {
			services[t.services] = decodeServices(t.services)
		}
	}
	if len(services) < 2 {
		return
	}
	for _, trace := range s.periods.Traces {
		t := s.byKey[trace.Digest]
		for _, service := range services[t.services] {
			s.addFactor(t, changes.Key{Kind: "service", Name: service})
		}
	}
}

func (s *changeSearch) addFactor(t *comparedTrace, key changes.Key) {
	switch {
	case key.Name == "":
	case len(t.Factors) >= maxFactors:
		s.truncated = true
	default:
		t.Add(s.periods.Factor(key))
	}
}

// noteScored records a score of the trace. The stored inputs of an answer have the documents of all calls in its
// session. A scored call is taken as the answer unless another call is scored too, or a later call retried or continued
// it.
func (t *comparedTrace) noteScored(e *entry) {
	isSecond := t.scoredCall != 0 && t.scoredCall != e.call
	mayBeStep := e.failure != "" || e.finishReason == "tool_calls"
	t.mayLackSources = t.mayLackSources || isSecond || mayBeStep
	t.scoredCall = e.call
}

// rankAsOrigin returns a sort key by which the step with the lowest key is the origin of the trace's outcome. It
// returns nil for a step that cannot be the origin.
func (t *comparedTrace) rankAsOrigin(e *entry) []byte {
	switch {
	case e.failure != "":
		// An error also fails the spans around its origin. Those are neither calls nor tools, end later and start earlier.
		rank := appendFlag(appendFlag(nil, e.kind == otherFailure), e.kind == otherFailure && e.node == t.root)
		return appendOrdered(appendOrdered(rank, e.end()), ^e.start)
	case t.Abandoned && e.interruption() == stored.Abandoned:
		return appendOrdered(nil, ^e.start) // the latest step, which is also the innermost
	}
	return nil
}

func (s *changeSearch) addStep(t *comparedTrace, e *entry) error {
	t.mayLackSources = t.mayLackSources || int64(e.session) != t.Session
	rank := t.rankAsOrigin(e)
	isOrigin := rank != nil && (t.Origin == nil || bytes.Compare(rank, t.originRank) < 0)
	if isOrigin {
		t.Origin = s.periods.Factor(e.origin())
		t.originRank = rank
	}
	if e.failure != "" && (isOrigin || e.kind != otherFailure) && len(t.Failures) < maxFactors {
		t.AddFailure(changes.Failure{Step: s.periods.Factor(e.origin()), Error: e.failure, Node: int64(e.node)}, isOrigin)
	}
	if e.kind == otherFailure {
		return nil
	}
	cost, priced := s.prices().lineOf(&e.contribution).cost(&e.totals)
	t.Cost += cost
	t.HasCost = t.HasCost || priced > 0
	t.Tokens += float64(max(e.counters[totalTokens], e.counters[promptTokens]+e.counters[completionTokens]))
	t.InputTokens += float64(e.counters[promptTokens])
	t.CachedTokens += float64(e.counters[cachedTokens])
	agent, prompt, err := s.namesOf(&e.cell)
	s.addFactor(t, e.step())
	s.addFactor(t, e.origin())
	s.addFactor(t, changes.Key{Kind: "agent", Name: agent})
	s.addFactor(t, changes.Key{Kind: "prompt", Name: prompt.name, Version: prompt.version})
	return err
}

func (s *changeSearch) idOf(t *changes.Trace) (string, error) {
	d, at := newDeriver(s.View), s.byKey[t.Digest].root
	root, _ := d.node(at)
	id := d.traceID(at, root)
	return id, d.err
}

// readSources takes the sources of a trace from the stored inputs of its scored answer, or else from the graph.
func (s *changeSearch) readSources(trace *changes.Trace) ([]string, error) {
	t := s.byKey[trace.Digest]
	if t.scoredCall != 0 && !t.mayLackSources {
		inputs, err := s.Rows.Get(kindInputs, nodeKey(graph.Position(t.Session), t.scoredCall))
		if err != nil {
			return nil, err
		}
		if inputs != nil {
			return sourcesIn(inputs)
		}
	}
	row, err := s.traceRow(t.Digest)
	if err != nil {
		return nil, err
	}
	return s.sourcesOf(row.lastCall)
}

func sourcesIn(inputs []byte) (sources []string, err error) {
	_, references, err := decodeInputs(inputs)
	for _, reference := range references {
		if source := reference.Source(); source != "" {
			sources = append(sources, source)
		}
	}
	return sources, err
}

// typicalError returns the commonest form of some errors of one group. It has the ids and numbers that more than half
// of them share, such as a status code.
func typicalError(messages []string) (typical string) {
	counts := map[string]int{}
	for _, message := range messages {
		words := errorWord.FindAllString(truncate.Runes(message, maxErrorRunes), -1)
		for _, word := range slices.Compact(slices.Sorted(slices.Values(words))) {
			counts[word]++
		}
	}
	maps.DeleteFunc(counts, func(_ string, n int) bool { return n < 2 || 2*n <= len(messages) })
	forms := map[string]int{}
	for _, message := range messages {
		form := errorGroupKeeping(message, counts)
		forms[form]++
		if forms[form] > forms[typical] {
			typical = form
		}
	}
	return typical
}
