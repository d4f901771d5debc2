package usage

// This file adds the daily totals of expired sessions to a query.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The warnings for a query that the daily totals cannot answer exactly.
const (
	unselectableWarning = "the result lacks expired sessions: their daily totals have no user, session, metadata, tag, " +
		"error text or scored call to select by"
	cutWarning        = "the result lacks expired sessions on a day that the time range cuts: their totals are by UTC day"
	ungroupedWarning  = "expired sessions are in the group without a name: their daily totals have no user, session, metadata or tag"
	coarseWarning     = "expired sessions have totals by UTC day, each of which counts in the period that has its middle"
	uncountedWarning  = "the result may lack sessions that expired without being added to the daily totals"
	noServiceWarning  = "expired calls that were imported as chats or are older than feature level 6 count as calls without a service"
	belowLevelWarning = "the result may lack calls up to %s: sessions that expired below feature level 4 have no daily totals"
)

// eachDailyTotal visits the totals that overlap a span.
func (r *Reader) eachDailyTotal(s span, visit func(*pb.DailyTotal, span) (more bool, err error)) error {
	for n, err := range stored.At(r.live, r.live.LookupFrom([]byte(dailyPrefix), dailyKey(bucketOf(s.from, day)))) {
		if err != nil {
			return err
		}
		d := n.Recording.GetDailyTotal()
		covered := span{bucketStart(d.GetFirstHour(), hour), bucketStart(d.GetLastHour()+1, hour)}
		switch {
		case !slices.Contains(kindNames, d.GetDimensions()["kind"]):
		case bucketOf(covered.from, day) > bucketOf(s.to-1, day):
			return nil
		case covered.from < s.to && s.from < covered.to:
			if more, err := visit(d, covered); err != nil || !more {
				return err
			}
		}
	}
	return nil
}

// readExpired adds the daily totals, and returns the warnings about them.
func (a *aggregation) readExpired() ([]string, error) {
	if a.live == nil || a.selected.SessionID != "" || a.req.TraceId != "" {
		return nil, nil
	}
	warnings, err := a.uncountedWarnings(a.span.from)
	if err != nil {
		return nil, err
	}
	a.resolvedSession = resolvedSession{}
	a.callMetadata = nil
	a.unmarked.isDeferred = false
	clear(a.targets)
	err = a.eachDailyTotal(a.span, func(d *pb.DailyTotal, covered span) (bool, error) {
		if a.selectsByDetail() {
			warnings[unselectableWarning] = true
			return false, nil
		}
		return true, a.addDailyTotal(d, covered, warnings)
	})
	return slices.Sorted(maps.Keys(warnings)), err
}

// uncountedWarnings returns the warnings about sessions that expired without daily totals, and may have had calls at or
// after from.
func (r *Reader) uncountedWarnings(from int64) (map[string]bool, error) {
	warnings := map[string]bool{}
	for n, err := range stored.Lookup(r.live, dailyKey(uncountedDay)) {
		if err != nil {
			return nil, err
		}
		if bucketStart(n.Recording.GetDailyTotal().GetLastHour()+1, hour) > from {
			warnings[uncountedWarning] = true
		}
	}
	before, err := r.uncountedBefore()
	if err != nil {
		return nil, err
	}
	if before > max(0, from) {
		warnings[fmt.Sprintf(belowLevelWarning, time.Unix(0, before).UTC().Format(time.DateOnly))] = true
	}
	return warnings, nil
}

// uncountedBefore returns the time before which the tenant's policies may have deleted calls without daily totals, or 0.
func (r *Reader) uncountedBefore() (before int64, err error) {
	policies, err := r.state.Policies()
	for _, p := range policies {
		before = max(before, p.UncountedBefore)
	}
	return before, err
}

// selectsByDetail reports whether the query has a filter that daily totals cannot decide.
func (q *Query) selectsByDetail() bool {
	byError := q.req.GetError() != "" && q.req.GetError() != expiredError
	return byError || len(q.selected.Metadata)+len(q.req.CallMetadata)+len(q.req.Tags)+len(q.scores) > 0
}

func (a *aggregation) addDailyTotal(d *pb.DailyTotal, covered span, warnings map[string]bool) error {
	c, err := a.cellWith(d.Dimensions)
	if c.lacksService() && a.usesService() {
		warnings[noServiceWarning] = true
	}
	matches, otherErr := a.matchesCell(&c)
	if err := cmp.Or(err, otherErr); err != nil || !matches {
		return err
	}
	if covered.from < a.span.from || covered.to > a.span.to {
		warnings[cutWarning] = true
		return nil
	}
	if len(a.metadataKeys)+len(a.callKeys) > 0 || a.groupsBy("session", "tag", "tags") {
		warnings[ungroupedWarning] = true
	}
	if a.periodOf(covered.from) != a.periodOf(covered.to-1) {
		warnings[coarseWarning] = true
	}
	middle := covered.from/2 + covered.to/2
	return a.add(a.periodOf(middle), bucketOf(middle, day), c.append(nil), totalsIn(d))
}
