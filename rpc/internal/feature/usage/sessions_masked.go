package usage

// This file keeps apart the sessions whose different metadata values have the same mask. Rows are filed under resolved
// metadata, in which a masked value carries the digest of its original.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// metadataClause returns the clause for the sessions that have an entry, had it before it was masked, or may have had it.
func (r *Reader) metadataClause(filterKey, value string) (c clause) {
	for _, key := range subject.Keys(filterKey) {
		known, unknown := digesterOf(r.Rows).Aliases(key, value)
		for _, alias := range known {
			c = append(c, posting{term: metadataTerm(key, alias)})
		}
		for _, alias := range unknown {
			// These sessions never match. They are read only until one has caused a warning.
			c = append(c, posting{term: metadataTerm(key, alias), done: func() bool { return r.lookup.IsUndecided(key) }})
		}
	}
	return c
}

func (r *Reader) hasMetadata(metadata subject.Resolved, wanted selection.Metadata) bool {
	r.lookup.Digester = digesterOf(r.Rows)
	return wanted.Match(&r.lookup, metadata)
}

// groupValue returns the value under which a resolved entry is grouped. A token needs no digest, because different
// originals have different tokens.
func (a *aggregation) groupValue(key, resolved string, filters map[string]string) string {
	value, digest, masked := subject.Split(resolved)
	switch wanted, filtered := filters[key]; {
	case !masked || mask.IsToken(value):
		return value
	case filtered && wanted != value:
		return wanted
	case digest == "":
		a.lookup.Undecided(key)
	}
	return resolved
}

// sessionUser returns the first entry that names a session's user. It is unmasked if it is the selected user.
func (r *Reader) sessionUser(metadata subject.Resolved, selected string) (key, resolved string) {
	for _, key := range subject.UserKeys() {
		value, _, _ := subject.Split(metadata[key])
		if selected != "" && digesterOf(r.Rows).IsOriginal(key, metadata[key], selected) {
			return key, selected
		}
		if value != "" {
			return key, metadata[key]
		}
	}
	return "", ""
}

// splitUserWarning says that one user may have two rows. A digest covers the metadata key as well as the value, so the
// digests under two keys cannot be compared.
const splitUserWarning = `a masked user who is recorded under both "user_id" and "user" has a row for each key; ` +
	"select that user to get one row"

// userOf returns the group of a session's user.
func (a *aggregation) userOf(metadata subject.Resolved) string {
	key, resolved := a.sessionUser(metadata, a.req.User)
	group := a.groupValue(key, resolved, a.selected.Metadata)
	if _, _, masked := subject.Split(group); masked {
		a.maskedUserKey = cmp.Or(a.maskedUserKey, key)
		a.maySplitUser = a.maySplitUser || key != a.maskedUserKey
	}
	return group
}

// numberGroups replaces the digests in the values of groups. Values that mask alike get a number, which holds for one reply,
// and a filter.
func (a *aggregation) numberGroups() {
	for i, dimension := range a.groupBy {
		if dimension != "user" && !strings.HasPrefix(dimension, metadataPrefix) {
			continue
		}
		digests := map[string][]string{}
		for _, s := range a.series {
			if value, digest, masked := subject.Split(s.values[i]); masked {
				digests[value] = append(digests[value], digest)
			}
		}
		for value, all := range digests {
			slices.Sort(all)
			digests[value] = slices.Compact(all)
		}
		for _, s := range a.series {
			value, digest, _ := subject.Split(s.values[i])
			if at, _ := slices.BinarySearch(digests[value], digest); digest != "" && len(digests[value]) > 1 {
				value += " #" + strconv.Itoa(at+1)
				if s.filters == nil {
					s.filters = map[string]string{}
				}
				s.filters[dimension] = subject.Pseudonym(s.values[i])
			}
			s.values[i] = value
		}
	}
}
