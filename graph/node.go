package graph

import (
	"strconv"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// CreateNodes atomically creates nodes and their automatic edges. A node may refer to an earlier one in the list.
func (c *Change) CreateNodes(nodes []*pb.Node) ([]*pb.Node, error) {
	for i, n := range nodes {
		if _, err := c.createNode(n); err != nil {
			return nil, Moved(err, "node.", element("nodes", i))
		}
	}
	return nodes, nil
}

func (c *Change) createNode(n *pb.Node) (nodeRef, error) {
	if err := validateNode("node", n); err != nil {
		return nodeRef{}, err
	}
	taken, err := c.Tx.NodeIDTaken(n.Id)
	if err != nil {
		return nodeRef{}, err
	}
	if taken {
		return nodeRef{}, exists("node", n.Id)
	}
	n.CreatedAt = Timestamp(c.Instant)
	n.SessionId = ""
	n.WrittenBy = c.Credential
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Prompt:
		return c.createPrompt(n, d.Prompt)
	case *pb.Node_Response:
		return c.createResponse(n, d.Response)
	case *pb.Node_ToolInvocation:
		return c.createTool(n, d.ToolInvocation)
	case *pb.Node_Agent:
		d.Agent.CreatedAt = Timestamp(c.Instant)
		return c.putNode(n, 0), nil
	case *pb.Node_Template:
		return c.createTemplate(n, d.Template)
	default:
		return nodeRef{}, invalid("node.session", "sessions are made by CreateSession")
	}
}

// putNode stores a new node in the session at a position and emits its event.
func (c *Change) putNode(n *pb.Node, session Position) nodeRef {
	rec := NodeRecord{Created: c.Revision, Modified: c.Revision, Position: c.Tx.NextPosition(), Session: session}
	n.Revision = 0
	rec.Ordinal = c.emitNode(pb.EventType_EVENT_TYPE_NODE_CREATED, rec, n)
	c.emitOptIn(session, nil, n)
	c.Tx.PutNode(rec, n)
	n.Revision = uint64(c.Revision)
	return nodeRef{rec, headOf(n)}
}

func (c *Change) createPrompt(n *pb.Node, p *pb.PromptNode) (nodeRef, error) {
	s, state, err := c.writableSession(p.SessionId)
	if err != nil {
		return nodeRef{}, err
	}
	if state.State != SessionActive {
		return nodeRef{}, precondition(ReasonSessionClosed, "session", p.SessionId, "Session %s is closed and takes no new prompts", p.SessionId)
	}
	at, err := c.resolveTimestamp("node.prompt.timestamp", nanos(p.Timestamp))
	if err != nil {
		return nodeRef{}, err
	}
	p.Timestamp, n.SessionId = Timestamp(at), p.SessionId
	created := c.putNode(n, s.rec.Position)
	c.addAutoEdge(created, s, belongsTo, nil)
	if state.Tail != 0 {
		before, err := c.nodeRefAt(state.Tail)
		if err != nil {
			return nodeRef{}, err
		}
		c.linkFollows(created, before)
	}
	state.Tail, state.Updated = created.rec.Position, c.Instant
	c.Tx.PutSession(state)
	return created, nil
}

// resolveTimestamp returns a record's timestamp, defaulting to the commit timestamp. It refuses one more than MaxAhead
// in the future.
func (c *Change) resolveTimestamp(field string, at int64) (int64, error) {
	if at == 0 {
		return c.Instant, nil
	}
	if at > c.Instant && at-c.Instant > int64(MaxAhead) {
		return 0, invalid(field, "is more than %v ahead of the server", MaxAhead)
	}
	return at, nil
}

// linkFollows adds the FOLLOWS edge from a prompt to its predecessor.
func (c *Change) linkFollows(later, earlier nodeRef) {
	ms := milliseconds(earlier.time, later.time)
	c.addAutoEdge(later, earlier, follows, map[string]string{"time_delta_ms": strconv.FormatInt(ms, 10)})
}

// milliseconds returns to minus from, both Unix nanoseconds, in whole milliseconds truncated toward zero. The
// difference in nanoseconds may overflow int64.
func milliseconds(from, to int64) int64 {
	whole, rest := to/1e6-from/1e6, to%1e6-from%1e6
	whole, rest = whole+rest/1e6, rest%1e6
	switch {
	case whole > 0 && rest < 0:
		return whole - 1
	case whole < 0 && rest > 0:
		return whole + 1
	default:
		return whole
	}
}

func (c *Change) nodeRefAt(at Position) (nodeRef, error) {
	rec, ok, err := c.Tx.NodeAt(at)
	if err != nil {
		return nodeRef{}, err
	}
	if !ok {
		return nodeRef{}, corruptf("node at position %d is missing", at)
	}
	h, err := rec.head()
	return nodeRef{rec, h}, err
}

func (c *Change) createResponse(n *pb.Node, r *pb.ResponseNode) (nodeRef, error) {
	parent, err := c.findParent("node.response.prompt_id", "Prompt", prompt, r.PromptId)
	if err != nil {
		return nodeRef{}, err
	}
	created, s, err := c.putChild(n, parent, "node.response.timestamp", &r.Timestamp)
	if err != nil {
		return nodeRef{}, err
	}
	c.addAutoEdge(created, parent, respondsTo, respondsToProperties(r))
	c.addAutoEdge(created, s, belongsTo, nil)
	return created, c.touchSessions(s.rec.Position)
}

// putChild stores a new node in the session of its parent, and returns the node and that session.
func (c *Change) putChild(n *pb.Node, parent nodeRef, field string, timestamp **timestamppb.Timestamp) (created, s nodeRef, err error) {
	at, err := c.resolveTimestamp(field, nanos(*timestamp))
	if err != nil {
		return created, s, err
	}
	if s, err = c.nodeRefAt(parent.rec.Session); err != nil {
		return created, s, err
	}
	*timestamp, n.SessionId = Timestamp(at), s.id
	return c.putNode(n, s.rec.Position), s, nil
}

func respondsToProperties(r *pb.ResponseNode) map[string]string {
	return map[string]string{
		"latency_ms": strconv.FormatInt(r.GetMetadata().GetLatencyMs(), 10),
		"model":      r.GetMetadata().GetModel(),
	}
}

func (c *Change) createTool(n *pb.Node, t *pb.ToolInvocationNode) (nodeRef, error) {
	parent, err := c.findParent("node.tool_invocation.response_id", "Response", response, t.ResponseId)
	if err != nil {
		return nodeRef{}, err
	}
	created, s, err := c.putChild(n, parent, "node.tool_invocation.timestamp", &t.Timestamp)
	if err != nil {
		return nodeRef{}, err
	}
	order, err := c.Tx.Invocations(parent.rec.Position)
	if err != nil {
		return nodeRef{}, err
	}
	c.Tx.SetInvocations(parent.rec.Position, order+1)
	c.addAutoEdge(parent, created, invokes, invokesProperties(order, t))
	c.addAutoEdge(created, s, belongsTo, nil)
	return created, c.touchSessions(s.rec.Position)
}

func invokesProperties(order uint32, t *pb.ToolInvocationNode) map[string]string {
	return map[string]string{
		"invocation_order": strconv.FormatUint(uint64(order), 10),
		"success":          strconv.FormatBool(t.Status == "success"),
	}
}

// UpdateNode replaces the data of a node; expected, when not nil, must be its revision.
func (c *Change) UpdateNode(n *pb.Node, expected *uint64) (*pb.Node, error) {
	if err := validateNode("node", n); err != nil {
		return nil, err
	}
	if n.Type == session {
		return nil, invalid("node.session", "sessions are changed by the session calls")
	}
	rec, old, err := c.loadNode("node", "Node", n.Id)
	if err != nil {
		return nil, err
	}
	if expected != nil && *expected != uint64(rec.Modified) {
		// The message is stored in the idempotency record, so it must not contain a revision: revisions depend on how
		// commands were grouped into entries (docs/internals/decisions.md, D16).
		return nil, &Error{
			Kind: Stale, ResourceType: "node", ResourceName: n.Id,
			Message: "Node " + n.Id + " has changed since the revision in expected_revision: read it again",
		}
	}
	if err := preserveImmutable(old, n); err != nil {
		return nil, err
	}
	if err := c.checkNoHold(rec.Session); err != nil {
		return nil, err
	}
	n.WrittenBy = c.Credential
	if err := c.keepRecording(rec.Session, old, n); err != nil {
		return nil, err
	}
	c.emitNode(pb.EventType_EVENT_TYPE_NODE_UPDATED, rec, n)
	c.Tx.ReplaceNode(rec, c.Revision, n)
	if err := c.syncAutoEdge(rec, n); err != nil {
		return nil, err
	}
	n.Revision = uint64(c.Revision)
	return n, c.touchSessions(rec.Session)
}

// preserveImmutable copies the immutable fields of old into its replacement n, and refuses an n that changes one.
func preserveImmutable(old, n *pb.Node) error {
	if old.Type != n.Type {
		return invalid("node.type", "is %v and cannot become %v", old.Type, n.Type)
	}
	n.CreatedAt = old.CreatedAt
	n.SessionId = old.SessionId
	n.Revision = 0
	k := &immutableFields{}
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Prompt:
		was := old.GetPrompt()
		k.id("node.prompt.session_id", was.SessionId, &d.Prompt.SessionId)
		k.time("node.prompt.timestamp", was.Timestamp, &d.Prompt.Timestamp)
	case *pb.Node_Response:
		was := old.GetResponse()
		k.id("node.response.prompt_id", was.PromptId, &d.Response.PromptId)
		k.time("node.response.timestamp", was.Timestamp, &d.Response.Timestamp)
	case *pb.Node_ToolInvocation:
		was := old.GetToolInvocation()
		k.id("node.tool_invocation.response_id", was.ResponseId, &d.ToolInvocation.ResponseId)
		k.time("node.tool_invocation.timestamp", was.Timestamp, &d.ToolInvocation.Timestamp)
	case *pb.Node_Agent:
		d.Agent.CreatedAt = old.GetAgent().CreatedAt
	case *pb.Node_Template:
		if old.GetRecording().GetPromptVersion() != nil {
			return invalid("node.template", "is a version of a prompt, which cannot change: create a new version")
		}
		was := old.GetTemplate()
		d.Template.CreatedAt, d.Template.UsageCount = was.CreatedAt, was.UsageCount
		k.parent(was, d.Template)
	}
	return k.err
}

// syncAutoEdge updates the properties of the automatic edge of a response or tool invocation to match its new data.
func (c *Change) syncAutoEdge(rec NodeRecord, n *pb.Node) error {
	var walk EdgeWalk
	switch n.GetNodeData().(type) {
	case *pb.Node_Response:
		walk = EdgeWalk{Node: rec.Position, Type: respondsTo}
	case *pb.Node_ToolInvocation:
		walk = EdgeWalk{Node: rec.Position, Type: invokes, Incoming: true}
	default:
		return nil
	}
	own, e, err := c.firstAutoEdge(walk)
	if err != nil || e == nil {
		return err
	}
	if e.Properties == nil {
		e.Properties = map[string]string{}
	}
	if r := n.GetResponse(); r != nil {
		for k, v := range respondsToProperties(r) {
			e.Properties[k] = v
		}
	} else {
		e.Properties["success"] = strconv.FormatBool(n.GetToolInvocation().Status == "success")
	}
	e.Revision = 0
	wire := Encode(e)
	if string(wire) == string(own.Wire) {
		return nil
	}
	c.Tx.RemoveEdge(own)
	own.Modified, own.Wire = c.Revision, wire
	c.Tx.PutEdge(own, e)
	return nil
}

// firstAutoEdge returns the first automatic edge of a walk; the edge is nil if there is none.
func (c *Change) firstAutoEdge(w EdgeWalk) (EdgeRecord, *pb.Edge, error) {
	for rec, err := range c.Tx.Edges(w) {
		if err != nil {
			return rec, nil, err
		}
		if rec.Automatic {
			e, err := rec.Edge()
			return rec, e, err
		}
	}
	return EdgeRecord{}, nil, nil
}
