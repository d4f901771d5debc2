package subject

// This file adds subjects to those that a record has. Subjects only accumulate, so the lists need limits. A digest that
// does not fit leaves a mark in its place, by which an erasure reports that it cannot match the record.

import (
	"cmp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
)

// MaxValues is how many values of one key a session keeps digests of.
const MaxValues = 32

// limits bounds a list of digests: the values of one key, and all digests. Only the first value of a key may take the
// last graph.MaxMetadataEntries places, so that keys which change with every write do not crowd out another.
type limits struct{ values, all int }

var (
	sessionLimits = limits{MaxValues, 4 * graph.MaxMetadataEntries}
	memoryLimits  = limits{4096, 4096}
	// formerLimits are for the entries that a memory no longer has, such as a time that changes with every update.
	formerLimits = limits{256, 4096}
)

// anyKey stands for every key in a mark.
var anyKey = strings.Repeat("\x00", keyBytes)

// lostMark returns the marker for a key of which a value was not kept.
func lostMark(key string) string { return key + strings.Repeat("\x00", digestBytes-keyBytes) }

// union returns the digests in kept, followed by those in added that are new.
func (l limits) union(kept, added []string) []string {
	has := map[string]bool{}
	values := map[string]int{}
	for _, digest := range kept {
		has[digest] = true
		values[keyOf(digest)]++
	}
	for _, digest := range added {
		key := keyOf(digest)
		switch {
		case has[digest]:
		case len(kept) >= l.all:
			digest = lostMark(anyKey)
		case values[key] >= l.values, values[key] > 0 && len(kept) >= l.all-graph.MaxMetadataEntries:
			digest = lostMark(key)
		}
		if !has[digest] {
			kept = append(kept, digest)
			has[digest] = true
			values[keyOf(digest)]++
		}
	}
	return kept
}

// keyOf returns the digest of the key. An imported digest may have any length.
func keyOf(digest string) string { return digest[:min(len(digest), keyBytes)] }

// Add returns the stored form before, with the digests of the sent entries that are not stored as they were sent.
func (d Digester) Add(before string, sent, stored map[string]string) string {
	return Join(before, string(d.Changed(sent, stored)))
}

// Join returns the stored form with the digests of two sessions.
func Join(before, added string) string {
	all := sessionLimits.union(slices.Collect(Each(before)), slices.Collect(Each(added)))
	if first := cmp.Or(before, added); first != "" {
		return first[:1] + strings.Join(all, "")
	}
	return ""
}

// WithUsers returns the stored form with the digests of more users than one conversation has.
func WithUsers(before string, digests []string) string {
	return string(rune(format)) + strings.Join(memoryLimits.union(slices.Collect(Each(before)), digests), "")
}

// Union returns the digests of a memory, followed by those in added and in former that are new. former has the digests
// of entries that an update has dropped.
func Union(kept, added, former [][]byte) (all [][]byte) {
	for _, digest := range formerLimits.union(memoryLimits.union(asStrings(kept), asStrings(added)), asStrings(former)) {
		all = append(all, []byte(digest))
	}
	return all
}

func asStrings(digests [][]byte) (all []string) {
	for _, digest := range digests {
		all = append(all, string(digest))
	}
	return all
}
