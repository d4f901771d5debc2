package stored

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// HasKey reports whether a node, which may be nil, has a lookup key.
func HasKey(n *pb.Node, key []byte) bool {
	return ContainsKey(n.GetRecording().GetKeys(), key) || ContainsKey(n.GetRecording().GetSessionKeys(), key)
}

// ContainsKey reports whether a list has a lookup key.
func ContainsKey(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(k []byte) bool { return slices.Equal(k, key) })
}

// AddKey gives a node a lookup key, unless it has it or has no space for it.
func AddKey(n *pb.Node, key []byte) {
	if r := n.Recording; key != nil && !HasKey(n, key) && len(r.Keys) < graph.MaxLookupKeys {
		r.Keys = append(r.Keys, key)
	}
}

// ForgottenKey is the key of the markers that withhold a turn, or all turns of a session, from models.
func ForgottenKey(id string) []byte { return PlainKey("forgotten node", id) }

// ExposedKey is the key of the markers that mark a session which stated or was given a text that is now withheld.
// Its later answers may repeat that text from their history.
func ExposedKey(sessionID string) []byte { return PlainKey("exposed session", sessionID) }
