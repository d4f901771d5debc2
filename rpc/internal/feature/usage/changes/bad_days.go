package changes

// This file keeps a version that ran only on a bad day from being blamed for that day.

import (
	"cmp"
	"slices"
)

const (
	// minDensity is the share of the traffic that a version must have had for a while to be confounded with that time.
	minDensity = 1.0 / 3
	// confirmationLevel is for a version that a stricter test has already found worse.
	confirmationLevel = 0.05
)

// ranOnUsualBadDay reports whether a version had the traffic for only a stretch of this period, and was no worse than the worst
// equally long stretch of the period before. The sessions of one day are not independent: they share a provider's load.
func (m *measure) ranOnUsualBadDay(f *Factor) bool {
	if !isOneOf(f.Kind, "release", "prompt") {
		return false
	}
	previous, current := m.timelines(f.Family)
	own := m.groups[f.index].current.N
	if len(previous) < minTraces || own == 0 {
		return false
	}
	share := own / float64(len(current))
	_, density := highestStretch(current, int(own), func(r row) float64 { return indicator(r.has(f)) })
	if density <= max(minDensity, 2*share) { // it ran beside the others, or for most of the period
		return false
	}
	// If votes are sparse, one heavy user is enough to form such a stretch. So a version that is also worse than the
	// traces beside it is not excused.
	if m.isWorseAtTheSameTime(f, current) {
		return false
	}
	value := plain
	if m.isAmount() {
		value = fourthRoot
	}
	// Find the worst stretch of the previous period that is as long as the version's stretch, as a share of the rows.
	length := max(minTraces, int(share/density*float64(len(previous))))
	worst, _ := highestStretch(previous, length, value)
	c := m.compare(m.rows, func(t *Trace) side {
		isInWorst := t.Start >= worst[0].Start && t.Start <= worst[len(worst)-1].Start
		isInWorstBefore := !t.IsCurrent && isInWorst && t.belongsTo(f.Family)
		return sideIf(t.IsCurrent && t.has(f), isInWorstBefore)
	})
	return !c.isWorse(causeLevel)
}

// isWorseAtTheSameTime compares a version with the rows that ran beside it, which shared its bad days. A few rows at each end do
// not extend its time.
func (m *measure) isWorseAtTheSameTime(f *Factor, timeline []row) bool {
	own := slices.DeleteFunc(slices.Clone(timeline), func(r row) bool { return !r.has(f) })
	skipped := len(own) / 20
	first, last := own[skipped].Start, own[len(own)-1-skipped].Start
	c := m.compareWithPeers(m.rows, func(t *Trace) side {
		isInTime := t.IsCurrent && t.Start >= first && t.Start <= last
		return sideIf(isInTime && t.has(f), isInTime && t.belongsTo(f.Family))
	})
	return c.isWorse(confirmationLevel)
}

// belongsTo reports whether a trace has a family. Every trace belongs to the nil family.
func (t *Trace) belongsTo(family *Factor) bool { return family == nil || t.has(family) }

// timelines returns the rows of a family in each period, by their start.
func (m *measure) timelines(family *Factor) (previous, current []row) {
	if m.byStart == nil {
		m.byStart = slices.Clone(m.rows)
		slices.SortStableFunc(m.byStart, func(a, b row) int { return cmp.Compare(a.Start, b.Start) })
	}
	for _, r := range m.byStart {
		switch {
		case !r.belongsTo(family):
		case r.IsCurrent:
			current = append(current, r)
		default:
			previous = append(previous, r)
		}
	}
	return previous, current
}

// highestStretch returns the consecutive rows with the highest mean. length is 1 to len(rows).
func highestStretch(rows []row, length int, value func(row) float64) (stretch []row, mean float64) {
	var sum, highest float64
	for i, r := range rows {
		sum += value(r)
		first := i + 1 - length
		if first < 0 {
			continue
		}
		if stretch == nil || sum > highest {
			stretch = rows[first : i+1]
			highest = sum
		}
		sum -= value(rows[first])
	}
	return stretch, highest / float64(length)
}
