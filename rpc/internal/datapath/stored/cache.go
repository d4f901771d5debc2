package stored

import (
	"cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Cache reads nodes. After the first error it returns nothing, and keeps that error.
type Cache struct {
	View graph.View
	// Nodes caches what was read, by id; nil means absent. Callers must not modify the nodes.
	Nodes map[string]*pb.Node
	// ids has the id of each node that was read by its position.
	ids map[graph.Position]string
	Err error
}

// NewCache returns an empty cache over a view.
func NewCache(v graph.View) *Cache {
	return &Cache{View: v, Nodes: map[string]*pb.Node{}, ids: map[graph.Position]string{}}
}

// OK keeps the first error, and reports whether there was none so far.
func (c *Cache) OK(err error) bool {
	c.Err = cmp.Or(c.Err, err)
	return c.Err == nil
}

// Decode takes the results of View.NodeAt or View.NodeByID. It does not cache the node.
func (c *Cache) Decode(rec graph.NodeRecord, found bool, err error) *pb.Node {
	if !c.OK(err) || !found {
		return nil
	}
	n, err := rec.Node()
	c.OK(err)
	return n
}

// Keep returns the cached version of a node that was just read.
func (c *Cache) Keep(n *pb.Node) *pb.Node {
	if n == nil {
		return nil
	}
	if cached, ok := c.Nodes[n.Id]; ok {
		return cached
	}
	c.Nodes[n.Id] = n
	return n
}

// Node returns the node with an id, or nil.
func (c *Cache) Node(id string) *pb.Node {
	if n, ok := c.Nodes[id]; ok || id == "" {
		return n
	}
	return c.Keep(c.Decode(c.View.NodeByID(id)))
}

// NodeAt returns the node at a position, or nil.
func (c *Cache) NodeAt(at graph.Position) *pb.Node {
	if id, ok := c.ids[at]; ok {
		return c.Node(id)
	}
	n := c.Decode(c.View.NodeAt(at))
	c.ids[at] = n.GetId()
	return c.Keep(n)
}

// Text returns the whole of a node's text.
func (c *Cache) Text(n *pb.Node, field string) string {
	text, err := In(c.View).Text(n, field)
	c.OK(err)
	return text
}
