package memory

import (
	"fmt"
	"iter"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// View is a graph with its lookup index.
type View interface {
	graph.View
	graph.LookupView
}

// Stored is a node with its record. The zero value stands for none.
type Stored struct {
	*pb.Node
	Record graph.NodeRecord
}

// decode takes the results of a read. An absent node is no error.
func decode(rec graph.NodeRecord, found bool, err error) (Stored, error) {
	if err != nil || !found {
		return Stored{}, err
	}
	n, err := rec.Node()
	return Stored{n, rec}, err
}

// underKey yields the memories that have a lookup key, newest first. It stops after an error.
func underKey(v View, key []byte) iter.Seq2[Stored, error] {
	return func(yield func(Stored, error) bool) {
		for at, err := range v.Lookup(0, key) {
			var s Stored
			if err == nil {
				s, err = decode(v.NodeAt(at))
			}
			if err == nil && Of(s.Node) == nil { // an import may bring any lookup keys
				s, err = Stored{}, &graph.Error{Kind: graph.Precondition, Message: fmt.Sprintf(
					"node %q is no memory, but was imported with the lookup key of this one: delete it", s.GetId())}
			}
			if !yield(s, err) || err != nil {
				return
			}
		}
	}
}

// All yields every stored memory, oldest first, whether or not it is current. It stops after an error.
func All(v graph.View) iter.Seq2[Stored, error] {
	return func(yield func(Stored, error) bool) {
		for e, err := range v.Walk(graph.Walk{Type: Type, OldestFirst: true}) {
			var s Stored
			if err == nil {
				s, err = decode(v.NodeAt(e.Position))
			}
			if !yield(s, err) || err != nil {
				return
			}
		}
	}
}

// find returns the memory that a reference names, even an expired one.
func find(v View, ref *pb.MemoryRef) (Stored, error) {
	if ref.Id == "" {
		for s, err := range underKey(v, graph.MemoryKey(ref.Namespace, ref.Key, false)) {
			return s, err
		}
		return Stored{}, nil
	}
	s, err := decode(v.NodeByID(ref.Id))
	if Of(s.Node) == nil {
		return Stored{}, err
	}
	return s, err
}

// Get returns the memory that a valid reference names, or nil. path is the prefix of its fields in the request.
func Get(v View, ref *pb.MemoryRef, path string, now time.Time) (*pb.Memory, error) {
	s, err := find(v, ref)
	if err != nil {
		return nil, err
	}
	m := unexpired(s, now)
	return m, checkVersion(m, ref.IfVersion, path)
}

func unexpired(s Stored, now time.Time) *pb.Memory {
	if m := Of(s.Node); !Expired(m, now) {
		return m
	}
	return nil
}

// checkVersion compares a memory, which may be nil, with an if_version.
func checkVersion(m *pb.Memory, wanted *int64, path string) error {
	switch {
	case wanted == nil || *wanted == m.GetVersion():
		return nil
	case m == nil:
		return changed(path+"if_version", "the memory does not exist")
	case *wanted == 0:
		return changed(path+"if_version", fmt.Sprintf("the memory exists, with version %d", m.Version))
	}
	return changed(path+"if_version", fmt.Sprintf("the memory has version %d, not %d", m.Version, *wanted))
}

func changed(field, message string) error {
	return &graph.Error{Kind: graph.Stale, Reason: "MEMORY_CHANGED", Field: field, Message: field + ": " + message}
}

// NotFound is the refusal for a missing memory. It leaves out the namespace and the key, because errors are logged.
func NotFound(id string) error {
	message := "no memory has this namespace and key"
	if id != "" {
		message = "Memory not found: " + id
	}
	return &graph.Error{Kind: graph.NotFound, Message: message, ResourceType: "memory", ResourceName: id}
}
