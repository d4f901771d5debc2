package changes

// This file finds the times at which the total cost was far above that of earlier days. The measure cost is per trace
// and needs several users, so it misses one user's loop.

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	spending = "spending"
	// 24 hours are a fault if they cost over spendingGrowth times the dearest earlier day, and minSpendingRise more.
	spendingGrowth  = 3
	minSpendingRise = 1 // in the currency
	// The baseline is the baselineDays before those hours. It needs minBaselineDays with traffic and without a fault.
	baselineDays, minBaselineDays = 14, 7
	hoursPerDay                   = 24
	// listedHours is how long a fault is listed after its end. One that lasts so long has become the usual.
	listedHours = 7 * hoursPerDay
	// testedHours reaches back to the faults in the baseline of the listed ones.
	testedHours = listedHours + baselineDays*hoursPerDay
	readHours   = testedHours + (baselineDays+1)*hoursPerDay
)

// A Bill reads the costs of all selected calls.
type Bill struct {
	// ByHour returns the cost of each clock hour that had a call, by its start in Unix nanoseconds.
	ByHour func(from, to time.Time) (map[int64]float64, error)
	// ByName returns the cost of each service or each model.
	ByName func(kind string, from, to time.Time) (map[string]float64, error)
	// OneIn is the number of traces that each compared trace stands for.
	OneIn float64
}

// hourlyCosts are the costs of consecutive clock hours, of which the last may be incomplete.
type hourlyCosts struct {
	start, end time.Time
	costs      []float64
	hadCalls   []bool
}

// A spendingFault is a time of high spending. Its times are indexes of hourlyCosts.
type spendingFault struct {
	// The hours [since, until) have the rise. resolved is the end of the first 24 hours below the bound, or 0.
	since, until, resolved int
	// peak is the cost of its dearest 24 hours.
	peak     float64
	baseline spendingBaseline
}

// A spendingBaseline is the dearest of some days.
type spendingBaseline struct {
	days, firstHour int
	cost            float64
}

func (b spendingBaseline) isExceededBy(cost float64) bool {
	return cost > spendingGrowth*b.cost && cost >= b.cost+minSpendingRise
}

// hourlyBound is the cost of an hour at which 24 of them are a fault.
func (b spendingBaseline) hourlyBound() float64 {
	return max(spendingGrowth*b.cost, b.cost+minSpendingRise) / hoursPerDay
}

// addSpending lists the faults of spending, except those that the listed faults of cost explain.
func (p *Periods) addSpending(reply *pb.ListChangesResponse) error {
	if p.Bill == nil || p.End == 0 {
		return nil
	}
	h, err := p.Bill.hourlyCosts(time.Unix(0, p.End))
	if err != nil {
		return err
	}
	for _, fault := range h.faults() {
		isPast := fault.resolved != 0 && fault.resolved < len(h.costs)-listedHours
		if isPast || p.isExplainedByCost(h, fault, slices.Concat(reply.Onsets, reply.EndedOnsets)) {
			continue
		}
		f, err := p.describeSpending(h, fault)
		if err != nil {
			return err
		}
		if f.Until == nil {
			reply.Onsets = append(reply.Onsets, f)
		} else {
			reply.EndedOnsets = append(reply.EndedOnsets, f)
		}
	}
	return nil
}

func (b *Bill) hourlyCosts(end time.Time) (*hourlyCosts, error) {
	start := end.Add(-1).Truncate(time.Hour).Add(-(readHours - 1) * time.Hour)
	h := &hourlyCosts{start: start, end: end, costs: make([]float64, readHours), hadCalls: make([]bool, readHours)}
	byHour, err := b.ByHour(start, end)
	for i := range h.costs {
		h.costs[i], h.hadCalls[i] = byHour[h.timeOf(i).UnixNano()]
	}
	return h, err
}

// timeOf returns the start of an hour, or the period's end if that is earlier.
func (h *hourlyCosts) timeOf(hour int) time.Time {
	if hour == len(h.costs) {
		return h.end
	}
	return h.start.Add(time.Duration(hour) * time.Hour)
}

func (h *hourlyCosts) sum(from, to int) (total float64) {
	for _, cost := range h.costs[from:to] {
		total += cost
	}
	return total
}

// faults tests the 24 hours before each clock hour and before the end, so a later check repeats the earlier ones.
func (h *hourlyCosts) faults() (found []spendingFault) {
	lastResolved := 0
	for to := len(h.costs) - testedHours; to <= len(h.costs); to++ {
		baseline := h.baselineBefore(to-hoursPerDay, found)
		from := max(to-hoursPerDay, lastResolved) // what is left of a fault does not begin the next
		if baseline.days < minBaselineDays || !baseline.isExceededBy(h.sum(from, to)) {
			continue
		}
		f := spendingFault{since: h.riseBegins(from, to, baseline), baseline: baseline}
		if isListed := h.follow(&f, to); !isListed {
			to = f.since + listedHours
			continue
		}
		found = append(found, f)
		if f.resolved == 0 {
			break
		}
		to, lastResolved = f.resolved, f.resolved
	}
	return found
}

// baselineBefore counts days back from an hour.
func (h *hourlyCosts) baselineBefore(hour int, faults []spendingFault) (b spendingBaseline) {
	for day := range baselineDays {
		to := hour - day*hoursPerDay
		from := to - hoursPerDay
		hasFault := slices.ContainsFunc(faults, func(f spendingFault) bool { return f.since < to && from < f.until })
		if hasFault || !slices.Contains(h.hadCalls[from:to], true) {
			continue
		}
		b.days++
		if cost := h.sum(from, to); cost >= b.cost {
			b.cost = cost
			b.firstHour = from
		}
	}
	return b
}

// riseBegins returns the hour from which the hours up to `to` exceed their bound the most.
func (h *hourlyCosts) riseBegins(from, to int, b spendingBaseline) int {
	best := to - 1
	for since := best - 1; since >= from; since-- {
		if h.sum(since, best) > float64(best-since)*b.hourlyBound() {
			best = since
		}
	}
	return best
}

// riseEnds returns the hour up to which the hours from `from` exceed their bound the most.
func (h *hourlyCosts) riseEnds(from, to int, b spendingBaseline) int {
	best := from + 1
	for until := best + 1; until <= to; until++ {
		if h.sum(best, until) > float64(until-best)*b.hourlyBound() {
			best = until
		}
	}
	return best
}

// follow sets the peak and the end of a fault that was found at an hour. It keeps the baseline, which thus has none of the
// fault's days. It returns false if the fault lasts for listedHours.
func (h *hourlyCosts) follow(f *spendingFault, found int) bool {
	f.until = len(h.costs)
	for to := found; to <= len(h.costs); to++ {
		cost := h.sum(to-hoursPerDay, to)
		f.peak = max(f.peak, h.sum(max(to-hoursPerDay, f.since), to))
		isWholeHour := h.timeOf(to).Equal(h.timeOf(to).Truncate(time.Hour)) // the rest of an hour could undo an end
		switch {
		case isWholeHour && !f.baseline.isExceededBy(cost):
			f.resolved = to
			f.until = h.riseEnds(f.since, to, f.baseline)
			return true
		case to > f.since+listedHours:
			return false
		}
	}
	return true
}

// usualCost returns what a fault's time would cost at the pace of a day.
func (h *hourlyCosts) usualCost(f spendingFault, dailyCost float64) float64 {
	return dailyCost * h.timeOf(f.until).Sub(h.timeOf(f.since)).Hours() / hoursPerDay
}

// rise returns what a fault cost beyond its baseline.
func (h *hourlyCosts) rise(f spendingFault) float64 {
	return h.sum(f.since, f.until) - h.usualCost(f, f.baseline.cost)
}

// isExplainedByCost reports whether dearer traces account for two thirds of a fault's rise.
func (p *Periods) isExplainedByCost(h *hourlyCosts, f spendingFault, onsets []*pb.ChangeFinding) bool {
	explained := 0.0
	for _, onset := range onsets {
		if onset.Measure == cost {
			explained += p.Bill.OneIn * p.addedCost(onset, h.timeOf(f.since).UnixNano(), h.timeOf(f.until).UnixNano())
		}
	}
	return explained >= (1-maxRemainingRise)*h.rise(f)
}

// addedCost returns what the traces of a fault of cost added to the bill in [from, to). A runaway trace is not its effect.
func (p *Periods) addedCost(onset *pb.ChangeFinding, from, to int64) (added float64) {
	from = max(from, onset.Since.AsTime().UnixNano())
	if onset.Until != nil {
		to = min(to, onset.Until.AsTime().UnixNano())
	}
	var group *Factor
	for _, c := range onset.Causes {
		if c.Kind == "model" {
			group = p.byKey[Key{Kind: c.Kind, Name: c.Name, Requested: c.Requested}]
		}
	}
	var costs []float64
	for _, t := range p.Traces {
		if t.HasCost && t.Start >= from && t.Start < to && (group == nil || t.has(group)) {
			costs = append(costs, t.Cost)
		}
	}
	slices.Sort(costs)
	for _, cost := range costs {
		if cost <= minRunawayRatio*costs[(len(costs)-1)*9/10] {
			added += cost - meanOf(onset.Baseline)
		}
	}
	return added
}

func (p *Periods) describeSpending(h *hourlyCosts, fault spendingFault) (*pb.ChangeFinding, error) {
	f := &pb.ChangeFinding{
		Kind: "onset", Measure: spending, Title: "Higher spending", Since: timestamppb.New(h.timeOf(fault.since)),
		Current:  &pb.TraceMeasure{Value: roundTo(fault.peak, 1e9)},
		Baseline: &pb.TraceMeasure{Value: roundTo(fault.baseline.cost, 1e9)},
	}
	amount := func(cost float64) string { return fmt.Sprintf("%.2f %s", cost, p.Currency) }
	recovery := ""
	if fault.resolved != 0 {
		f.Until = timestamppb.New(h.timeOf(fault.until))
		recovery = fmt.Sprintf(" After it ended: %s in 24 hours.", amount(h.sum(fault.resolved-hoursPerDay, fault.resolved)))
	}
	f.Detail = fmt.Sprintf("%s: %s within 24 hours, against %s on the dearest of %d earlier days.%s",
		p.describeTime(f), amount(fault.peak), amount(fault.baseline.cost), fault.baseline.days, recovery)
	cause, err := p.Bill.causeOf(h, fault)
	if cause != nil {
		f.Causes = []*pb.RiseCause{cause}
		f.Title += ", with the " + map[string]string{"service": "application", "model": "model"}[cause.Kind] + " " + cause.Name
	}
	return f, err
}

// causeOf returns the application or the model that has over half of a fault's rise, or nil. If one of each has, it
// returns the one that cost less before, which says more.
func (b *Bill) causeOf(h *hourlyCosts, f spendingFault) (cause *pb.RiseCause, _ error) {
	for _, kind := range []string{"service", "model"} {
		during, err := b.ByName(kind, h.timeOf(f.since), h.timeOf(f.until))
		if err != nil {
			return nil, err
		}
		before, err := b.ByName(kind, h.timeOf(f.baseline.firstHour), h.timeOf(f.baseline.firstHour+hoursPerDay))
		if err != nil {
			return nil, err
		}
		for _, name := range slices.Sorted(maps.Keys(during)) {
			hasMost := name != "" && during[name]-h.usualCost(f, before[name]) > h.rise(f)/2
			if hasMost && (cause == nil || before[name] < cause.Previous.Value) {
				cause = &pb.RiseCause{
					Kind: kind, Name: name, Current: &pb.TraceMeasure{Value: during[name]}, Previous: &pb.TraceMeasure{Value: before[name]},
				}
			}
		}
	}
	return cause, nil
}
