package memory

import (
	"fmt"
	"iter"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// underKey yields the memories that have a lookup key, newest first. It stops after an error.
func underKey(v graph.View, key []byte) iter.Seq2[stored.Node, error] {
	return func(yield func(stored.Node, error) bool) {
		for at, err := range v.Lookup(0, key) {
			var s stored.Node
			if err == nil {
				s, err = stored.Decode(v.NodeAt(at))
			}
			if err == nil && stored.Memory(s.Node) == nil { // an import may bring any lookup keys
				s, err = stored.Node{}, &graph.Error{Kind: graph.Precondition, Message: fmt.Sprintf(
					"node %q is no memory, but was imported with the lookup key of this one: delete it", s.GetId())}
			}
			if !yield(s, err) || err != nil {
				return
			}
		}
	}
}

// find returns the memory that a reference names, even an expired one.
func find(v graph.View, ref *pb.MemoryRef) (stored.Node, error) {
	if ref.Id == "" {
		for s, err := range underKey(v, graph.MemoryKey(ref.Namespace, ref.Key, false)) {
			return s, err
		}
		return stored.Node{}, nil
	}
	s, err := stored.Decode(v.NodeByID(ref.Id))
	if stored.Memory(s.Node) == nil {
		return stored.Node{}, err
	}
	return s, err
}

// Get returns the memory that a valid reference names, or nil. path is the prefix of its fields in the request.
func Get(v graph.View, ref *pb.MemoryRef, path string, now time.Time) (*pb.Memory, error) {
	s, err := find(v, ref)
	if err != nil {
		return nil, err
	}
	m := unexpired(s, now)
	return m, checkVersion(m, ref.IfVersion, path)
}

func unexpired(s stored.Node, now time.Time) *pb.Memory {
	if m := stored.Memory(s.Node); !stored.Expired(m, now) {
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
