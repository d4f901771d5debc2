package subject

// Release 0.9.0 stored the owner of an API key as the user of a session that named nobody else, with a mark in the metadata.
// An erasure finds such a session by its owner, until a call names another user for it.

import (
	"maps"
	"slices"
	"strings"
)

// UserSourceKey is the metadata key that marks a user_id as only the owner of an API key.
const UserSourceKey = "user_id_source"

const (
	userIDKey      = "user_id"
	keyOwnerSource = "api_key_owner"
)

// HasKeyOwner reports whether the user in the metadata of a session is only the owner of an API key.
func HasKeyOwner(metadata map[string]string) bool { return metadata[UserSourceKey] == keyOwnerSource }

// WithoutKeyOwner returns metadata and the stored form of its digests without a user who only owns an API key.
func (d Digester) WithoutKeyOwner(metadata map[string]string, stored string) (map[string]string, string) {
	if !HasKeyOwner(metadata) {
		return metadata, stored
	}
	metadata = maps.Clone(metadata)
	delete(metadata, userIDKey)
	delete(metadata, UserSourceKey)
	for _, digest := range d.Under(userIDKey, slices.Collect(Each(stored))) {
		stored = strings.Replace(stored, digest, "", 1)
	}
	return metadata, stored
}
