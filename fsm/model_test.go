package fsm_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// model is a naive reference implementation of the commands: two maps that are scanned in full, and a list of events.
// It has no storage, positions, indexes, counters, limits or tombstones.
type model struct {
	nodes map[string]modelNode
	edges map[string]modelEdge
	feed  []modelEvent
	once  map[string]modelOutcome
	// now is in seconds since epoch. made counts the records created so far, and linked the current command's edges.
	now, made, linked int
}

type modelNode struct {
	id, session, parent, text, status, lookup string
	typ                                       pb.NodeType
	born, time                                int
	// updated, closed and last (the tail of the prompt chain) apply only to sessions.
	updated int
	closed  bool
	last    string
	// calls is how many tools a response has called, uses how often a template was used.
	calls, uses int
}

// modelEdge is an edge. An automatic one has no real id, and is identified by its endpoints and creation order.
type modelEdge struct {
	id, from, to string
	typ          pb.EdgeType
	automatic    bool
	born, order  int
}

// modelEvent is an event. A creation event has detail as long as its record exists.
type modelEvent struct {
	line   string
	detail int // the record's born value, or 0 for no detail
}

type modelOutcome struct {
	asked, answer string
	refused       bool
	records       []string // ids of nodes and edges
	made, expires int
}

const (
	belongsTo    = pb.EdgeType_EDGE_TYPE_BELONGS_TO
	respondsTo   = pb.EdgeType_EDGE_TYPE_RESPONDS_TO
	follows      = pb.EdgeType_EDGE_TYPE_FOLLOWS
	invokes      = pb.EdgeType_EDGE_TYPE_INVOKES
	instantiates = pb.EdgeType_EDGE_TYPE_INSTANTIATES
	inherits     = pb.EdgeType_EDGE_TYPE_INHERITS
	handledBy    = pb.EdgeType_EDGE_TYPE_HANDLED_BY
	references   = pb.EdgeType_EDGE_TYPE_REFERENCES
)

func kindOf(err error) string {
	var refusal *graph.Error
	if errors.As(err, &refusal) {
		err = refusal.Kind
	}
	return err.Error()
}

func newModel() *model {
	return &model{nodes: map[string]modelNode{}, edges: map[string]modelEdge{}, once: map[string]modelOutcome{}, now: 1}
}

// emit adds an event. A creation event loses its detail when the record is deleted.
func (m *model) emit(detail int, format string, args ...any) {
	m.feed = append(m.feed, modelEvent{strings.TrimRight("  "+fmt.Sprintf(format, args...), " "), detail})
}

// touch sets the update time of the given sessions.
func (m *model) touch(sessions ...string) {
	for _, id := range sessions {
		if s, ok := m.nodes[id]; ok {
			s.updated = m.now
			m.nodes[id] = s
		}
	}
}

func (m *model) add(n modelNode) modelNode {
	m.made++
	n.born = m.made
	m.nodes[n.id] = n
	detail := n.born
	if n.typ == agentType || n.typ == templateType {
		detail = 0
	}
	if n.typ == sessionType {
		m.emit(detail, "SESSION_CREATED %s", n.id)
	} else {
		m.emit(detail, "NODE_CREATED %s %s", nodeName(n.typ), n.id)
	}
	return n
}

func (m *model) link(id string, typ pb.EdgeType, from, to string) {
	m.made++
	e := modelEdge{id, from, to, typ, id == "", m.made, 0}
	if id == "" {
		id = fmt.Sprint("edge ", e.born)
	}
	if typ == invokes {
		r := m.nodes[from]
		e.order = r.calls
		r.calls++
		m.nodes[from] = r
	}
	m.edges[id] = e
	m.linked++
	m.emit(0, "EDGE_CREATED %s %s → %s", edgeName(typ), from, to)
}

// joined returns the edges of a node: outgoing before incoming, each in creation order.
func (m *model) joined(id string) (out []modelEdge) {
	for _, e := range m.edges {
		if e.from == id || e.to == id {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b modelEdge) int {
		if away, home := a.from == id, b.from == id; away != home {
			if away {
				return -1
			}
			return 1
		}
		return a.born - b.born
	})
	return out
}

// own returns the first automatic edge of a type from or to a node.
func (m *model) own(typ pb.EdgeType, from, to string) (modelEdge, bool) {
	for _, e := range m.joined(from + to) {
		if e.automatic && e.typ == typ && (e.from == from || e.to == to) {
			return e, true
		}
	}
	return modelEdge{}, false
}

func (m *model) unlink(gone modelEdge) {
	for id, e := range m.edges {
		if e == gone {
			delete(m.edges, id)
		}
	}
	m.emit(0, "EDGE_DELETED %s %s → %s", edgeName(gone.typ), gone.from, gone.to)
}

// newest returns the nodes that keep accepts, newest first.
func (m *model) newest(keep func(n modelNode) bool) (out []modelNode) {
	for _, n := range m.nodes {
		if keep(n) {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b modelNode) int { return cmp.Or(b.time-a.time, b.born-a.born) })
	return out
}

// remove removes a node and its edges.
func (m *model) remove(n modelNode) {
	for _, e := range m.joined(n.id) {
		m.unlink(e)
	}
	delete(m.nodes, n.id)
	for i := range m.feed {
		if m.feed[i].detail == n.born {
			m.feed[i].detail = 0
		}
	}
	if n.typ == sessionType {
		m.emit(0, "SESSION_CLOSED %s deleted", n.id)
	} else {
		m.emit(0, "NODE_DELETED %s %s", nodeName(n.typ), n.id)
	}
}
