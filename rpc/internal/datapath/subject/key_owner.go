package subject

// A proxy reports the owner of its API key on every call, whoever the call is for. The owner is the user of a session only
// until somebody else is named, which may happen in a later request, so the metadata says where such a user came from.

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

// MetadataOfUser returns the session metadata that gives a call its user.
func MetadataOfUser(user string, isKeyOwner bool) map[string]string {
	metadata := map[string]string{userIDKey: user}
	if isKeyOwner {
		return MarkKeyOwner(metadata)
	}
	return metadata
}

// MarkKeyOwner returns a copy of metadata, which may be nil, whose user is only the owner of an API key.
func MarkKeyOwner(metadata map[string]string) map[string]string {
	marked := map[string]string{}
	maps.Copy(marked, metadata)
	marked[UserSourceKey] = keyOwnerSource
	return marked
}

// HasKeyOwner reports whether the user in the metadata of a call or a session is only the owner of an API key.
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
