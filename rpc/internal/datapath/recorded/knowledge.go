package recorded

// This file knows where the memories of a knowledge graph are. Package mcp describes their values.

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// The kinds of memories in a knowledge graph. Each is an element of their namespace.
const (
	Entities  = "entities"
	Relations = "relations"
	Additions = "additions"
)

// ReasonObservationDeleted refuses the import of an entity that would regain a deleted observation.
const ReasonObservationDeleted = "OBSERVATION_DELETED"

// GraphKind returns the kind of a namespace of a knowledge graph, and the namespace of the agent that owns the graph. For
// any other namespace it returns "".
func GraphKind(namespace []string) (kind string, owner []string) {
	n := len(namespace)
	isGraphChild := n >= 2 && namespace[n-2] == "mcp"
	switch {
	case isGraphChild && (namespace[n-1] == Entities || namespace[n-1] == Relations):
		return namespace[n-1], namespace[:n-2]
	case n >= 3 && namespace[n-3] == "mcp" && namespace[n-2] == Additions:
		return Additions, namespace[:n-3]
	}
	return "", nil
}

// NameDigest returns the digest of an entity's name, which ends the namespace of its additions.
func NameDigest(name string) string {
	sum := sha256.Sum256([]byte(name))
	return hex.EncodeToString(sum[:16])
}

// ObservationMarks returns the marks of the observations that m has and other lacks. An observation has the same mark in
// its entity and in an addition to it. Either memory may be nil, or of another kind.
func ObservationMarks(d subject.Digester, m, other *pb.Memory) (marks [][]byte) {
	kind, owner := GraphKind(m.GetNamespace())
	var entity string
	switch kind {
	case Entities:
		entity = NameDigest(m.Key)
	case Additions:
		entity = m.Namespace[len(m.Namespace)-1]
	default:
		return nil
	}
	kept := observationsOf(other)
	for _, text := range observationsOf(m) {
		if _, found := slices.BinarySearch(kept, text); !found {
			marks = append(marks, d.Sum("removed observation", append([]string{entity, text}, owner...)...)[:MarkBytes])
		}
	}
	return marks
}

// observationsOf returns the sorted observations of an entity or an addition, and nil for a value of another form.
func observationsOf(m *pb.Memory) (all []string) {
	var value map[string][]string
	if json.Unmarshal([]byte(m.GetJson()), &value) != nil {
		return nil
	}
	for _, observations := range value {
		all = append(all, observations...)
	}
	slices.Sort(all)
	return all
}
