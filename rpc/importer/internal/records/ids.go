package records

import (
	"crypto/sha1" // #nosec G505 -- for UUIDs of version 5
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"github.com/google/uuid"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
)

var namespace = recorded.ImportNamespace()

// DeriveID returns the UUIDv5 of something that is known by its kind and the parts that identify it, under one version of
// the mapping from files to records.
func DeriveID(mapping, kind string, parts ...string) string {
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

// UUIDText returns a UUID of the hyphenated form in lower case.
func UUIDText(s string) (string, bool) {
	if len(s) != 36 {
		return "", false
	}
	id, err := uuid.Parse(s)
	return id.String(), err == nil
}

// MinUniqueIDBytes is the length from which the id of a tool call is unique. Shorter ones are counters.
const MinUniqueIDBytes = 16

// IsCounter reports whether the id of a conversation is a small number. Such ids recur in unrelated files.
func IsCounter(id string) bool {
	const maxDigits = 4
	_, err := strconv.Atoi(id)
	return err == nil && len(id) <= maxDigits
}

// Sum is a digest of a piece of a file, for keys.
func Sum(raw ...[]byte) string {
	h := sha256.New()
	for _, r := range raw {
		h.Write(r)
		h.Write([]byte{0})
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// MaxSetIDs bounds an IDSet. Beyond it, the set forgets and begins again: sending a record twice is harmless, and its
// count is then too high.
const MaxSetIDs = 100_000

// An IDSet remembers recent ids. The zero value is empty.
type IDSet struct{ IDs map[string]bool }

// Add reports whether the id is new.
func (s *IDSet) Add(id string) bool {
	if s.IDs[id] {
		return false
	}
	if s.IDs == nil || len(s.IDs) >= MaxSetIDs {
		s.IDs = make(map[string]bool)
	}
	s.IDs[id] = true
	return true
}
