package usage

// This file reads the daily totals of the entries of call metadata.

import (
	"cmp"
	"context"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// subset returns the entries with some keys, and false if the node must be read for any of them.
func (m indexedMetadata) subset(keys []string) (subject.Resolved, bool) {
	found := subject.Resolved{}
	for key, value := range m.all() {
		i := slices.Index(keys, string(key))
		hasTooManyEntries := len(key) == 0
		lacksWantedValue := i >= 0 && len(value) == 0
		if hasTooManyEntries || lacksWantedValue {
			return nil, false
		}
		if i >= 0 {
			found[keys[i]] = string(value)
		}
	}
	return found, true
}

// hasCallDays reports whether the query needs one key of call metadata, and otherwise only what cells have.
func (q *Query) hasCallDays() bool {
	return len(q.usedCallKeys) == 1 && len(q.metadataKeys)+len(q.scores) == 0 &&
		q.req.TraceId == "" && q.selected.SessionID == "" && !q.groupsBy("session")
}

// readCallDays answers a query for which hasCallDays is true. It reads single entries instead of totals for a UTC day
// that the range or a period boundary splits, or that has values which are not indexed. scanned reports whether it read
// the entries of a whole day.
func (a *aggregation) readCallDays(ctx context.Context) (scanned bool, err error) {
	for from := a.span.from; from < a.span.to; {
		dayBucket, cells, err := a.firstDay(span{from, a.span.to})
		if err != nil || len(cells) == 0 {
			return scanned, err
		}
		whole := span{bucketStart(dayBucket, day), bucketStart(dayBucket+1, day)}
		within := span{max(whole.from, from), min(whole.to, a.span.to)}
		indexed, err := a.isIndexedOn(dayBucket)
		if err != nil {
			return false, err
		}
		if indexed && within == whole && a.periodOf(whole.from) == a.periodOf(whole.to-1) {
			err = a.readCallDay(ctx, dayBucket, cells)
		} else {
			scanned = scanned || within == whole
			err = a.readEntries(ctx, within)
		}
		if err != nil {
			return false, err
		}
		from = whole.to
	}
	return scanned, nil
}

// firstDay returns the first day with contributions that a span touches, and its totals by encoded cell.
func (a *aggregation) firstDay(s span) (dayBucket int64, cells deltas, err error) {
	prefix := slices.Clip(appendRollup(nil, wholeCells, ""))
	rows := derived.Range{Kind: kindDay, From: appendOrdered(prefix, bucketOf(s.from, day)), To: appendOrdered(prefix, bucketOf(s.to-1, day)+1)}
	cells = deltas{}
	err = a.Rows.Scan(rows, func(key, value []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		bucket := d.ordered()
		if d.err != nil || len(cells) > 0 && bucket != dayBucket {
			return false, d.err
		}
		dayBucket = bucket
		return true, cells.at(d.rest).decode(value)
	})
	return dayBucket, cells, err
}

func (a *aggregation) isIndexedOn(dayBucket int64) (bool, error) {
	ofKey, err := a.Rows.Get(kindCallDay, appendCallDay(nil, a.usedCallKeys[0], dayBucket))
	ofAll, otherErr := a.Rows.Get(kindCallDay, appendCallDay(nil, "", dayBucket))
	return ofKey == nil && ofAll == nil, cmp.Or(err, otherErr)
}

// readCallDay adds the rows of a day. The contributions without the key have no rows: they are what remains of the day's cells.
func (a *aggregation) readCallDay(ctx context.Context, dayBucket int64, remaining deltas) error {
	name := a.usedCallKeys[0]
	wanted, filtered := a.req.CallMetadata[name]
	period := a.periodOf(bucketStart(dayBucket, day))
	a.callMetadata = subject.Resolved{}
	var target []byte
	add := func(encodedCell []byte, value string, t *totals) error {
		if filtered && value != wanted {
			return nil
		}
		a.callMetadata[name] = value
		target = appendText(append(target[:0], encodedCell...), value)
		return a.add(period, dayBucket, target, t)
	}
	prefix := appendCallDay(nil, name, dayBucket)
	rows := derived.Range{Kind: kindCallDay, Prefix: prefix}
	if wanted != "" {
		rows.Prefix = appendText(prefix, wanted)
	}
	var t totals
	err := a.Rows.Scan(rows, func(key, row []byte) (bool, error) {
		d := decoder{rest: key[len(prefix):]}
		value := d.text()
		if err := cmp.Or(d.err, ctx.Err()); err != nil {
			return false, err
		}
		if err := t.decode(row); err != nil {
			return false, err
		}
		remaining.at(d.rest).add(&t, -1)
		return true, add(d.rest, value, &t)
	})
	for encodedCell, rest := range remaining {
		if err == nil && !rest.isZero() {
			err = add([]byte(encodedCell), "", rest)
		}
	}
	return err
}
