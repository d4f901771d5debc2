package importer

import (
	"crypto/sha1" // #nosec G505 -- for UUIDv5

	"github.com/google/uuid"
)

// sharedMapping is the mapping version of what is known by its content whatever format it came from: system texts, agents
// of which only the name is known, and edges, which are known by their ends.
const sharedMapping = "1"

var namespace = uuid.NewSHA1(uuid.NameSpaceURL, []byte("urn:llm-memory-graph:importer"))

// derive returns the UUIDv5 of something that is known by its kind and the parts that identify it, under one version of
// the mapping from files to records.
func derive(mapping, kind string, parts ...string) string {
	// This is uuid.NewSHA1 without its allocations.
	name := append(make([]byte, 0, 256), namespace[:]...)
	name = append(append(append(append(name, mapping...), 0), kind...), 0)
	for i, part := range parts {
		if i > 0 {
			name = append(name, 0)
		}
		name = append(name, part...)
	}
	sum := sha1.Sum(name) // #nosec G401 -- RFC 9562 specifies SHA-1
	id := uuid.UUID(sum[:])
	id[6], id[8] = id[6]&0x0f|0x50, id[8]&0x3f|0x80
	return id.String()
}

// uuidText returns a UUID of the hyphenated form in lower case.
func uuidText(s string) (string, bool) {
	if len(s) != 36 {
		return "", false
	}
	id, err := uuid.Parse(s)
	return id.String(), err == nil
}

// minUniqueIDBytes is the length from which the id of a tool call is unique. Shorter ones are counters.
const minUniqueIDBytes = 16
