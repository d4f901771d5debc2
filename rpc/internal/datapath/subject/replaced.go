package subject

// A request body's user is often a hash of the user that the application names. When the named user replaces it, the
// session keeps its digest, and a mark that says that it is not a second person.

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// BodyUserKey is the metadata key that takes the user of a request body. A session's user_id outranks it.
const BodyUserKey = "user"

// replacedKey stands for the key in the mark of a replaced user. It has keyBytes bytes.
const replacedKey = "replaced"

func replacedMark(digest string) string { return replacedKey + digest[len(keyOf(digest)):] }

func isReplaced(digests []string, digest string) bool {
	return slices.Contains(digests, replacedMark(digest))
}

// AddReplaced returns the stored form with a replaced user.
func (d Digester) AddReplaced(before, user string) string {
	digest := d.Digest(BodyUserKey, user)
	return Join(before, string(rune(format))+digest+replacedMark(digest))
}

// WithoutReplaced returns the stored form without replaced users and their marks.
func WithoutReplaced(stored string) string {
	digests := slices.Collect(Each(stored))
	for _, digest := range digests {
		if isReplaced(digests, digest) { // also true for a mark
			stored = strings.Replace(stored, digest, "", 1)
		}
	}
	return stored
}

// IsReplaced reports whether the digests of a session have a value as a replaced user.
func (d Digester) IsReplaced(digests []string, user string) bool {
	return len(digests) > 0 && isReplaced(digests, d.Digest(BodyUserKey, user))
}

// HasBodyUser reports whether a session's value of [BodyUserKey] is a user, or was before it was masked.
func (d Digester) HasBodyUser(metadata map[string]string, digests []string, user string) bool {
	value, original, masked := Split(d.resolve(metadata, digests)[BodyUserKey])
	if masked {
		return original == d.Digest(BodyUserKey, user) // #nosec G409 -- a pseudonym, not a MAC
	}
	return value == user
}

// HasOnlyReplaced reports whether all values that a session has under a key, if any, are replaced users in the digests of
// another session.
func (d Digester) HasOnlyReplaced(metadata map[string]string, digests []string, key string, ofOther []string) bool {
	values := d.Under(key, digests)
	hasOriginal := mask.In(metadata[key]) && len(values) > 0
	if metadata[key] != "" && !hasOriginal {
		values = append(values, d.Digest(key, metadata[key]))
	}
	return !slices.ContainsFunc(values, func(digest string) bool { return !isReplaced(ofOther, digest) })
}
