package record

import (
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/matching"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/routing"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/toolcalls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A merger plans the union of two sessions.
type merger struct {
	draft *txn.Draft
	// into is the session that stays.
	into *txn.Session
	// successor maps each removed node to the node that replaces it.
	successor map[string]string
	// parent is the new parent of each entry that moves, and edited the new version of nodes whose data changes.
	parent map[string]string
	edited map[string]*pb.Node
}

// resolve returns the id of the node that stays in the place of a node. A successor may itself have been removed since.
func (m *merger) resolve(id string) string {
	for m.successor[id] != "" {
		id = m.successor[id]
	}
	return id
}

// merge plans to move the members of the session from into session, and to unify the messages that both have.
func merge(d *txn.Draft, session, from *txn.Session, members []*pb.Node) {
	m := &merger{draft: d, into: session, successor: map[string]string{}, parent: map[string]string{}, edited: map[string]*pb.Node{}}
	isParent := map[string]bool{}
	for _, n := range members {
		isParent[stored.Entry(n).GetParentId()] = true
	}
	for _, n := range members {
		if stored.Entry(n) != nil && !isParent[n.Id] {
			m.matchPath(recorded.EntryPath(d, n.Id, graph.MaxMergedNodes))
		}
		if n.Type == stored.DocumentType {
			m.mergeDocument(n)
		}
		if piece := n.GetRecording().GetMedia(); piece != nil {
			if id := recorded.StoredPiece(d, session, piece.MediaId, piece.Index); id != "" {
				m.successor[n.Id] = id
			}
		}
	}
	op := &logpb.Rearrange{SessionId: session.ID, FromSessionId: from.ID}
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
		n := m.edited[id]
		before := d.Edit(d.Node(id))
		m.rewriteReferences(n)
		if m.successor[id] == "" && !proto.Equal(n, before) {
			changed = append(changed, n)
		}
	}
	d.Rearrange(op)
	for _, n := range changed {
		n.SessionId = session.ID
		if n.GetPrompt() != nil {
			n.GetPrompt().SessionId = n.SessionId
		}
		d.Put(n, "")
	}
	mergeMetadata(d, session, from)
	m.showMerged(members)
}

// mergeMetadata gives the session the metadata of another, so that the erasure of a subject still finds its nodes.
func mergeMetadata(d *txn.Draft, session, from *txn.Session) {
	routing.InheritPrivateMark(d, session, from)
	if d.HasNamedUser(from.ID) {
		routing.RemoveKeyOwner(d, session)
	}
	metadata, subjects := routing.EntriesToPassOn(d, from, d.HasNamedUser(session.ID))
	n := d.Edit(d.Node(session.ID))
	data := n.GetSession()
	if data.Metadata == nil {
		data.Metadata = map[string]string{}
	}
	before := len(data.Metadata)
	recorded.AddMissing(data.Metadata, metadata)
	subjects = routing.WithOtherSubjects(d, subject.Join(session.Subjects, subjects), metadata, data.Metadata)
	if len(data.Metadata) > before || subjects != session.Subjects {
		session.Subjects = subjects
		d.PutSession(session, n)
	}
}

// version returns the version of a node that the merge may change.
func (m *merger) version(n *pb.Node) *pb.Node {
	if m.edited[n.Id] == nil {
		m.edited[n.Id] = m.draft.Edit(n)
	}
	return m.edited[n.Id]
}

// matchPath matches one conversation of the session that is removed, as the input of a call is matched.
func (m *merger) matchPath(path []*pb.Node) {
	turns := make([]*request.Message, len(path))
	for i, n := range path {
		turns[i] = &request.Message{Message: message.Message{Role: message.Role(stored.Entry(n).Role)}, Digest: stored.Entry(n).Digest}
	}
	match := matching.TreeOf(m.draft, m.into).NewMatcher(turns)
	parentID := ""
	var run []*pb.Node
	for i, n := range path {
		if _, moved := m.parent[n.Id]; !moved && m.successor[n.Id] == "" {
			if len(run) == 0 {
				run = match.LongestRun(i, parentID)
			}
			if len(run) > 0 {
				m.unify(n, run[0])
				run = run[1:]
			} else {
				m.parent[n.Id] = parentID
			}
		}
		parentID = m.resolve(n.Id)
		match.Used[parentID] = true
	}
}

// unify treats the entry `from` as a duplicate of the entry `into`. It also merges their nodes, unless they are two
// calls.
func (m *merger) unify(from, into *pb.Node) {
	m.successor[from.Id] = into.Id
	a, b := m.draft.Node(stored.Entry(from).NodeId), m.draft.Node(m.resolve(stored.Entry(into).NodeId))
	switch {
	case a == nil || b == nil:
	case a == b || m.successor[a.Id] != "": // unified already
	case a.Type != b.Type || a.Type == stored.ToolType: // invocations follow their responses
	case a.Type != stored.ResponseType:
		m.successor[a.Id] = b.Id
		if a.GetPrompt() != nil && b.GetRecording().GetInferred() && !a.GetRecording().GetInferred() {
			n := m.version(b)
			n.GetPrompt().Metadata = a.GetPrompt().Metadata
			n.GetPrompt().Timestamp = a.GetPrompt().Timestamp
			n.Recording.Inferred = false
			n.Recording.Unstated = a.GetRecording().GetUnstated()
		}
	case a.GetRecording().GetInferred():
		m.unifyResponses(a, b)
	case b.GetRecording().GetInferred() && b.SessionId == m.into.ID:
		m.unifyResponses(b, a)
		m.version(into)
	}
}

// unifyResponses removes an inferred response in favor of another response. Of each pair of tool invocations, the one
// with the result stays, because an entry refers to it.
func (m *merger) unifyResponses(inferred, kept *pb.Node) {
	m.successor[inferred.Id] = kept.Id
	m.version(kept)
	for i, id := range inferred.Recording.ToolInvocationIds {
		duplicate := m.draft.Node(m.resolve(id))
		if duplicate == nil {
			continue
		}
		m.version(duplicate)
		ids := kept.GetRecording().GetToolInvocationIds()
		if i >= len(ids) || m.draft.Node(m.resolve(ids[i])) == nil || m.resolve(ids[i]) == duplicate.Id {
			continue
		}
		survivor := m.draft.Node(m.resolve(ids[i]))
		if survivor.SessionId != m.into.ID {
			duplicate, survivor = survivor, duplicate
		}
		duplicateResult := duplicate.GetRecording().GetResultDigest()
		survivorResult := survivor.GetRecording().GetResultDigest()
		switch {
		case duplicateResult != nil && survivorResult == nil:
			duplicate, survivor = survivor, duplicate
		case duplicateResult != nil && !slices.Equal(duplicateResult, survivorResult):
			continue
		}
		m.successor[duplicate.Id] = survivor.Id
		// The duplicate may have received its execution earlier in this merge.
		toolcalls.CopyExecution(m.draft, m.version(survivor), m.version(duplicate))
		if !kept.GetRecording().GetInferred() { // see isOfEarlierDay
			m.version(survivor).Recording.Inferred = false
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
	if c == nil || n.SessionId == m.into.ID {
		return
	}
	c.ParentEntryId = m.resolve(c.ParentEntryId)
	c.ToolsEntryId = m.resolve(c.ToolsEntryId)
	c.ParametersEntryId = m.resolve(c.ParametersEntryId)
	entries := recorded.ContextEntries(m.draft, c)
	c.Context = nil
	for _, e := range entries {
		id := m.resolve(e.Id)
		parentID, moved := m.parent[id]
		if !moved {
			parentID = stored.Entry(m.draft.Node(id)).GetParentId()
		}
		c.Context = matching.AppendRun(c.Context, &pb.Node{Id: id, Recording: &pb.Recording{Entry: &pb.ContextEntry{ParentId: parentID}}})
	}
}
