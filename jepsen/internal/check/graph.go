package check

import (
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
)

// Operations on a graph of sessions.
const (
	// GraphAdd creates a record. Its GraphNode is that of the response, which has the server's id, or else that of the
	// request.
	GraphAdd = "graph-add"
	// GraphDelete deletes the record whose id is its value. Deleting a session deletes all its records.
	GraphDelete = "graph-delete"
	// GraphRead returns a GraphAnswer: the complete graph at one revision.
	GraphRead = "graph-read"
)

// GraphNode is a record.
type GraphNode struct {
	ID string `json:"id"`
	// Type is session, prompt, response or tool.
	Type string `json:"type"`
	// Session and Prompt are the ids of the record's session and of the prompt that it answers, or empty.
	Session string `json:"session,omitempty"`
	Prompt  string `json:"prompt,omitempty"`
	// Updated is a session's time of last modification.
	Updated time.Time `json:"updated,omitzero"`
}

// GraphEdge is an edge. Type is the name of its type in the API.
type GraphEdge struct {
	ID   string `json:"id"`
	Type string `json:"type"`
	From string `json:"from"`
	To   string `json:"to"`
}

// GraphAnswer is a graph.
type GraphAnswer struct {
	Nodes []GraphNode `json:"nodes"`
	Edges []GraphEdge `json:"edges"`
}

// Graph checks the integrity of every graph that was read, and that it agrees with the adds and deletions.
func Graph(ops []history.Op) Verdict { return graphs().check(ops) }

const (
	sessionType  = "session"
	responseType = "response"
	respondsTo   = "RESPONDS_TO"
	belongsTo    = "BELONGS_TO"
)

func graphs() checker[*graphState] {
	return checker[*graphState]{
		name:    "graph",
		opNames: []string{GraphAdd, GraphDelete, GraphRead},
		read:    readGraphs,
		rules: []rule[*graphState]{
			{"dangling", (*graphState).dangling},
			{"responds-to", (*graphState).respondsTo},
			{"belongs-to", (*graphState).belongsTo},
			{"cascade", (*graphState).cascade},
			{"lost", (*graphState).lost},
			{"resurrected", (*graphState).resurrected},
			{"aborted", (*graphState).aborted},
			{"updated-back", (*graphState).updatedBack},
		},
	}
}

type graphState struct {
	adds map[string]graphAdd
	// added has the keys of adds, sorted.
	added   []string
	deletes map[string][]history.Call
	reads   []graphRead
}

type graphAdd struct {
	history.Call
	node GraphNode
}

// graphRead is a graph that was read, with indexes: a history has many of them, and each is large.
type graphRead struct {
	read[GraphAnswer]
	nodes map[string]GraphNode
	// links counts the edges of a type between two nodes.
	links map[GraphEdge]int
	// outgoing counts the edges of a type from a node.
	outgoing map[GraphEdge]int
}

func readGraphs(ops []history.Op) (*graphState, map[string]int, error) {
	s := &graphState{adds: map[string]graphAdd{}, deletes: map[string][]history.Call{}}
	calls := named(ops, GraphAdd, GraphDelete, GraphRead)
	counts := map[string]int{}
	for _, c := range calls {
		counts[c.Invoke.F]++
		switch c.Invoke.F {
		case GraphAdd:
			add, value := graphAdd{Call: c}, c.Invoke
			if c.Type() == history.OK {
				value = c.Return
			}
			if err := value.Decode(&add.node); err != nil {
				return nil, counts, err
			}
			s.adds[add.node.ID] = add
		case GraphDelete:
			var id string
			if err := c.Invoke.Decode(&id); err != nil {
				return nil, counts, err
			}
			s.deletes[id] = append(s.deletes[id], c)
		}
	}
	s.added = sorted(s.adds)
	answers, err := reads[GraphAnswer](calls, GraphRead)
	if err != nil {
		return nil, counts, err
	}
	for _, a := range answers {
		counts["nodes"] += len(a.answer.Nodes)
		counts["edges"] += len(a.answer.Edges)
		s.reads = append(s.reads, indexGraph(a))
	}
	if len(s.reads) == 0 {
		return nil, counts, errNoData
	}
	return s, counts, nil
}

func indexGraph(a read[GraphAnswer]) graphRead {
	r := graphRead{read: a, nodes: map[string]GraphNode{}, links: map[GraphEdge]int{}, outgoing: map[GraphEdge]int{}}
	for _, n := range a.answer.Nodes {
		r.nodes[n.ID] = n
	}
	for _, e := range a.answer.Edges {
		r.links[GraphEdge{Type: e.Type, From: e.From, To: e.To}]++
		r.outgoing[GraphEdge{Type: e.Type, From: e.From}]++
	}
	return r
}

// dangling: both ends of every edge exist.
func (s *graphState) dangling(f *findings) {
	for _, r := range s.reads {
		for _, e := range r.answer.Edges {
			for _, id := range []string{e.From, e.To} {
				if _, exists := r.nodes[id]; !exists {
					f.add("dangling", r.Proof(), "edge %s, %s from %s to %s: %s does not exist", e.ID, e.Type, e.From, e.To, id)
				}
			}
		}
	}
}

// respondsTo: a response has exactly one RESPONDS_TO edge, to its prompt, or none if the prompt does not exist.
func (s *graphState) respondsTo(f *findings) {
	for _, r := range s.reads {
		for _, n := range r.answer.Nodes {
			if n.Type != responseType {
				continue
			}
			want := 0
			if _, exists := r.nodes[n.Prompt]; exists {
				want = 1
			}
			to := r.links[GraphEdge{Type: respondsTo, From: n.ID, To: n.Prompt}]
			all := r.outgoing[GraphEdge{Type: respondsTo, From: n.ID}]
			if to != want || all != want {
				f.add("responds-to", r.Proof(), "response %s has %d edges %s, %d of them to its prompt %s, want %d",
					n.ID, all, respondsTo, to, n.Prompt, want)
			}
		}
	}
}

// belongsTo: a record of an existing session has exactly one BELONGS_TO edge, to that session.
func (s *graphState) belongsTo(f *findings) {
	for _, r := range s.reads {
		for _, n := range r.answer.Nodes {
			if n.Session == "" || n.Type == sessionType {
				continue
			}
			if _, exists := r.nodes[n.Session]; !exists {
				continue // the rule cascade reports this
			}
			to := r.links[GraphEdge{Type: belongsTo, From: n.ID, To: n.Session}]
			all := r.outgoing[GraphEdge{Type: belongsTo, From: n.ID}]
			if to != 1 || all != 1 {
				f.add("belongs-to", r.Proof(), "%s %s has %d edges %s, %d of them to its session %s, want 1",
					n.Type, n.ID, all, belongsTo, to, n.Session)
			}
		}
	}
}

// cascade: the session of every record exists.
func (s *graphState) cascade(f *findings) {
	for _, r := range s.reads {
		for _, n := range r.answer.Nodes {
			if n.Session == "" || n.Type == sessionType {
				continue
			}
			if _, exists := r.nodes[n.Session]; !exists {
				f.add("cascade", append(r.Proof(), proof(s.deletes[n.Session]...)...),
					"%s %s exists, but its session %s does not",
					n.Type, n.ID, n.Session)
			}
		}
	}
}

// lost: a read has every record that was acknowledged before it began, unless the record may have been deleted, or its
// session may have been deleted and is absent too. A session is never partly deleted.
func (s *graphState) lost(f *findings) {
	for _, r := range s.reads {
		for _, id := range s.added {
			add := s.adds[id]
			_, exists := r.nodes[id]
			wasAcknowledged := add.Type() == history.OK && add.Before(r.Call)
			if exists || !wasAcknowledged || s.deleting(id, r) {
				continue
			}
			_, sessionExists := r.nodes[add.node.Session]
			if add.node.Session != "" && !sessionExists && s.deleting(add.node.Session, r) {
				continue
			}
			f.add("lost", append(proof(add.Call, r.Call), proof(s.deletes[add.node.Session]...)...),
				"%s %s was acknowledged and not deleted, but is missing",
				add.node.Type, id)
		}
	}
}

// deleting reports whether a deletion that may have taken effect began before a read ended.
func (s *graphState) deleting(id string, r graphRead) bool {
	return slices.ContainsFunc(s.deletes[id], func(d history.Call) bool { return d.Type() != history.Fail && !r.Before(d) })
}

// resurrected: a read has no record whose deletion was acknowledged before it began.
func (s *graphState) resurrected(f *findings) {
	for _, r := range s.reads {
		for _, id := range sorted(s.deletes) {
			for _, d := range s.deletes[id] {
				if _, exists := r.nodes[id]; exists && d.Type() == history.OK && d.Before(r.Call) {
					f.add("resurrected", proof(d, r.Call), "%s was deleted but is visible", id)
				}
			}
		}
	}
}

// aborted: a record whose add failed is never read.
func (s *graphState) aborted(f *findings) {
	for _, r := range s.reads {
		for _, n := range r.answer.Nodes {
			if add, known := s.adds[n.ID]; known && add.Type() == history.Fail {
				f.add("aborted", proof(add.Call, r.Call), "%s %s is visible, but its add failed", n.Type, n.ID)
			}
		}
	}
}

// updatedBack: a session's time of last modification never decreases from one read to a later one.
func (s *graphState) updatedBack(f *findings) {
	newest := map[string]graphRead{}
	sweep(s.reads, func(before graphRead) {
		for _, n := range before.answer.Nodes {
			if n.Updated.After(newest[n.ID].nodes[n.ID].Updated) {
				newest[n.ID] = before
			}
		}
	}, func(r graphRead) {
		for _, n := range r.answer.Nodes {
			before := newest[n.ID]
			if previous := before.nodes[n.ID].Updated; n.Updated.Before(previous) {
				f.add("updated-back", proof(before.Call, r.Call),
					"session %s was last modified at %v, but an earlier read returned %v",
					n.ID, n.Updated, previous)
			}
		}
	})
}
