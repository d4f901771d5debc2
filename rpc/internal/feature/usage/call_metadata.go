package usage

// This file keeps daily totals for each entry of call metadata.

import (
	"cmp"
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// Limits of the metadata that a contribution holds.
const (
	maxIndexedEntries    = 32
	maxIndexedValueBytes = 64
)

// indexedMetadata is the encoded metadata of a call, without its empty entries. It has two markers: an empty value
// replaces a long or masked value, and an empty key replaces all entries if they are too many. In both cases a query
// reads the metadata from the node.
type indexedMetadata []byte

func indexMetadata(custom map[string]string) (m indexedMetadata) {
	if len(custom) > maxIndexedEntries {
		return appendText(appendText(nil, ""), "")
	}
	for _, key := range slices.Sorted(maps.Keys(custom)) {
		switch value := custom[key]; {
		case key == "" || value == "":
		case len(value) > maxIndexedValueBytes || mask.In(value):
			m = appendText(appendText(m, key), "")
		default:
			m = appendText(appendText(m, key), value)
		}
	}
	return m
}

func (m indexedMetadata) all() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for d := (decoder{rest: m}); len(d.rest) > 0; {
			key := d.take(d.number())
			if !yield(key, d.take(d.number())) {
				return
			}
		}
	}
}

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

// appendCallDay appends the prefix of the rows of a key on a day. The row with only that prefix counts the contributions
// whose value is not indexed.
func appendCallDay(b []byte, key string, dayBucket int64) []byte {
	return appendOrdered(appendText(b, key), dayBucket)
}

func (s *step) countCallMetadata(e *entry, sign int64) {
	for key, value := range e.metadata.all() {
		s.key = appendCallDay(append(s.key[:0], kindCallDay), string(key), bucketOf(e.time, day))
		if len(value) == 0 {
			s.rollups.at(s.key).counters[count] += sign
			continue
		}
		s.key = e.cell.append(appendText(s.key, string(value)))
		s.rollups.at(s.key).add(&e.totals, sign)
	}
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
