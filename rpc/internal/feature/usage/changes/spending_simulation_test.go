package changes

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const loopLength = 6 * oneHour

// addLoop makes one user repeat a request of the large model for six hours, 30 times as often as a day has requests.
func (s *shop) addLoop(weeklyTraces int) {
	traces := int64(30 * weeklyTraces / 7)
	for i := range traces {
		s.addSession(s.faultStart+i*loopLength/traces, 1, func(c *request) {
			c.user = "runaway"
			c.model = "large"
			c.voted = 0
		})
	}
}

// spendingChecks returns the faults of spending that a check at an instant lists.
func (s *shop) spendingChecks(t testing.TB) func(end int64) []*pb.ChangeFinding {
	var charges []charge
	large := s.periods.Factor(Key{Kind: "model", Name: "large"})
	for _, trace := range s.periods.Traces {
		model := map[bool]string{true: "large", false: "small"}[trace.has(large)]
		charges = append(charges, charge{trace.Start, "shop", model, trace.Cost})
	}
	p := *s.periods
	p.Bill = billOf(charges)
	return func(end int64) []*pb.ChangeFinding {
		if len(spendingAt(t, p, end)) == 0 { // the test of cost takes far longer
			return nil
		}
		return spendingAt(t, p, end, s.check(t, end, cost)...)
	}
}

// TestHourlyChecksOfSpending prints the figures of docs/reference/benchmarks.md.
func TestHourlyChecksOfSpending(t *testing.T) {
	if *onsetSeeds == 0 {
		t.Skip("takes minutes; run it with make bench NAME=onsets")
	}
	for _, weeklyTraces := range []int{1000, 10_000} {
		seeds := max(1, *onsetSeeds*1000/min(weeklyTraces, 5000))
		t.Run(fmt.Sprint(weeklyTraces, "/a runaway user"), func(t *testing.T) { reportLoops(t, weeklyTraces, max(1, *onsetSeeds/5)) })
		t.Run(fmt.Sprint(weeklyTraces, "/unchanged"), func(t *testing.T) {
			alarms := 0
			for seed := range seeds {
				// The last check lists every fault of its week.
				alarms += min(1, len(newShop(*firstOnsetSeed+seed, weeklyTraces, nil).spendingChecks(t)(3*oneWeek)))
			}
			t.Logf("a false alarm of spending in %d of %d weeks", alarms, seeds)
		})
	}
}

// reportLoops checks 20 minutes past every hour, for two days from the start of a loop.
func reportLoops(t *testing.T, weeklyTraces, seeds int) {
	var starts, ends []float64 // delays in hours
	var named, unsteady int
	for seed := range seeds {
		s := newShop(*firstOnsetSeed+seed, weeklyTraces, nil)
		s.addLoop(weeklyTraces)
		check := s.spendingChecks(t)
		var states []string
		for at := s.faultStart - s.faultStart%oneHour + oneHour/3; at < s.faultStart+2*oneDay; at += oneHour {
			listed := check(at)
			state := fmt.Sprint(len(listed), len(listed) > 0 && listed[0].Until != nil)
			switch {
			case slices.Contains(states, state) || len(listed) != 1:
			case listed[0].Until == nil:
				starts = append(starts, time.Duration(at-s.faultStart).Hours())
				named += int(indicator(causeNames(listed[0].Causes) == "model large"))
			default:
				ends = append(ends, time.Duration(at-s.faultStart-loopLength).Hours())
			}
			if len(listed) > 0 || states != nil {
				states = append(states, state)
			}
		}
		unsteady += int(indicator(len(slices.Compact(states)) > 2))
	}
	median := func(all []float64) float64 { return append(slices.Sorted(slices.Values(all)), math.NaN())[len(all)/2] }
	t.Logf("of %d, found %d after a median of %.1f hours, and named the model in %d; ended %d after %.0f hours; over two messages %d",
		seeds, len(starts), median(starts), named, len(ends), median(ends), unsteady)
}

//test:norace
func TestARunawayUserIsAFaultOfSpendingAlone(t *testing.T) {
	s := newShop(1, 1000, nil)
	s.addLoop(1000)
	check := s.spendingChecks(t)
	if before := check(s.faultStart); len(before) > 0 {
		t.Errorf("got %v before the loop", before)
	}
	during := check(s.faultStart + loopLength)
	if len(during) != 1 || during[0].Until != nil || during[0].Title != "Higher spending, with the model large" {
		t.Errorf("got %v, want one present fault of the large model", during)
	}
	if after := check(s.faultStart + 2*oneDay); len(after) != 1 || after[0].Until == nil {
		t.Errorf("got %v, want one ended fault", after)
	}
}
