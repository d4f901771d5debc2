package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// Bounds on the memory and the reply of a query.
const (
	maxLabelBytes     = 64 << 20
	maxCachedSeries   = 100_000
	maxUnpricedModels = 1000
)

// A series is a group without its period.
type series struct {
	// values has one value for each dimension. The value of the period is empty.
	values  []string
	periods map[int64]*tally
	// filters are the group_filters of its rows.
	filters map[string]string
}

// A target is where the rows of a cell are added. It has no series if the filters exclude the cell, and one for each
// tag if the query groups by tag.
type target struct {
	cell   cell
	series []*series
	// totalOnly marks a cell that counts only in the total, because it lacks a property of calls that the query groups
	// by.
	totalOnly bool
	// isDeferred marks a cell whose contributions are read later, for their service.
	isDeferred bool
}

// An aggregation is a running query.
type aggregation struct {
	callFilter
	// A query reads the rollups of one metadata key ("" for none), the hours of one session after another, or entries.
	rollupKey string
	position  graph.Position
	resolvedSession
	callMetadata subject.Resolved
	// targets caches by the part of a row's key that follows its bucket.
	targets            map[string]target
	series             map[string]*series
	groups, labelBytes int
	// total is summed row by row if the query groups by tag, because the groups then overlap.
	total tally
	// wholeTotal, unless it is nil, replaces it, because not all groups were read.
	wholeTotal tally
	// maskedUserKey is the key of the first masked user. maySplitUser is set if a later one has the other key.
	maskedUserKey string
	maySplitUser  bool
	unmarked      unmarkedRows
	users         userRows
}

// A level is a table of buckets. Below the finest level are the contributions.
type level struct {
	kind   byte
	prefix []byte
	width  int64
}

// Usage runs a query.
func (r *Reader) Usage(ctx context.Context, q *Query) (*pb.UsageResponse, error) {
	a := r.newAggregation(q)
	a.unmarked.isDeferred = q.usesService()
	scans, err := a.readRows(ctx)
	switch {
	case err != nil:
	case a.unmarked.calls > maxUnmarkedCalls:
		a = r.newAggregation(q)
		a.unmarked.isOverLimit = true
		scans, err = a.readRows(ctx)
	case len(a.unmarked.days) > 0:
		scans = true
		err = a.readUnmarked(ctx)
	}
	if err != nil {
		return nil, err
	}
	expired, err := a.readExpired()
	if err != nil {
		return nil, err
	}
	a.numberGroups()
	reply, err := a.reply()
	if err != nil {
		return nil, err
	}
	reply.Scanned = scans
	reply.Warnings, err = r.warnings(ctx, q.selected.SessionID, q.selected.Metadata, q.span.from)
	reply.Warnings = append(reply.Warnings, expired...)
	reply.Warnings = append(reply.Warnings, scoreLimitWarnings(reply.Total.GetScores())...)
	reply.Warnings = append(reply.Warnings, a.total.rangeWarnings()...)
	reply.Warnings = append(reply.Warnings, a.total.tierWarnings()...)
	if a.unmarked.isOverLimit {
		reply.Warnings = append(reply.Warnings, fmt.Sprintf(unmarkedWarning, maxUnmarkedCalls))
	}
	if a.maySplitUser {
		reply.Warnings = append(reply.Warnings, splitUserWarning)
	}
	return reply, err
}

func (r *Reader) newAggregation(q *Query) *aggregation {
	return &aggregation{callFilter: callFilter{Reader: r, Query: q}, targets: map[string]target{}, series: map[string]*series{}}
}

// readRows reads the coarsest rows that can answer the query. scans is false if those are rollups.
func (a *aggregation) readRows(ctx context.Context) (scans bool, err error) {
	scans = a.selected.SessionID != "" || slices.Contains(a.groupBy, "session") || len(a.metadataKeys) > 1
	if len(a.metadataKeys) == 1 {
		a.rollupKey = a.metadataKeys[0]
		// The sessions of one user are fewer rows than the rollups of all users.
		_, filtered := a.selected.Metadata[a.rollupKey]
		coversAllUsers := a.rollupKey == userKey && !filtered
		hasRollups := slices.Contains(a.MetadataKeys, a.rollupKey) || coversAllUsers
		scans = scans || !hasRollups
	}
	switch {
	case a.hasCallDays():
		scans, err = a.readCallDays(ctx)
	case a.needsEntries():
		scans, err = true, a.readEntries(ctx, a.span)
	case a.groupsAllUsers():
		scans, err = a.readUsers(ctx)
	case a.canSelectSessions():
		err = a.readFirstSessions(ctx)
	case scans:
		err = a.readSessions(ctx)
	default:
		err = a.readRollups(ctx)
	}
	return scans, err
}

func (a *aggregation) readRollups(ctx context.Context) error {
	prefix := appendRollup(nil, a.projection(), a.rollupKey)
	return a.read(ctx, []level{{kindDay, prefix, day}, {kindHour, prefix, hour}}, a.span)
}

// read adds the buckets of the first level that lie within s and within one period. It reads the others from the next level.
func (a *aggregation) read(ctx context.Context, levels []level, s span) error {
	if len(levels) == 0 {
		return a.readContributions(ctx, s)
	}
	// #nosec G602 -- levels is not empty here
	for l := levels[0]; s.from < s.to; {
		split, err := a.readWholeBuckets(ctx, l, s)
		if err != nil || split == nil {
			return err
		}
		if err := a.read(ctx, levels[1:], *split); err != nil {
			return err
		}
		s.from = split.to
	}
	return nil
}

// readWholeBuckets stops at the first bucket that must be split, and returns its part of s.
func (a *aggregation) readWholeBuckets(ctx context.Context, l level, s span) (split *span, err error) {
	keyOf := func(bucket int64) []byte { return appendOrdered(slices.Clip(l.prefix), bucket) }
	first := bucketOf(s.from, l.width)
	current, period := first-1, int64(0)
	var t totals
	r := derived.Range{Kind: l.kind, From: keyOf(first), To: keyOf(bucketOf(s.to-1, l.width) + 1)}
	err = a.Rows.Scan(r, func(key, value []byte) (bool, error) {
		d := decoder{rest: key[len(l.prefix):]}
		if bucket := d.ordered(); bucket != current {
			from, to := bucketStart(bucket, l.width), bucketStart(bucket+1, l.width)
			current, period = bucket, a.periodOf(from)
			if from < s.from || to > s.to || a.periodOf(to-1) != period {
				split = &span{max(from, s.from), min(to, s.to)}
				return false, d.err
			}
		}
		if err := cmp.Or(d.err, ctx.Err()); err != nil {
			return false, err
		}
		if err := t.decode(value); err != nil {
			return false, err
		}
		return true, a.add(period, bucketOf(bucketStart(current, l.width), day), d.rest, &t)
	})
	return split, err
}

func (a *aggregation) readContributions(ctx context.Context, s span) error {
	var key []byte
	add := func(e *entry) (bool, error) {
		key = e.cell.append(key[:0])
		if a.session == nil && a.rollupKey != "" {
			of, err := a.sessionOf(e)
			if err != nil {
				return false, err
			}
			key = append(key, of.metadata[a.rollupKey]...)
		}
		return true, a.add(a.periodOf(e.time), bucketOf(e.time, day), key, &e.totals)
	}
	if a.session != nil {
		return a.eachInSession(ctx, a.position, s, add)
	}
	return a.eachByTime(ctx, allClasses, s, add)
}

// readEntries adds the entries of a span for which no rollup can answer. The key of a target has all that decides its series.
func (a *aggregation) readEntries(ctx context.Context, within span) error {
	if err := a.findScope(ctx); err != nil {
		return err
	}
	if !a.scoped && a.scoredCalls == nil {
		if err := a.findScoredCalls(ctx); err != nil {
			return err
		}
	}
	needsSession := len(a.metadataKeys) > 0 || a.groupsBy("session")
	var key []byte
	return a.eachCandidate(ctx, allClasses, within, func(e *entry) (bool, error) {
		if a.unmarked.isReading && !e.lacksService() {
			return true, nil
		}
		ok, err := a.matches(ctx, e)
		if !ok {
			return true, err
		}
		key = e.cell.append(key[:0])
		if needsSession {
			a.resolvedSession, err = a.sessionOf(e)
			key = appendNumber(key, int64(e.session))
		}
		if err == nil && len(a.callKeys) > 0 {
			a.callMetadata, err = a.callMetadataOf(e)
		}
		lacksSession := needsSession && a.session == nil
		if err != nil || lacksSession {
			return true, err
		}
		for _, name := range a.callKeys {
			key = appendText(key, a.callMetadata[name])
		}
		return true, a.add(a.periodOf(e.time), bucketOf(e.time, day), key, &e.totals)
	})
}

// add counts a row of a UTC day. key is its cell, followed by its metadata value.
func (a *aggregation) add(period, dayBucket int64, key []byte, t *totals) error {
	to, ok := a.targets[string(key)]
	if !ok {
		var err error
		if to, err = a.resolve(key); err != nil {
			return err
		}
		if len(a.targets) >= maxCachedSeries {
			clear(a.targets)
		}
		if len(key) <= 4*graph.MaxNameBytes {
			a.targets[string(key)] = to
		}
	}
	if to.isDeferred {
		a.unmarked.add(&to.cell, dayBucket, t)
	}
	if len(to.series) == 0 && !to.totalOnly {
		return nil
	}
	l := a.prices().line(to.cell, dayBucket)
	if a.tag != "" || to.totalOnly {
		a.total.of(l).add(t, 1)
	}
	for _, s := range to.series {
		group := s.periods[period]
		if group == nil {
			a.groups++
			if a.groups > maxGroups || a.labelBytes > maxLabelBytes {
				return a.groupsError()
			}
			group = &tally{}
			s.periods[period] = group
		}
		group.of(l).add(t, 1)
	}
	return nil
}

// tooManyGroups is the reason of a groupsError.
const tooManyGroups = "USAGE_GROUPS"

// groupsError refuses a query with too many groups.
func (q *Query) groupsError() error {
	message := fmt.Sprintf("the query has more than %d groups, or %d MiB of group names; "+
		"group by less, filter, or select a shorter period with after and before", maxGroups, maxLabelBytes>>20)
	if q.groupsBy("session") {
		message += "; the list of session summaries can order any number of sessions by cost, tokens or calls"
	}
	return &graph.Error{Kind: graph.Exhausted, Reason: tooManyGroups, Message: message}
}

// resolve applies the filters to the key of a row, and finds its series.
func (a *aggregation) resolve(key []byte) (target, error) {
	d := decoder{rest: key}
	c, metadata := d.cell(), a.metadata
	if a.session == nil {
		metadata = map[string]string{a.rollupKey: string(d.rest)}
	}
	if a.users.isReadingRollups && len(d.rest) == 0 {
		a.users.lacksSome = true
		return target{}, d.err
	}
	metadata = a.billedMetadata(&c, metadata)
	if a.unmarked.isDeferred && c.lacksService() {
		return target{cell: c, isDeferred: true}, d.err
	}
	matches, err := a.matchesCell(&c)
	agent, template, otherErr := a.namesOf(&c)
	if err := cmp.Or(d.err, err, otherErr); err != nil || !matches {
		return target{}, err
	}
	lacksTool := c.tool == "" && a.groupsBy("tool")
	lacksCacheCause := c.cacheCause == "" && a.groupsBy("cache_cause")
	if lacksTool || lacksCacheCause || !a.hasMetadata(metadata, a.selected.Metadata) {
		return target{}, nil
	}
	if a.hasNoGroup(&c) {
		return target{cell: c, totalOnly: true}, nil
	}
	named := namedCell{cell: c, agentName: agent, templateName: template}
	if a.tag == "" {
		return target{cell: c, series: []*series{a.seriesOf(&named, metadata)}}, nil
	}
	to := target{cell: c}
	for _, tag := range c.tagList() {
		named.tag = tag
		to.series = append(to.series, a.seriesOf(&named, metadata))
	}
	return to, nil
}

// seriesOf finds or creates the series with these values of the dimensions.
func (a *aggregation) seriesOf(named *namedCell, metadata map[string]string) *series {
	values := make([]string, len(a.groupBy))
	var id []byte
	for i, dimension := range a.groupBy {
		values[i] = named.valueOf(dimension)
		if dimension == "session" {
			values[i] = a.session.GetId()
		} else if dimension == "user" {
			values[i] = a.userOf(metadata)
		} else if key, ok := strings.CutPrefix(dimension, metadataPrefix); ok {
			values[i] = a.groupValue(key, metadata[key], a.selected.Metadata)
		} else if key, ok := strings.CutPrefix(dimension, callMetadataPrefix); ok {
			values[i], _, _ = subject.Split(a.groupValue(key, a.callMetadata[key], a.req.CallMetadata))
		}
		id = appendText(id, values[i])
	}
	if a.series[string(id)] == nil {
		a.series[string(id)] = &series{values: values, periods: map[int64]*tally{}}
		a.labelBytes += len(id)
	}
	return a.series[string(id)]
}

// A result is a group with its row.
type result struct {
	values []string
	period int64
	row    *pb.UsageRow
}

func (a *aggregation) compare(x, y result) int {
	if a.orderBy != nil {
		if order := cmp.Compare(a.orderBy(y.row), a.orderBy(x.row)); order != 0 {
			return order
		}
	}
	for i, dimension := range a.groupBy {
		order := strings.Compare(x.values[i], y.values[i])
		if dimension == a.period {
			order = cmp.Compare(x.period, y.period)
		}
		if order != 0 {
			return order
		}
	}
	return 0
}

func (a *aggregation) reply() (*pb.UsageResponse, error) {
	currency := a.prices().currency
	results := make([]result, 0, a.groups)
	for _, s := range a.series {
		for period, group := range s.periods {
			if a.tag == "" {
				a.total.add(group)
			}
			row := group.row(currency)
			row.GroupFilters = s.filters
			if row.Cost != nil && row.LostTokens == 0 && a.groupsBy("cache_cause") {
				row.LostCost = new(0.0)
			}
			results = append(results, result{s.values, period, row})
		}
	}
	if a.wholeTotal != nil {
		a.total = a.wholeTotal
	}
	slices.SortFunc(results, a.compare)
	shown := min(len(results), a.rowLimit())
	reply := &pb.UsageResponse{Total: a.total.row(currency), Currency: currency}
	size := proto.Size(reply)
	for _, r := range results[:shown] {
		r.row.Group = make(map[string]string, len(a.groupBy))
		for i, dimension := range a.groupBy {
			r.row.Group[dimension] = r.values[i]
		}
		if a.period != "" {
			r.row.Group[a.period] = a.formatPeriod(r.period)
		}
		size += proto.Size(r.row) + framingBytes
		if size > maxReplyBytes {
			break
		}
		reply.Rows = append(reply.Rows, r.row)
	}
	reply.Truncated = len(reply.Rows) < len(results)
	var unpriced []string
	for l, t := range a.total {
		if l.rate != nil && l.rate.Listed && !l.stated {
			reply.DefaultPricesDate = prices.BuiltIn().Date
		}
		if l.needsPrice(t) {
			unpriced = append(unpriced, l.model)
		}
	}
	slices.Sort(unpriced)
	unpriced = slices.Compact(unpriced)
	reply.UnpricedModels = unpriced[:min(len(unpriced), maxUnpricedModels)]
	return reply, nil
}
