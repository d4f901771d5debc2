package subject

// This file defines the terms under which an index lists sessions, so that a [Matcher] need not see all of them.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// noDigestsTerm lists the sessions from feature level 1, in which a plugin may have changed any value.
const noDigestsTerm = "no digests"

// Terms returns the terms of a session with some metadata and stored digests. They include the digest of each entry.
func (d Digester) Terms(metadata map[string]string, stored string) []string {
	originals := slices.Collect(Each(stored))
	terms := slices.Clone(originals)
	if stored == "" {
		terms = append(terms, noDigestsTerm)
	}
	for key, value := range metadata {
		digest := d.Digest(key, value)
		terms = append(terms, digest)
		if mask.In(value) && !hasKey(originals, keyOf(digest)) {
			terms = append(terms, lostMark(keyOf(digest)))
		}
	}
	return terms
}

// Terms returns the terms to look up. Each session that [Matcher.Matches] accepts or counts has one of them.
func (m *Matcher) Terms() []string {
	terms := []string{lostMark(anyKey)}
	if m.unknownMasks {
		terms = append(terms, noDigestsTerm)
	}
	for _, digest := range m.digests {
		terms = append(terms, digest, lostMark(keyOf(digest)))
	}
	return terms
}

func hasKey(digests []string, key string) bool {
	return slices.ContainsFunc(digests, func(digest string) bool { return keyOf(digest) == key }) // #nosec G409 -- a metadata key
}
