package provenance

import (
	"iter"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// saw relates a response to a message of its context.
const saw = "saw"

func hasContext(n *node) bool { return len(n.call.GetContext()) > 0 }

// runsOf returns the runs of a response's context, preceded by a run for its tool definitions.
func runsOf(n *node) []*pb.ContextRun {
	if id := n.call.GetToolsEntryId(); id != "" {
		return slices.Concat([]*pb.ContextRun{{LastEntryId: id, Count: 1}}, n.call.Context)
	}
	return n.call.GetContext()
}

// entryOf returns a context entry of a node's session, or nil.
func (r *reader) entryOf(n *node, id string) *node {
	if e := r.byID(id); e != nil && e.entry != nil && e.session == n.session {
		return e
	}
	return nil
}

// messageOf returns the node with the text of an entry, or a placeholder if there is none.
func (r *reader) messageOf(e *node) *node {
	if n := r.byID(e.entry.NodeId); n != nil && n.session == e.session {
		return n
	}
	s := &pb.ProvenanceNode{Id: e.entry.NodeId, SessionId: e.SessionId, Role: shorten(e.entry.Role), Type: messageType, Deleted: true}
	if s.Id == "" {
		s.Id = e.Id
		s.Deleted = false
		s.Refused = true
	}
	switch message.Role(s.Role) {
	case message.User:
		s.Type = promptType
	case message.Assistant:
		s.Type = responseType
	case message.Tool:
		s.Type = toolType
	}
	return &node{ProvenanceNode: s}
}

// recordedContext yields what a recorded call saw: first its system prompts and tool definitions, which a truncated reply
// should keep, then the other messages, latest first.
func recordedContext(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		for _, instructions := range []bool{true, false} {
			end := 0
			for _, run := range slices.Backward(runsOf(n)) {
				e, order := r.entryOf(n, run.LastEntryId), end
				end -= int(run.Count)
				if e == nil || isInstruction(e.entry) != instructions {
					continue
				}
				for ; order > end && e != nil && r.spend(1, nil); e, order = r.entryOf(n, e.entry.ParentId), order-1 {
					if !yield(link{node: r.messageOf(e), relation: saw, inferred: n.fromChat, order: order}) {
						return
					}
				}
			}
		}
	}
}

func isInstruction(e *pb.ContextEntry) bool {
	return message.Role(e.Role).IsInstruction() || e.Role == "tools"
}

// sessionContexts is the reverse index of the contexts of a session, which the store does not have.
type sessionContexts struct {
	// holding has the context entries of each message, by the message's id.
	holding map[string][]*treeEntry
	// longest is the length of the longest run.
	longest uint32
}

// A treeEntry is a context entry with its children and the runs that end at it.
type treeEntry struct {
	children []*treeEntry
	runs     []runOfResponse
}

type runOfResponse struct {
	response *node
	count    uint32
}

func (r *reader) contextsOf(session graph.Position) *sessionContexts {
	if c := r.contexts[session]; c != nil {
		return c
	}
	c, tree := &sessionContexts{holding: map[string][]*treeEntry{}}, map[string]*treeEntry{}
	r.contexts[session] = c
	var entries []*node
	for e := range r.nodes(graph.Walk{Session: session, Type: entryType}, anyType) {
		entries = append(entries, e)
		tree[e.Id] = &treeEntry{}
	}
	if len(entries) == 0 {
		return c
	}
	for _, e := range entries {
		c.holding[e.entry.GetNodeId()] = append(c.holding[e.entry.GetNodeId()], tree[e.Id])
		if parent := tree[e.entry.GetParentId()]; parent != nil {
			parent.children = append(parent.children, tree[e.Id])
		}
	}
	for n := range r.nodes(graph.Walk{Session: session, Type: responseType}, anyType) {
		for _, run := range runsOf(n) {
			if last := tree[run.LastEntryId]; last != nil {
				last.runs = append(last.runs, runOfResponse{n, run.Count})
				c.longest = max(c.longest, run.Count)
			}
		}
	}
	return c
}

// prune drops the runs of unwanted responses from some entries, which are listed parents first, and the branches that
// have no run left. Finding the readers of every message of a conversation is then linear.
func (r *reader) prune(entries []*treeEntry) {
	if r.unwanted == nil {
		return
	}
	for _, e := range slices.Backward(entries) {
		e.runs = slices.DeleteFunc(e.runs, func(run runOfResponse) bool { return r.unwanted(run.response) })
		e.children = slices.DeleteFunc(e.children, func(child *treeEntry) bool { return len(child.runs)+len(child.children) == 0 })
	}
}

func anyType(pb.NodeType) bool { return true }

// recordedReaders yields the recorded calls that saw a message, earliest first. A call saw the message if one of its
// runs ends at a descendant of the message's entry, and is long enough to include that entry.
func recordedReaders(r *reader, n *node) iter.Seq[link] {
	return func(yield func(link) bool) {
		if n.session == 0 || n.Type == sessionType {
			return
		}
		c := r.contextsOf(n.session)
		var readers []*node
		var visited []*treeEntry
		level := c.holding[n.Id]
		for distance := uint32(0); distance < c.longest && len(level) > 0; distance++ {
			var next []*treeEntry
			for _, e := range level {
				if !r.spend(1+len(e.runs), nil) {
					return
				}
				for _, run := range e.runs {
					if run.count > distance {
						readers = append(readers, run.response)
					}
				}
				next = append(next, e.children...)
			}
			visited = append(visited, level...)
			level = next
		}
		r.prune(visited)
		slices.SortFunc(readers, compareNodes)
		for _, response := range readers {
			if !yield(link{node: response, relation: saw, inferred: response.fromChat}) {
				return
			}
		}
	}
}
