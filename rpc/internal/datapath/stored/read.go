package stored

import (
	"crypto/sha256"
	"encoding/binary"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Node is a decoded node with its record. The zero value stands for none.
type Node struct {
	*pb.Node
	Record graph.NodeRecord
}

// Decode takes the results of View.NodeAt or View.NodeByID. An absent node is not an error.
func Decode(rec graph.NodeRecord, found bool, err error) (Node, error) {
	if err != nil || !found {
		return Node{}, err
	}
	n, err := rec.Node()
	return Node{n, rec}, err
}

// Walk yields the nodes of a walk. It stops after an error.
func Walk(v graph.View, w graph.Walk) iter.Seq2[Node, error] {
	return func(yield func(Node, error) bool) {
		for e, err := range v.Walk(w) {
			var n Node
			if err == nil {
				n, err = Decode(v.NodeAt(e.Position))
			}
			if err != nil {
				yield(n, err)
				return
			}
			if n.Node != nil && !yield(n, nil) {
				return
			}
		}
	}
}

// Lookup yields the nodes with a lookup key that has a prefix, by key and then newest first. It stops after an error.
func Lookup(v graph.View, prefix []byte) iter.Seq2[Node, error] { return At(v, v.Lookup(0, prefix)) }

// At yields the nodes at some positions, without those that are absent. It stops after an error.
func At(v graph.View, positions iter.Seq2[graph.Position, error]) iter.Seq2[Node, error] {
	return func(yield func(Node, error) bool) {
		for at, err := range positions {
			var n Node
			if err == nil {
				n, err = Decode(v.NodeAt(at))
			}
			if err != nil {
				yield(n, err)
				return
			}
			if n.Node != nil && !yield(n, nil) {
				return
			}
		}
	}
}

// Get returns a node as callers see it. resource and label name it in the error if there is none.
func Get(v graph.View, resource, label, id string) (*pb.Node, graph.NodeRecord, error) {
	rec, ok, err := v.NodeByID(id)
	if err != nil {
		return nil, rec, err
	}
	if !ok {
		return nil, rec, NotFound(resource, label, id)
	}
	n, err := graph.Present(v, rec)
	return n, rec, err
}

// GetSession is Get for a session.
func GetSession(v graph.View, id string) (*pb.Session, graph.NodeRecord, error) {
	n, rec, err := Get(v, "session", "Session", id)
	if err != nil || n.GetSession() != nil {
		return n.GetSession(), rec, err
	}
	return nil, rec, NotFound("session", "Session", id)
}

// NotFound returns the error for an unknown id.
func NotFound(resource, label, id string) error {
	return &graph.Error{Kind: graph.NotFound, Message: label + " not found: " + id, ResourceType: resource, ResourceName: id}
}

// PlainKey returns a lookup key for values that the same node stores in the clear. It needs no secret, so it still works
// after an import into another cluster. Lookup keys are stored, so the encoding must not change.
func PlainKey(fields ...string) []byte {
	sum := sha256.Sum256(AppendFields(make([]byte, 0, 160), fields)) // most fields fit on the stack
	return sum[:graph.LookupKeyBytes]
}

// AppendFields appends each string with its length.
func AppendFields(b []byte, fields []string) []byte {
	for _, f := range fields {
		b = append(binary.AppendUvarint(b, uint64(len(f))), f...)
	}
	return b
}

// OutsideSessions yields the records of some kinds that belong to no session, oldest first within each kind. It stops
// after an error.
func OutsideSessions(v graph.View, selected func(*Kind) bool) iter.Seq2[Node, error] {
	return func(yield func(Node, error) bool) {
		for _, k := range kinds {
			if !selected(k) {
				continue
			}
			for n, err := range Walk(v, graph.Walk{Type: k.Type, OldestFirst: true}) {
				if err == nil && n.Record.Session != 0 {
					continue
				}
				if !yield(n, err) || err != nil {
					return
				}
			}
		}
	}
}

// First returns the first of some nodes, or nil.
func First(nodes iter.Seq2[Node, error]) (*pb.Node, error) {
	for n, err := range nodes {
		return n.Node, err
	}
	return nil, nil
}
