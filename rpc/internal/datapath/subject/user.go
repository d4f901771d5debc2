package subject

import (
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// User is a filter key that matches all the metadata keys that name a user. No string of the API equals it.
const User = separator + "user"

// UserKeys returns the metadata keys that name the user of a session or a memory.
func UserKeys() []string { return []string{"user_id", "user"} }

// Keys returns the metadata keys that the key of a filter stands for. A record matches if any of them has the value.
func Keys(key string) []string {
	if key == User {
		return UserKeys()
	}
	return []string{key}
}

// Users is a set of digests of entries that name a user.
type Users map[string]bool

// Differ reports whether both sets name a user, and none in common.
func (u Users) Differ(other Users) bool {
	for digest := range u {
		if other[digest] {
			return false
		}
	}
	return len(u) > 0 && len(other) > 0
}

// Users returns the users in some metadata and subject digests. A visible value counts under each key of a user.
func (d Digester) Users(metadata map[string]string, digests []string) Users {
	users := Users{}
	for _, key := range UserKeys() {
		if value := metadata[key]; value != "" && (!mask.In(value) || mask.IsToken(value)) {
			for _, key := range UserKeys() {
				users[d.Digest(key, value)] = true
			}
		}
		found := d.Under(key, digests)
		if len(found) == 0 {
			continue
		}
		// A derived record also has the digest of the placeholder in its source.
		placeholders := []string{d.Digest(key, "[mail]"), d.Digest(key, "[phone]")}
		for _, digest := range found {
			if !slices.Contains(placeholders, digest) {
				users[digest] = true
			}
		}
	}
	return users
}

// Under returns the digests that belong to a value under a metadata key.
func (d Digester) Under(key string, digests []string) []string {
	if len(digests) == 0 {
		return nil
	}
	return d.candidates(digests, key, "")
}

// Entries returns the metadata and the subject digests of a session, or of a record outside sessions.
func Entries(v graph.View, n *pb.Node) (metadata map[string]string, digests []string, err error) {
	digests = asStrings(n.GetRecording().GetSubjectDigests())
	if n.GetSession() != nil {
		digests, err = sessionDigests(v, n.Id)
	}
	return metadataOf(n), digests, err
}

// HasSeveralUsers reports whether a session, or the sources of a memory, had more than one value under a key of a user.
func (d Digester) HasSeveralUsers(v graph.View, n *pb.Node) (bool, error) {
	return d.HasSeveralValues(v, n, UserKeys())
}

// HasSeveralValues is HasSeveralUsers for any metadata keys.
func (d Digester) HasSeveralValues(v graph.View, n *pb.Node, keys []string) (bool, error) {
	_, digests, err := Entries(v, n)
	if err != nil {
		return false, err
	}
	digests = slices.DeleteFunc(digests, func(digest string) bool { return len(digest) != digestBytes })
	metadata, err := d.Resolve(v, n)
	all := WithUsers("", digests)
	return slices.ContainsFunc(keys, func(key string) bool { return d.HasSeveral(metadata, all, key) }), err
}

// maxNames bounds Ownership.users. An export reports further users as lost.
const maxNames = 256

// Names returns the unmasked users of a session or of a record outside sessions, each as KEY=VALUE.
func Names(n *pb.Node) []string {
	names := slices.Clone(n.GetRecording().GetOwnership().GetUsers())
	for _, key := range UserKeys() {
		if value := metadataOf(n)[key]; value != "" && len(value) <= graph.MaxNameBytes && !mask.In(value) {
			names = append(names, key+"="+value)
		}
	}
	return names
}

// AddNames adds users to those that a record keeps of its former sources, and reports whether any was new.
func AddNames(n *pb.Node, names []string) (added bool) {
	for _, name := range names {
		if known := Names(n); len(known) < maxNames && !slices.Contains(known, name) {
			o := stored.EditOwnership(n)
			o.Users = append(o.Users, name)
			added = true
		}
	}
	return added
}

// DigestOfName returns the digest of a result of [Names].
func (d Digester) DigestOfName(name string) string {
	key, value, _ := strings.Cut(name, "=")
	return d.Digest(key, value)
}
