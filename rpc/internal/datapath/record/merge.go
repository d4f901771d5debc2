package record

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func (s *session) rearrangeable() bool { return s != nil && s.active && !s.held && !s.foreign }

// members returns the nodes of a session of a type (0: all), oldest first, or false if there are more than most.
func (p *planner) members(s *session, t pb.NodeType, most int) (nodes []*pb.Node, ok bool) {
	if count, err := p.View.CountNodes(s.position, t); !p.OK(err) || count > int64(most) {
		return nil, false
	}
	for e, err := range p.View.Walk(graph.Walk{Session: s.position, Type: t, OldestFirst: true}) {
		if !p.OK(err) {
			return nil, false
		}
		if e.Type != stored.ChunkType && e.Type != stored.SessionType {
			nodes = append(nodes, p.NodeAt(e.Position))
		}
	}
	return nodes, p.Err == nil
}

// requireOneCommand keeps the writes together, and drops them if they do not fit into a command.
func (p *planner) requireOneCommand() {
	for _, w := range p.writes {
		w.Continued = true
	}
	if p.conditionBytes()+stepBytes(p.writes) > txn.MaxCommandBytes {
		p.writes = nil
	}
}

// A merger plans the union of two sessions. The planner's current session is the one that stays.
type merger struct {
	*planner
	// successor maps each node that is removed to the one that stands for it.
	successor map[string]string
	// parent is the new parent of each entry that moves, and edited the new version of nodes whose data changes.
	parent map[string]string
	edited map[string]*pb.Node
}

// resolve returns the node that stays in the place of one. A successor may itself have been removed since.
func (m *merger) resolve(id string) string {
	for m.successor[id] != "" {
		id = m.successor[id]
	}
	return id
}

func (p *planner) merge(from *session, members []*pb.Node) {
	m := &merger{planner: p, successor: map[string]string{}, parent: map[string]string{}, edited: map[string]*pb.Node{}}
	isParent := map[string]bool{}
	for _, n := range members {
		isParent[stored.Entry(n).GetParentId()] = true
	}
	for _, n := range members {
		if stored.Entry(n) != nil && !isParent[n.Id] {
			m.matchPath(p.path(n.Id, graph.MaxMergedNodes))
		}
		if n.Type == stored.DocumentType {
			m.mergeDocument(n)
		}
		if piece := n.GetRecording().GetMedia(); piece != nil {
			if id := p.storedPiece(piece.MediaId, piece.Index); id != "" {
				m.successor[n.Id] = id
			}
		}
	}
	op := &logpb.Rearrange{SessionId: p.current.ID, FromSessionId: from.ID}
	for _, id := range slices.Sorted(maps.Keys(m.successor)) {
		op.Removed = append(op.Removed, &logpb.RemovedNode{Id: id, SuccessorId: m.resolve(id)})
	}
	for _, n := range members {
		if m.successor[n.Id] == "" {
			m.version(n)
		}
	}
	var changed []*pb.Node
	for _, id := range slices.Sorted(maps.Keys(m.edited)) {
		n, before := m.edited[id], p.edit(p.Node(id))
		m.rewriteReferences(n)
		if m.successor[id] == "" && !proto.Equal(n, before) {
			changed = append(changed, n)
		}
	}
	p.add(&logpb.RecordWrite{Operation: &logpb.RecordWrite_Rearrange{Rearrange: op}})
	for _, n := range changed {
		n.SessionId = p.current.ID
		if n.GetPrompt() != nil {
			n.GetPrompt().SessionId = n.SessionId
		}
		p.put(n, "")
	}
	p.mergeMetadata(from)
	m.showMerged(members)
}

// mergeMetadata gives the current session the metadata of another, so that the erasure of a subject still finds its nodes.
func (p *planner) mergeMetadata(from *session) {
	n, subjects := p.edit(p.Node(p.current.ID)), p.current.subjects
	data := n.GetSession()
	if data.Metadata == nil {
		data.Metadata = map[string]string{}
	}
	before := len(data.Metadata)
	addMissing(data.Metadata, p.Node(from.ID).GetSession().GetMetadata())
	subjects = p.withOtherSubjects(subject.Join(subjects, from.subjects), p.Node(from.ID).GetSession().GetMetadata(), data.Metadata)
	if len(data.Metadata) > before || subjects != p.current.subjects {
		p.current.subjects = subjects
		p.put(n, "").SubjectDigests = []byte(subjects)
	}
}

// path returns an entry and its ancestors, at most so many, in the order of the conversation.
func (p *planner) path(id string, most int) (entries []*pb.Node) {
	for n := p.Node(id); stored.Entry(n) != nil && len(entries) < most; n = p.Node(stored.Entry(n).ParentId) {
		entries = append(entries, n)
	}
	slices.Reverse(entries)
	return entries
}

func (p *planner) contextEntries(c *pb.ModelCall) (entries []*pb.Node) {
	for _, run := range c.GetContext() {
		entries = append(entries, p.path(run.LastEntryId, int(run.Count))...)
	}
	return entries
}

// version returns the version of a node that the merge may change.
func (m *merger) version(n *pb.Node) *pb.Node {
	if m.edited[n.Id] == nil {
		m.edited[n.Id] = m.edit(n)
	}
	return m.edited[n.Id]
}

// matchPath matches one conversation of the session that goes, as the input of a call is matched.
func (m *merger) matchPath(path []*pb.Node) {
	turns := make([]*inputMessage, len(path))
	for i, n := range path {
		turns[i] = &inputMessage{Message: message.Message{Role: message.Role(stored.Entry(n).Role)}, digest: stored.Entry(n).Digest}
	}
	match, parentID := m.newMatcher(turns), ""
	var run []*pb.Node
	for i, n := range path {
		if _, moved := m.parent[n.Id]; !moved && m.successor[n.Id] == "" {
			if len(run) == 0 {
				run = match.longestRun(i, parentID)
			}
			if len(run) > 0 {
				m.unify(n, run[0])
				run = run[1:]
			} else {
				m.parent[n.Id] = parentID
			}
		}
		parentID = m.resolve(n.Id)
		match.used[parentID] = true
	}
}

// unify makes the entry from a duplicate of the entry into, and their nodes one unless they are two calls.
func (m *merger) unify(from, into *pb.Node) {
	m.successor[from.Id] = into.Id
	a, b := m.Node(stored.Entry(from).NodeId), m.Node(m.resolve(stored.Entry(into).NodeId))
	switch {
	case a == nil || b == nil || a == b || m.successor[a.Id] != "":
	case a.Type != b.Type || a.Type == stored.ToolType: // invocations follow their responses
	case a.Type != stored.ResponseType:
		m.successor[a.Id] = b.Id
		if a.GetPrompt() != nil && b.GetRecording().GetInferred() && !a.GetRecording().GetInferred() {
			n := m.version(b)
			n.GetPrompt().Metadata, n.GetPrompt().Timestamp = a.GetPrompt().Metadata, a.GetPrompt().Timestamp
			n.Recording.Inferred, n.Recording.Unstated = false, a.GetRecording().GetUnstated()
		}
	case a.GetRecording().GetInferred():
		m.unifyResponses(a, b)
	case b.GetRecording().GetInferred() && b.SessionId == m.current.ID:
		m.unifyResponses(b, a)
		m.version(into)
	}
}

// unifyResponses removes an inferred response in favor of another. Of each pair of invocations the one with the result
// stays, because an entry refers to it.
func (m *merger) unifyResponses(inferred, kept *pb.Node) {
	m.successor[inferred.Id] = kept.Id
	m.version(kept)
	for i, id := range inferred.Recording.ToolInvocationIds {
		goes := m.Node(m.resolve(id))
		if goes == nil {
			continue
		}
		m.version(goes)
		ids := kept.GetRecording().GetToolInvocationIds()
		if i >= len(ids) || m.Node(m.resolve(ids[i])) == nil || m.resolve(ids[i]) == goes.Id {
			continue
		}
		stays := m.Node(m.resolve(ids[i]))
		if stays.SessionId != m.current.ID {
			goes, stays = stays, goes
		}
		switch had, has := goes.GetRecording().GetResultDigest(), stays.GetRecording().GetResultDigest(); {
		case had != nil && has == nil:
			goes, stays = stays, goes
		case had != nil && !slices.Equal(had, has):
			continue
		}
		m.successor[goes.Id] = stays.Id
		// The duplicate may have received its execution earlier in this merge.
		m.copyExecution(m.version(stays), m.version(goes))
		if !kept.GetRecording().GetInferred() { // see isOfEarlierDay
			m.version(stays).Recording.Inferred = false
		}
	}
}

// copyExecution gives an invocation the execution of its duplicate, and reports whether there was one to give.
func (p *planner) copyExecution(n, duplicate *pb.Node) bool {
	to, from, r := n.GetToolInvocation(), duplicate.GetToolInvocation(), duplicate.GetRecording()
	if to == nil || from == nil || r.GetExecutionDigest() == nil || n.Recording.ExecutionDigest != nil {
		return false
	}
	n.Recording.ExecutionDigest, n.Recording.TraceId, n.Recording.SpanId = r.ExecutionDigest, r.TraceId, r.SpanId
	for _, key := range r.Keys {
		stored.AddKey(n, key)
	}
	to.Timestamp, to.DurationMs, to.Metadata = from.Timestamp, from.DurationMs, from.Metadata
	to.RetryCount = from.RetryCount
	var text *string
	if n.Recording.ResultDigest == nil && graph.TextField(duplicate, stored.ResultField) != nil {
		text = new(p.Text(duplicate, stored.ResultField))
	}
	setOutcome(n, text, from.Status == statusFailed)
	return true
}

// carryExecutions keeps the executions of a response that is about to be deleted in favor of another with its output.
func (p *planner) carryExecutions(to, from *pb.Node) {
	ids := to.Recording.ToolInvocationIds
	for i, id := range from.Recording.ToolInvocationIds {
		if i < len(ids) {
			if n := p.edit(p.Node(ids[i])); p.copyExecution(n, p.Node(id)) {
				p.put(n, "")
			}
		}
	}
}

// rewriteReferences points the ids that a node stores at the nodes that stay.
func (m *merger) rewriteReferences(n *pb.Node) {
	r := n.Recording
	if e := r.Entry; e != nil {
		if parentID, moved := m.parent[n.Id]; moved {
			e.ParentId = parentID
		}
		e.NodeId = m.resolve(e.NodeId)
	}
	for i, id := range r.ToolInvocationIds {
		r.ToolInvocationIds[i] = m.resolve(id)
	}
	for _, read := range r.GetExtraction().GetMessages() {
		read.PromptId = m.resolve(read.PromptId)
	}
	for _, use := range recorded.DocumentUses(n) {
		use.NodeId = m.resolve(use.NodeId)
	}
	if t := n.GetToolInvocation(); t != nil {
		t.ResponseId = m.resolve(t.ResponseId)
	}
	if response := n.GetResponse(); response != nil {
		response.PromptId = m.resolve(response.PromptId)
	}
	c := r.Call
	if c == nil || n.SessionId == m.current.ID {
		return
	}
	c.ParentEntryId, c.ToolsEntryId, c.ParametersEntryId = m.resolve(c.ParentEntryId), m.resolve(c.ToolsEntryId), m.resolve(c.ParametersEntryId)
	entries := m.contextEntries(c)
	c.Context = nil
	for _, e := range entries {
		id := m.resolve(e.Id)
		parentID, moved := m.parent[id]
		if !moved {
			parentID = stored.Entry(m.Node(id)).GetParentId()
		}
		c.Context = appendRun(c.Context, &pb.Node{Id: id, Recording: &pb.Recording{Entry: &pb.ContextEntry{ParentId: parentID}}})
	}
}
