package stored

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Text returns the whole of a node's text.
func (r *Cache) Text(n *pb.Node, field string) string {
	text, err := In(r.View).Text(n, field)
	r.OK(err)
	return text
}

// A Cache reads nodes. After the first error it returns nothing, and keeps that error.
type Cache struct {
	View graph.View
	// Nodes caches what was read, by id; nil means absent. Callers must not modify the nodes.
	Nodes map[string]*pb.Node
	// ids has the id of each node that was read by its position.
	ids map[graph.Position]string
	Err error
}

func NewCache(v graph.View) *Cache {
	return &Cache{View: v, Nodes: map[string]*pb.Node{}, ids: map[graph.Position]string{}}
}

// OK keeps the first error, and reports whether there was none so far.
func (r *Cache) OK(err error) bool {
	r.Err = cmp.Or(r.Err, err)
	return r.Err == nil
}

func (r *Cache) Decode(rec graph.NodeRecord, found bool, err error) *pb.Node {
	if !r.OK(err) || !found {
		return nil
	}
	n, err := rec.Node()
	r.OK(err)
	return n
}

// Keep returns the cached version of a node that was just read.
func (r *Cache) Keep(n *pb.Node) *pb.Node {
	if n == nil {
		return nil
	}
	if cached, ok := r.Nodes[n.Id]; ok {
		return cached
	}
	r.Nodes[n.Id] = n
	return n
}

// Node returns the node with an id, or nil.
func (r *Cache) Node(id string) *pb.Node {
	if n, ok := r.Nodes[id]; ok || id == "" {
		return n
	}
	return r.Keep(r.Decode(r.View.NodeByID(id)))
}

// NodeAt returns the node at a position, or nil.
func (r *Cache) NodeAt(at graph.Position) *pb.Node {
	if id, ok := r.ids[at]; ok {
		return r.Node(id)
	}
	n := r.Decode(r.View.NodeAt(at))
	r.ids[at] = n.GetId()
	return r.Keep(n)
}
