package graph

import (
	"fmt"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Change applies one command to the state of its tenant. Its methods are the mutations of the graph. A method that
// returns an *Error may already have written; the caller rolls those writes back.
type Change struct {
	Tx Tx
	// Instant is the commit timestamp in Unix nanoseconds. It increases strictly from command to command.
	Instant  int64
	Revision Revision
	// Credential is the id of the caller's credential, or empty. It becomes written_by of every record that the command
	// writes, except an imported record that names its own.
	Credential string
	// NewID returns an id for an automatic edge: the same on every replica, unused and unpredictable.
	NewID func() string
	// Emit appends an event to the feed and returns its ordinal within the revision. session is 0 for none.
	Emit func(e *logpb.StoredEvent, session Position) uint32
	// EmitsOptIn is true from OptInEventsLevel on.
	EmitsOptIn bool
	// Forget redacts the detail of a record's creation event.
	Forget func(created Revision, ordinal uint32)
	// SubjectDigests has SessionRecord.SubjectDigests for the sessions that the command creates, by session id.
	SubjectDigests map[string][]byte

	// cachedSession and cachedSessionID cache the last session id looked up, because edges of one session are usually
	// removed together.
	cachedSession   Position
	cachedSessionID string
	// restoring is the session being restored. lastChecked is the session that checkImportSession last accepted.
	restoring, lastChecked Position
	// deletionReason is the reason in the events of the memories and scores that the command deletes.
	deletionReason string
}

// loadNode returns the decoded node with an id, or a NotFound refusal.
func (c *Change) loadNode(resource, label, id string) (NodeRecord, *pb.Node, error) {
	rec, ok, err := c.Tx.NodeByID(id)
	if err != nil {
		return rec, nil, err
	}
	if !ok {
		return rec, nil, missing(resource, label, id)
	}
	n, err := rec.Node()
	return rec, n, err
}

// findNode is like loadNode but decodes only the node's header.
func (c *Change) findNode(resource, label, id string) (nodeRef, error) {
	rec, ok, err := c.Tx.NodeByID(id)
	if err != nil {
		return nodeRef{}, err
	}
	if !ok {
		return nodeRef{}, missing(resource, label, id)
	}
	h, err := rec.head()
	return nodeRef{rec, h}, err
}

// findParent finds the node that a new node refers to and checks its type.
func (c *Change) findParent(field, label string, t pb.NodeType, id string) (nodeRef, error) {
	p, err := c.findNode(resourceOf(t), label, id)
	if err != nil {
		return nodeRef{}, err
	}
	if p.typ != t {
		return nodeRef{}, invalid(field, "%s is %v, not %v", id, p.typ, t)
	}
	return p, nil
}

func resourceOf(t pb.NodeType) string {
	switch t {
	case session:
		return "session"
	case prompt:
		return "prompt"
	case response:
		return "response"
	case template:
		return "template"
	default:
		return "node"
	}
}

// writableSession returns a session and its state. It refuses an archived session, except the one being restored.
func (c *Change) writableSession(id string) (nodeRef, SessionRecord, error) {
	s, state, err := c.findSession(id)
	if err == nil && state.State == SessionArchived && s.rec.Position != c.restoring {
		err = c.archivedError(s.rec.Position)
	}
	return s, state, err
}

// findSession returns a session and its state, even if it is archived.
func (c *Change) findSession(id string) (nodeRef, SessionRecord, error) {
	s, err := c.findNode("session", "Session", id)
	if err != nil {
		return s, SessionRecord{}, err
	}
	if s.typ != session {
		return s, SessionRecord{}, missing("session", "Session", id)
	}
	state, err := sessionState(c.Tx, s.rec.Position)
	return s, state, err
}

func sessionState(v View, at Position) (SessionRecord, error) {
	state, ok, err := v.Session(at)
	if err == nil && !ok {
		err = fmt.Errorf("session at position %d has no state", at)
	}
	return state, err
}

// touchSessions sets updated_at of the sessions at the given positions, skipping 0. It refuses an archived session.
func (c *Change) touchSessions(sessions ...Position) error {
	for i, at := range sessions {
		if at == 0 || (i > 0 && at == sessions[0]) {
			continue
		}
		state, err := sessionState(c.Tx, at)
		if err != nil {
			return err
		}
		if state.State == SessionArchived {
			return c.archivedError(at)
		}
		state.Updated = c.Instant
		c.Tx.PutSession(state)
	}
	return nil
}

func (c *Change) emitEdge(t pb.EventType, rec EdgeRecord, e *pb.Edge, sessionID string) {
	at := rec.FromSession
	if at == 0 {
		at = rec.ToSession
	}
	c.Emit(&logpb.StoredEvent{
		Type: t, EdgeId: e.Id, EdgeType: e.Type, FromNodeId: e.FromNodeId, ToNodeId: e.ToNodeId, SessionId: sessionID,
	}, at)
}

func (c *Change) emitNode(t pb.EventType, rec NodeRecord, n *pb.Node) uint32 {
	if Hidden(n.Type) {
		return Untold
	}
	e := &logpb.StoredEvent{Type: t, NodeId: n.Id, NodeType: n.Type, SessionId: n.SessionId}
	if t == pb.EventType_EVENT_TYPE_NODE_CREATED {
		e.Detail = eventDetail(n)
	}
	return c.Emit(e, rec.Session)
}

// eventDetail returns the fields of a node's creation event other than ids and types.
func eventDetail(n *pb.Node) *logpb.EventDetail {
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Prompt:
		return &logpb.EventDetail{ContentLength: int64(len(d.Prompt.Content)), Model: d.Prompt.GetMetadata().GetModel()}
	case *pb.Node_Response:
		return &logpb.EventDetail{
			PromptId: d.Response.PromptId, ContentLength: int64(len(d.Response.Content)),
			TokenUsage: d.Response.TokenUsage, LatencyMs: d.Response.GetMetadata().GetLatencyMs(),
		}
	case *pb.Node_ToolInvocation:
		return &logpb.EventDetail{
			ToolName: d.ToolInvocation.ToolName, Status: d.ToolInvocation.Status, DurationMs: d.ToolInvocation.DurationMs,
		}
	default:
		return nil
	}
}
