package graph

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"math"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// ReasonPlanStale refuses a WriteRecords command whose preconditions no longer hold. The proposer plans again.
const ReasonPlanStale = "PLAN_STALE"

func planStale() error {
	return &Error{Kind: Stale, Reason: ReasonPlanStale, Message: "the session was written to concurrently; try again"}
}

// NodeDigest identifies the stored state of a node in a precondition. A revision would be ambiguous, because all
// commands of one log entry share it.
func NodeDigest(rec NodeRecord) []byte {
	sum := sha256.Sum256(rec.Wire)
	return sum[:LookupKeyBytes]
}

// WriteRecords applies writes that were planned against a snapshot, if what the plan read is unchanged. It returns the
// node that the command names as its result, or nil.
func (c *Change) WriteRecords(w *logpb.WriteRecords) (*pb.Node, error) {
	if err := c.checkConditions(w); err != nil {
		return nil, err
	}
	if w.Erases {
		c.deletionReason = ReasonErased
	}
	r := &recordWriter{Change: c}
	for _, write := range w.Writes {
		r.keepsUpdatedAt = write.GetKeepsUpdatedAt()
		var err error
		switch op := write.GetOperation().(type) {
		case *logpb.RecordWrite_Create:
			err = r.create(op.Create, write.Follows)
		case *logpb.RecordWrite_Replace:
			err = r.replace(op.Replace)
		case *logpb.RecordWrite_Link:
			err = r.link(op.Link)
		case *logpb.RecordWrite_Delete:
			err = r.delete(op.Delete)
		case *logpb.RecordWrite_Rearrange:
			err = r.rearrange(op.Rearrange)
		default:
			err = invalid("writes", "has an entry without an operation")
		}
		if n := cmp.Or(write.GetCreate(), write.GetReplace()); err == nil && n.GetSession() != nil {
			err = r.setSubjectDigests(n.Id, write.SubjectDigests)
		}
		if err != nil {
			return nil, err
		}
	}
	if w.ResultId == "" {
		return nil, nil
	}
	_, n, err := c.loadNode("node", "Node", w.ResultId)
	return n, err
}

func (c *Change) checkConditions(w *logpb.WriteRecords) error {
	for _, k := range w.Keys {
		var newest Position
		for at, err := range c.Tx.Lookup(0, k.Key) {
			if err != nil {
				return err
			}
			newest = at
			break
		}
		if uint64(newest) != k.Newest {
			return planStale()
		}
	}
	for _, n := range w.Nodes {
		rec, ok, err := c.Tx.NodeByID(n.GetId())
		switch {
		case err != nil:
			return err
		case !ok:
			return &Error{Kind: NotFound, Reason: ReasonPlanStale, Message: "a node was deleted concurrently; try again"}
		case len(n.Digest) > 0 && !bytes.Equal(n.Digest, NodeDigest(rec)):
			return planStale()
		case n.Unlinked:
			if err := c.checkUnlinked(rec.Position); err != nil {
				return err
			}
		}
	}
	for _, s := range w.Sessions {
		_, state, err := c.findSession(s.Id)
		switch {
		case errors.Is(err, NotFound):
			return &Error{Kind: NotFound, Reason: ReasonPlanStale, Message: "the session was deleted concurrently; try again"}
		case err != nil:
			return err
		case state.Updated != s.Updated || state.State == SessionArchived:
			return planStale()
		}
	}
	return nil
}

// checkUnlinked refuses a node with an edge. Hidden edges count, because their session may be in a restore.
func (c *Change) checkUnlinked(at Position) error {
	edges, _, err := c.edgesOf(c.Tx.Unhidden(), at, 1)
	if err == nil && len(edges) > 0 {
		return &Error{Kind: Stale, Reason: ReasonPlanStale, Message: "a node gained an edge concurrently; try again"}
	}
	return err
}

// A recordWriter applies the writes of one command. Consecutive writes usually share a session, whose updated_at it
// sets only once.
type recordWriter struct {
	*Change
	current nodeRef
	// keepsUpdatedAt is that of the write that is being applied.
	keepsUpdatedAt bool
}

// enter returns the session with an id, and sets its updated_at unless the write keeps that.
func (r *recordWriter) enter(id string) (nodeRef, error) {
	if r.current.id == id && id != "" {
		return r.current, nil
	}
	s, _, err := r.writableSession(id)
	if err != nil {
		return s, err
	}
	if r.keepsUpdatedAt { // like an import, it must outdate an archive that lacks it
		return s, r.checkImportSession(s.rec.Position)
	}
	r.current = s
	return s, r.touchSessions(s.rec.Position)
}

func (r *recordWriter) setSubjectDigests(id string, digests []byte) error {
	_, state, err := r.findSession(id)
	if err == nil {
		state.SubjectDigests = string(digests)
		r.Tx.PutSession(state)
	}
	return err
}

// find returns a node of a type in a session, if there is one.
func (r *recordWriter) find(id string, t pb.NodeType, s nodeRef) (nodeRef, bool, error) {
	if id == "" {
		return nodeRef{}, false, nil
	}
	n, err := r.endpoint(id)
	if errors.Is(err, NotFound) {
		return n, false, nil
	}
	return n, err == nil && n.typ == t && n.rec.Session == s.rec.Position, err
}

// create stores a node with its automatic edges. Unlike AddPrompt it accepts a closed session, where a known call may be
// completed, and links a prompt to the one that the plan names instead of the session's newest.
func (r *recordWriter) create(n *pb.Node, followsID string) error {
	if err := validateNode("node", n); err != nil {
		return err
	}
	if taken, err := r.Tx.NodeIDTaken(n.Id); err != nil || taken {
		return orExists(err, "node", n.Id)
	}
	n.CreatedAt, n.WrittenBy = nil, r.Credential
	switch {
	case n.Type == session:
		n.GetSession().IsActive = true
		return r.importSession(n)
	case OutsideSessions(n):
		n.SessionId = ""
		r.stamp(n)
		r.putNode(n, 0)
		return nil
	}
	s, err := r.enter(n.SessionId)
	if err != nil {
		return err
	}
	if p := n.GetPrompt(); p != nil {
		p.SessionId = n.SessionId
	}
	r.stamp(n)
	created := r.putNode(n, s.rec.Position)
	if Hidden(n.Type) {
		return nil
	}
	if err := r.linkToParent(created, n, followsID, s); err != nil {
		return err
	}
	r.addAutoEdge(created, s, belongsTo, nil)
	return nil
}

// linkToParent adds the FOLLOWS, RESPONDS_TO or INVOKES edge of a new node, if the other end exists.
func (r *recordWriter) linkToParent(created nodeRef, n *pb.Node, followsID string, s nodeRef) error {
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		before, ok, err := r.find(followsID, prompt, s)
		if err != nil {
			return err
		}
		if ok && before.id != created.id {
			r.linkFollows(created, before)
		}
		state, err := sessionState(r.Tx, s.rec.Position)
		if err != nil {
			return err
		}
		state.Tail = created.rec.Position
		r.Tx.PutSession(state)
	case *pb.Node_Response:
		parent, ok, err := r.find(d.Response.PromptId, prompt, s)
		if !ok {
			return err
		}
		r.addAutoEdge(created, parent, respondsTo, respondsToProperties(d.Response))
	case *pb.Node_ToolInvocation:
		parent, ok, err := r.find(d.ToolInvocation.ResponseId, response, s)
		if !ok {
			return err
		}
		order, err := r.Tx.Invocations(parent.rec.Position)
		if err != nil {
			return err
		}
		r.Tx.SetInvocations(parent.rec.Position, order+1)
		r.addAutoEdge(parent, created, invokes, invokesProperties(order, d.ToolInvocation))
	}
	return nil
}

// replace stores a new version of a session, a member or a hidden node of the tenant. Unlike UpdateNode it may set the
// recording, the timestamp and a missing prompt, which a later report of a call completes.
func (r *recordWriter) replace(n *pb.Node) error {
	if err := validateNode("node", n); err != nil {
		return err
	}
	rec, old, err := r.loadNode("node", "Node", n.Id)
	if err != nil {
		return err
	}
	if old.Type != n.Type || old.SessionId != n.SessionId {
		return invalid("node", "cannot change its type or its session")
	}
	if !OutsideSessions(n) || !Hidden(n.Type) || n.Type == pending {
		if _, err := r.enter(old.SessionId); err != nil {
			return err
		}
	}
	if err := r.checkNoHold(rec.Session); errors.Is(err, Precondition) {
		return planStale() // a hold does not move updated_at
	} else if err != nil {
		return err
	}
	n.CreatedAt = old.CreatedAt
	n.Revision = 0
	n.WrittenBy = r.Credential
	if s := n.GetSession(); s != nil {
		s.CreatedAt = old.CreatedAt
		s.UpdatedAt = nil
		s.IsActive = false
		s.WrittenBy = old.WrittenBy
		n.WrittenBy = old.WrittenBy
	}
	r.stamp(n)
	r.emitNode(pb.EventType_EVENT_TYPE_NODE_UPDATED, rec, n)
	r.emitOptIn(rec.Session, old, n)
	r.Tx.ReplaceNode(rec, r.Revision, n)
	if err := r.removeChunks(rec.Session, old.Recording, n.Recording); err != nil {
		return err
	}
	return r.syncAutoEdge(rec, n)
}

// link adds an edge from a member of a session, unless one of its type joins the two nodes already or the target is gone.
func (r *recordWriter) link(e *pb.Edge) error {
	if e == nil {
		return invalid("edge", "is required")
	}
	if e.Type == belongsTo || e.Type == follows || e.Type == invokes {
		return invalid("edge.type", "%v is created only with its node", e.Type)
	}
	e.Id = r.NewID()
	e.CreatedAt = Timestamp(r.Instant)
	e.WrittenBy = r.Credential
	if err := validateEdge("edge", e); err != nil {
		return err
	}
	from, to, err := r.endpoints(e)
	if err == nil && to.rec.Session != from.rec.Session {
		err = r.checkImportSession(to.rec.Session)
	}
	if errors.Is(err, NotFound) || errors.Is(err, Precondition) { // deleted or archived since the plan
		return nil
	}
	if err != nil {
		return err
	}
	if _, err := r.enter(from.session); err != nil {
		return err
	}
	for other, err := range r.Tx.Edges(EdgeWalk{Node: from.rec.Position, Type: e.Type}) {
		if err != nil || other.To == to.rec.Position {
			return err
		}
	}
	automatic, err := madeByCall(from, to, e.Type)
	if err != nil {
		return err
	}
	r.putEdge(from, to, e, automatic)
	switch e.Type {
	case instantiates:
		return r.countUse(to)
	case respondsTo:
		n, err := from.rec.Node()
		if err != nil {
			return err
		}
		return r.syncAutoEdge(from.rec, n)
	}
	return nil
}

// countUse raises the usage_count of a template. Its revision stays, as in Instantiate.
func (r *recordWriter) countUse(t nodeRef) error {
	n, err := t.rec.Node()
	if err != nil || n.GetTemplate().UsageCount == math.MaxInt64 {
		return err
	}
	n.GetTemplate().UsageCount++
	n.Revision = 0
	r.Tx.ReplaceNode(t.rec, t.rec.Modified, n)
	return nil
}

// delete removes a chunk, or any other node with its descendants. It skips a node that is already deleted.
func (r *recordWriter) delete(id string) error {
	n, err := r.endpoint(id)
	switch {
	case errors.Is(err, NotFound):
		return nil
	case err != nil:
		return err
	case n.typ == chunk, n.typ == quarantine, n.typ == scoreDefinition, n.typ == scoreRule, n.typ == alert, n.typ == undecided:
		r.Tx.RemoveNode(n.rec)
		return nil
	case n.typ == checkpoint || n.typ == checkpointBlob:
		return r.deleteCheckpoint(n)
	}
	return r.DeleteNode(id, true)
}
