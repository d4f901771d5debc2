package graph

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/seeded"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Conservative estimates of the rows touched by removing one record: its row, id, index entries and counters.
const (
	rowsPerNode = 8
	rowsPerEdge = 5
)

// A large record counts as one extra row per bytesPerRow, because removed rows stay in memory until the command ends.
// maxEdgeBytes limits the size of a node's edges that are loaded at a time.
const (
	bytesPerRow  = 4 << 10
	maxEdgeBytes = 16 << 20
)

func rowsOf(node NodeRecord) int { return rowsPerNode + len(node.Wire)/bytesPerRow }

func rowsOfEdge(edge EdgeRecord) int { return rowsPerEdge + len(edge.Wire)/bytesPerRow }

// DeleteNode removes a node and its edges. With cascade it also removes the responses and tool invocations that descend
// from it. A node with too many edges for one command gets a tombstone and is swept later.
func (c *Change) DeleteNode(id string, cascade bool) error {
	rec, n, err := c.loadNode("node", "Node", id)
	if err != nil {
		return err
	}
	if n.Type == session {
		return invalid("node_id", "%s is a session: use DeleteSession", id)
	}
	if n.Type == contextEntry || n.Type == chunk || n.Type == archivedFacts {
		return invalid("node_id", "%s is %v, which is deleted with its owner", id, n.Type)
	}
	isAccounting := n.Type == extractionBudget || n.Type == dailyTotal || n.Type == foldedDigests
	if (isAccounting || n.Type == removalMarks) && c.Credential != "" { // or any writer could reset them
		return invalid("node_id", "%s is %v, which is deleted with its tenant", id, n.Type)
	}
	if n.Type == scoreDefinition && c.Credential != "" { // that needs the role admin
		return invalid("node_id", "%s is a score definition: use ScoreService.DeleteDefinition", id)
	}
	if n.Type == scoreRule && c.Credential != "" { // that needs the role admin
		return invalid("node_id", "%s is a score rule: use ScoreService.DeleteRule", id)
	}
	if n.Type == alert && c.Credential != "" { // or any writer could withhold its message
		return invalid("node_id", "%s is an alert, which the server deletes after its end", id)
	}
	if n.Type == undecided && c.Credential != "" { // or any writer could complete an erasure
		return invalid("node_id", "%s is the list of an incomplete erasure: finish that erasure", id)
	}
	if n.Type == quarantine && c.Credential != "" { // or any writer could lift it
		return invalid("node_id", "%s is a source quarantine: use QuarantineService.Delete", id)
	}
	if n.Type == checkpoint || n.Type == checkpointBlob {
		return invalid("node_id", "%s is %v, which other checkpoints may need: use CheckpointService.Delete", id, n.Type)
	}
	if err := c.checkNoHold(rec.Session); err != nil {
		return err
	}
	if n.Type == span {
		if err := c.checkNoSharer(rec, n.Id); err != nil {
			return err
		}
	}
	if n.Type == prompt {
		if err := c.closeChain(rec); err != nil {
			return err
		}
	}
	deleted := []NodeRecord{rec}
	if cascade {
		if deleted, err = c.below(rec, n); err != nil {
			return err
		}
	}
	left := MaxRowsPerApply
	for _, d := range deleted {
		d, _, err := c.Tx.NodeAt(d.Position) // one at a time: together they may be large
		if err != nil {
			return err
		}
		if err := c.removeOrTombstone(d, &left); err != nil {
			return err
		}
	}
	return c.touchSessions(rec.Session)
}

// below returns a node and its descendants: the responses to a prompt and the tool invocations of a response. The
// descendants are returned without Wire.
func (c *Change) below(rec NodeRecord, n *pb.Node) ([]NodeRecord, error) {
	all, rows := []NodeRecord{rec}, 0
	types := map[Position]pb.NodeType{rec.Position: n.Type}
	for i := 0; i < len(all); i++ {
		walk := EdgeWalk{Node: all[i].Position}
		switch types[all[i].Position] {
		case prompt:
			walk.Type, walk.Incoming = respondsTo, true
		case response:
			walk.Type = invokes
		default:
			continue
		}
		for e, err := range c.Tx.Edges(walk) {
			if err != nil {
				return nil, err
			}
			if !e.Automatic {
				continue
			}
			child, childType := e.To, tool
			if walk.Incoming {
				child, childType = e.From, response
			}
			rows += rowsPerNode + 3*rowsPerEdge
			if rows > MaxRowsPerApply {
				return nil, &Error{Kind: Exhausted, Reason: ReasonBudget, ResourceType: "node", ResourceName: n.Id,
					Message: "Node " + n.Id + " has too much below it for one cascade: delete its responses first"}
			}
			childRec, ok, err := c.Tx.NodeAt(child)
			if err != nil {
				return nil, err
			}
			if _, seen := types[child]; ok && !seen {
				childRec.Wire = nil
				types[child] = childType
				all = append(all, childRec)
			}
		}
	}
	return all, nil
}

// removeOrTombstone removes a node if its rows fit in the command's remaining budget, and writes a tombstone otherwise.
// It also removes edges that another tombstone hides, because no edge may outlive an endpoint.
func (c *Change) removeOrTombstone(rec NodeRecord, left *int) error {
	n, err := rec.Node()
	if err == nil {
		err = c.removeChunks(rec.Session, n.Recording, nil)
	}
	if err != nil {
		return err
	}
	all, most := c.Tx.Unhidden(), max(*left-rowsPerNode, 0)/rowsPerEdge
	if rec.Session == 0 { // its edges may belong to a session under a legal hold
		if err := c.freeEdges(all, rec.Position, most); err != nil {
			return err
		}
	}
	edges, whole, err := c.edgesOf(all, rec.Position, most)
	if err != nil {
		return err
	}
	if !whole {
		c.Tx.PutTombstone(Tombstone{Position: rec.Position})
		return nil
	}
	*left -= rowsOf(rec)
	for _, e := range edges {
		*left -= rowsOfEdge(e)
	}
	return c.remove(all, rec, edges)
}

// freeEdges refuses if any of the first most+1 edges of a node touches a session under a legal hold.
func (c *Change) freeEdges(v View, at Position, most int) error {
	seen := 0
	for _, incoming := range []bool{false, true} {
		for e, err := range v.Edges(EdgeWalk{Node: at, Incoming: incoming}) {
			if err != nil {
				return err
			}
			if seen++; seen > most+1 {
				return nil
			}
			if err := c.checkNoHold(e.FromSession, e.ToSession); err != nil {
				return err
			}
		}
	}
	return nil
}

// edgesOf returns up to most edges of a node, or fewer if they exceed maxEdgeBytes. A self-loop is listed once. whole
// reports whether the list is complete.
func (c *Change) edgesOf(v View, at Position, most int) (edges []EdgeRecord, whole bool, err error) {
	bytes := 0
	for _, incoming := range []bool{false, true} {
		for e, err := range v.Edges(EdgeWalk{Node: at, Incoming: incoming}) {
			if err != nil {
				return nil, false, err
			}
			if incoming && e.From == e.To {
				continue
			}
			if len(edges) == most || bytes > maxEdgeBytes {
				return edges, false, nil
			}
			bytes += len(e.Wire)
			edges = append(edges, e)
		}
	}
	return edges, true, nil
}

// remove removes a node and the given edges, which must be all its remaining ones, and emits their events. seen is a
// view in which they are visible.
func (c *Change) remove(seen View, rec NodeRecord, edges []EdgeRecord) error {
	n, err := rec.Node()
	if err != nil {
		return err
	}
	if seeded.DeleteLeavesEdges {
		edges = nil
	}
	for _, e := range edges {
		if err := c.removeEdge(seen, e); err != nil {
			return err
		}
	}
	c.Forget(rec.Created, rec.Ordinal)
	c.Tx.RemoveNode(rec)
	c.emitNode(pb.EventType_EVENT_TYPE_NODE_DELETED, rec, n)
	c.emitOptIn(rec.Session, n, nil)
	return nil
}

// closeChain links the predecessor and successor of a prompt that is being deleted, and updates the session's tail.
func (c *Change) closeChain(rec NodeRecord) error {
	out, _, err := c.firstAutoEdge(EdgeWalk{Node: rec.Position, Type: follows})
	if err != nil {
		return err
	}
	in, _, err := c.firstAutoEdge(EdgeWalk{Node: rec.Position, Type: follows, Incoming: true})
	if err != nil {
		return err
	}
	state, err := sessionState(c.Tx, rec.Session)
	if err != nil {
		return err
	}
	if state.Tail == rec.Position {
		if state.Tail, err = c.tailWithout(rec, out.To); err != nil {
			return err
		}
		c.Tx.PutSession(state)
	}
	if in.Position == 0 || out.Position == 0 || in.From == out.To {
		return nil
	}
	later, err := c.nodeRefAt(in.From)
	if err != nil {
		return err
	}
	earlier, err := c.nodeRefAt(out.To)
	if err != nil {
		return err
	}
	for _, e := range []EdgeRecord{out, in} {
		if err := c.removeEdge(c.Tx, e); err != nil {
			return err
		}
	}
	c.linkFollows(later, earlier)
	return nil
}

// tailWithout returns the session's tail after the current one, rec, is deleted: its predecessor, or the newest
// remaining prompt if the edge to the predecessor was deleted.
func (c *Change) tailWithout(rec NodeRecord, before Position) (Position, error) {
	if before != 0 {
		return before, nil
	}
	for e, err := range c.Tx.Walk(Walk{Session: rec.Session, Type: prompt}) {
		if err != nil {
			return 0, err
		}
		if e.Position != rec.Position {
			return e.Position, nil
		}
	}
	return 0, nil
}
