package usage

// This file keeps daily totals for each entry of call metadata, so that the cost of team=search is read from one row for each day
// and cell, and not from every call.

import (
	"iter"
	"maps"
	"slices"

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
