package usage

// This file bounds the memory and the time of ListChanges with a sample. Every trace has the same chance, so the tests
// need no weights.

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/bits"
	"slices"
	"time"
)

// sampleLimits are the most traces that a comparison holds, and the most calls and tool invocations that it scans.
type sampleLimits struct{ traces, steps int64 }

const (
	maxComparedTraces = 200_000
	maxScannedSteps   = 5_000_000
)

// goldenRatio spreads consecutive numbers evenly over the range of a uint64.
const goldenRatio = 0x9e3779b97f4a7c15

// A traceSample has the traces that start in one of slotsPer slots of time, and of those one in sessionsPer sessions. Both
// rates are powers of two, so a smaller sample is part of a larger. The zero value has all traces.
type traceSample struct {
	slotsPer, sessionsPer uint64
	// slot is a minute for each week of the period.
	slot int64
}

// rateFor returns the lowest power of two that divides a count to at most a limit.
func rateFor(count, limit int64) uint64 { return 1 << bits.Len64(uint64((max(count, 1)-1)/limit)) }

func isDrawn(hash, rate uint64) bool { return hash <= math.MaxUint64/max(1, rate) }

// hasSession reports whether the sample has a trace's session. It draws anew for each hour, so that one endless session
// cannot fill the memory.
func (s traceSample) hasSession(row *traceRow) bool {
	hash := (uint64(row.session)*goldenRatio + uint64(bucketOf(row.Time, hour))) * goldenRatio
	return isDrawn((hash^hash>>32)*goldenRatio, s.sessionsPer)
}

// rate is the number of traces that each one of the sample stands for.
func (s traceSample) rate() uint64 { return max(1, s.slotsPer) * max(1, s.sessionsPer) }

func (s traceSample) warnings() []string {
	rate := s.rate()
	if rate <= 1 {
		return nil
	}
	return []string{fmt.Sprintf("the figures are those of a sample of one in %d traces; filter to compare all traces of a small group", rate)}
}

// chooseSample sets the sample from the totals of both periods.
func (c *comparison) chooseSample(limits sampleLimits) error {
	both := span{c.previous.from, c.current.to}
	var traces, steps int64
	err := c.sumTraces([]int64{both.from, both.to}, func(_ int, _ traceGroup, t *totals) { traces += t.counters[count] })
	if err != nil {
		return err
	}
	const maxStepsPerTrace = 500 // saves most comparisons the query
	if c.hasRollups() && traces*maxStepsPerTrace > limits.steps {
		query := *c.query
		query.span = both
		usage, err := c.Usage(c.ctx, &query)
		if err != nil {
			return err
		}
		steps = max(traces, usage.Total.GetCalls()+usage.Total.GetToolCalls())
	}
	c.sample.slot = int64(time.Minute) * max(1, (c.current.to-c.current.from)/defaultPeriod)
	c.sample.slotsPer = rateFor(steps, limits.steps)
	c.sample.sessionsPer = rateFor(traces/int64(c.sample.slotsPer), limits.traces)
	return nil
}

// eachSampled visits the traces of the sample that start in a span.
func (c *comparison) eachSampled(within span, visit func(*traceRow) error) error {
	ifSampled := func(row *traceRow) error {
		if !c.sample.hasSession(row) {
			return nil
		}
		return visit(row)
	}
	if c.sample.slotsPer <= 1 {
		return c.eachTrace(within, ifSampled)
	}
	length := c.sample.slot
	for slot := bucketOf(within.from, length); slot <= bucketOf(within.to-1, length); slot++ {
		if !isDrawn(uint64(slot)*goldenRatio, c.sample.slotsPer) {
			continue
		}
		part := span{max(within.from, bucketStart(slot, length)), min(within.to, bucketStart(slot+1, length))}
		if err := c.eachTrace(part, ifSampled); err != nil {
			return err
		}
	}
	return nil
}

// stepRanges has, for each slot of a sample, the time in which its traces ran.
type stepRanges map[int64]span

func (r stepRanges) add(s traceSample, row *traceRow) {
	const clockSkew = int64(time.Second)
	slot, ran := bucketOf(row.Time, s.slot), span{row.earliest - clockSkew, row.latest + clockSkew}
	if known, isKnown := r[slot]; isKnown {
		ran = span{min(known.from, ran.from), max(known.to, ran.to)}
	}
	r[slot] = ran
}

// merged returns the ranges in order and without overlaps, so that no step counts twice.
func (r stepRanges) merged() (merged []span) {
	for _, next := range slices.SortedFunc(maps.Values(r), func(a, b span) int { return cmp.Compare(a.from, b.from) }) {
		if last := len(merged) - 1; last >= 0 && next.from <= merged[last].to {
			merged[last].to = max(merged[last].to, next.to)
		} else {
			merged = append(merged, next)
		}
	}
	return merged
}

// eachOfSampled visits the entries that can belong to the traces of the sample. That includes all scores, which may come
// at any later time.
func (c *comparison) eachOfSampled(ranges stepRanges, visit func(*entry) error) error {
	if c.sample.slotsPer <= 1 {
		return c.eachOfTraces(allClasses, visit)
	}
	for _, within := range ranges.merged() {
		if err := c.eachByTime(c.ctx, stepClasses, within, func(e *entry) (bool, error) { return true, visit(e) }); err != nil {
			return err
		}
	}
	return c.eachOfTraces([]class{scoreClass}, visit)
}
