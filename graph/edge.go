package graph

import (
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	session  = pb.NodeType_NODE_TYPE_SESSION
	prompt   = pb.NodeType_NODE_TYPE_PROMPT
	response = pb.NodeType_NODE_TYPE_RESPONSE
	tool     = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	agent    = pb.NodeType_NODE_TYPE_AGENT
	template = pb.NodeType_NODE_TYPE_TEMPLATE

	belongsTo    = pb.EdgeType_EDGE_TYPE_BELONGS_TO
	respondsTo   = pb.EdgeType_EDGE_TYPE_RESPONDS_TO
	follows      = pb.EdgeType_EDGE_TYPE_FOLLOWS
	invokes      = pb.EdgeType_EDGE_TYPE_INVOKES
	handledBy    = pb.EdgeType_EDGE_TYPE_HANDLED_BY
	instantiates = pb.EdgeType_EDGE_TYPE_INSTANTIATES
	inherits     = pb.EdgeType_EDGE_TYPE_INHERITS
	transfersTo  = pb.EdgeType_EDGE_TYPE_TRANSFERS_TO
	references   = pb.EdgeType_EDGE_TYPE_REFERENCES
)

// edgeEnds lists the allowed endpoint types of each edge type. An empty list allows any type.
var edgeEnds = map[pb.EdgeType]struct{ from, to []pb.NodeType }{
	belongsTo:    {[]pb.NodeType{prompt, response, tool}, []pb.NodeType{session}},
	respondsTo:   {[]pb.NodeType{response}, []pb.NodeType{prompt}},
	follows:      {[]pb.NodeType{prompt}, []pb.NodeType{prompt}},
	invokes:      {[]pb.NodeType{response}, []pb.NodeType{tool}},
	handledBy:    {[]pb.NodeType{prompt, response}, []pb.NodeType{agent}},
	instantiates: {[]pb.NodeType{prompt}, []pb.NodeType{template}},
	inherits:     {[]pb.NodeType{template}, []pb.NodeType{template}},
	transfersTo:  {[]pb.NodeType{response}, []pb.NodeType{agent}},
	references:   {},
}

func fits(allowed []pb.NodeType, t pb.NodeType) bool {
	return len(allowed) == 0 || slices.Contains(allowed, t)
}

// MayHaveEdge reports whether a node of type n can be the source of an edge of type t or, if incoming is set, its target.
func MayHaveEdge(n pb.NodeType, t pb.EdgeType, incoming bool) bool {
	if incoming {
		return fits(edgeEnds[t].to, n)
	}
	return fits(edgeEnds[t].from, n)
}

// CreateEdge links two nodes on a caller's behalf.
func (c *Change) CreateEdge(e *pb.Edge) (*pb.Edge, error) {
	if err := validateEdge("edge", e); err != nil {
		return nil, err
	}
	if err := c.edgeIDFree(e.Id); err != nil {
		return nil, err
	}
	from, to, err := c.endpoints(e)
	if err != nil {
		return nil, err
	}
	e.CreatedAt, e.WrittenBy = Timestamp(c.Instant), c.Credential
	c.putEdge(from, to, e, false)
	e.Revision = uint64(c.Revision)
	return e, c.touchSessions(from.rec.Session, to.rec.Session)
}

func (c *Change) edgeIDFree(id string) error {
	taken, err := c.Tx.EdgeIDTaken(id)
	if err == nil && taken {
		err = exists("edge", id)
	}
	return err
}

// endpoints finds the nodes that an edge joins and checks that their types suit the edge type.
func (c *Change) endpoints(e *pb.Edge) (from, to nodeRef, err error) {
	if from, err = c.endpoint(e.FromNodeId); err != nil {
		return from, to, err
	}
	if to, err = c.endpoint(e.ToNodeId); err != nil {
		return from, to, err
	}
	// Hidden nodes cannot have edges: a chunk, for example, is removed with its owner without checking for any.
	if Hidden(from.typ) {
		return from, to, invalid("edge.from_node_id", "%v has no edges", from.typ)
	}
	if Hidden(to.typ) {
		return from, to, invalid("edge.to_node_id", "%v has no edges", to.typ)
	}
	allowed := edgeEnds[e.Type]
	if !fits(allowed.from, from.typ) {
		return from, to, invalid("edge.from_node_id", "%v does not start at %v", e.Type, from.typ)
	}
	if !fits(allowed.to, to.typ) {
		return from, to, invalid("edge.to_node_id", "%v does not lead to %v", e.Type, to.typ)
	}
	return from, to, nil
}

func (c *Change) endpoint(id string) (nodeRef, error) { return c.findNode("node", "Node", id) }

// A nodeRef is a stored node with its decoded header, which is all that an edge needs of an endpoint.
type nodeRef struct {
	rec NodeRecord
	head
}

// putEdge stores an edge between two nodes and emits its event.
func (c *Change) putEdge(from, to nodeRef, e *pb.Edge, automatic bool) {
	e.Revision = 0
	rec := EdgeRecord{
		Created: c.Revision, Modified: c.Revision, Position: c.Tx.NextPosition(),
		From: from.rec.Position, To: to.rec.Position, FromSession: from.rec.Session, ToSession: to.rec.Session,
		Automatic: automatic, Type: e.Type,
	}
	c.Tx.PutEdge(rec, e)
	c.emitEdge(pb.EventType_EVENT_TYPE_EDGE_CREATED, rec, e, sessionOf(from, to))
}

func sessionOf(ends ...nodeRef) string {
	for _, n := range ends {
		if n.session != "" {
			return n.session
		}
	}
	return ""
}

// addAutoEdge creates an automatic edge: one that the server adds when a node is created.
func (c *Change) addAutoEdge(from, to nodeRef, t pb.EdgeType, properties map[string]string) {
	c.putEdge(from, to, &pb.Edge{
		Id: c.NewID(), FromNodeId: from.id, ToNodeId: to.id, Type: t,
		CreatedAt: Timestamp(c.Instant), Properties: properties, WrittenBy: c.Credential,
	}, true)
}

// DeleteEdge removes an edge by id.
func (c *Change) DeleteEdge(id string) error {
	rec, ok, err := c.Tx.EdgeByID(id)
	if err != nil {
		return err
	}
	if !ok {
		return missing("edge", "Edge", id)
	}
	linksParent := rec.Type == belongsTo || rec.Type == respondsTo || rec.Type == invokes
	if rec.Automatic && linksParent {
		return precondition(ReasonAutomaticEdge, "edge", id, "Edge %s is %v of its node and goes only with it: delete the node", id, rec.Type)
	}
	if err := c.checkNoHold(rec.FromSession, rec.ToSession); err != nil {
		return err
	}
	if err := c.removeEdge(c.Tx, rec); err != nil {
		return err
	}
	return c.touchSessions(rec.FromSession, rec.ToSession)
}

// removeEdge removes an edge and emits its event. seen is a view in which its endpoints are still visible.
func (c *Change) removeEdge(seen View, rec EdgeRecord) error {
	e, err := rec.Edge()
	if err != nil {
		return err
	}
	id, err := c.sessionID(seen, rec)
	if err != nil {
		return err
	}
	c.Tx.RemoveEdge(rec)
	c.emitEdge(pb.EventType_EVENT_TYPE_EDGE_DELETED, rec, e, id)
	return nil
}

// sessionID returns the session id for an edge's events: that of its source, or else that of its target.
func (c *Change) sessionID(v View, rec EdgeRecord) (string, error) {
	at := rec.FromSession
	if at == 0 {
		at = rec.ToSession
	}
	if at == 0 {
		return "", nil
	}
	if at == c.cachedSession {
		return c.cachedSessionID, nil
	}
	node, ok, err := v.NodeAt(at)
	if err != nil || !ok {
		return "", err
	}
	n, err := node.Node()
	if err == nil {
		c.cachedSession, c.cachedSessionID = at, n.Id
	}
	return n.GetId(), err
}
