package fsm_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// do runs a script line and returns its result in the format of brief.
func (m *model) do(line string) string {
	m.now++
	verb, a := parse(line)
	key := a["key"] + a["minted"]
	if key != "" && slices.Contains([]string{"trim", "raise", "bootstrap"}, verb) {
		key += " of the system"
	}
	if o, ok := m.once[key]; ok && m.now < o.expires {
		return m.recall(o, asked(line))
	}
	before := *m
	before.nodes, before.edges, before.feed = maps.Clone(m.nodes), maps.Clone(m.edges), slices.Clone(m.feed)
	o := modelOutcome{asked: asked(line)}
	m.linked = 0
	var imported graph.Imported
	err := m.operate(line, &o.records, &imported)
	if err != nil {
		*m = before
		o.records, o.refused, o.answer = nil, true, "refused: "+kindOf(err)
	} else {
		o.answer = fmt.Sprint(imported)
	}
	o.made, o.expires = m.made, m.now+int(15*time.Minute/time.Second)
	if a.has("key") {
		o.expires = m.now + int(24*time.Hour/time.Second)
	}
	var refusal *graph.Error
	stalePlan := errors.As(err, &refusal) && refusal.Reason == graph.ReasonPlanStale
	staleTemplate := a.has("revision") && err == graph.Stale
	if key != "" && !stalePlan && !staleTemplate {
		m.once[key] = o
	}
	if err != nil {
		return o.answer
	}
	return fmt.Sprint(names(o.records), m.linked, " edges ", o.answer)
}

// later advances the clock.
func (m *model) later(a args) {
	d, err := time.ParseDuration(a["by"])
	if err != nil {
		panic(err)
	}
	m.now += int(d/time.Second) - 1
}

func names(records []string) string { return strings.Join(append(records, ""), " ") }

// recall returns the result for a retry of a request that was already applied.
func (m *model) recall(o modelOutcome, asked string) string {
	switch {
	case o.asked != asked:
		return "refused: " + graph.Invalid.Error()
	case o.refused:
		return "again " + o.answer
	}
	for _, id := range o.records {
		n, isNode := m.nodes[id]
		e, isEdge := m.edges[id]
		if !isNode && !isEdge || max(n.born, e.born) > o.made {
			return "again refused: " + graph.NotFound.Error()
		}
	}
	return fmt.Sprint("again ", names(o.records), "0 edges ", o.answer)
}

// operate executes a verb and sets records to the ids that it created or changed.
func (m *model) operate(line string, records *[]string, imported *graph.Imported) error {
	verb, a := parse(line)
	id := a["id"]
	n, there := m.nodes[id]
	switch verb {
	case "create-session":
		*records = []string{id}
		if there {
			return graph.Exists
		}
		m.add(modelNode{id: id, session: id, typ: sessionType, time: m.now, updated: m.now})
		return nil
	case "close-session":
		*records = []string{id}
		if n.typ != sessionType {
			return graph.NotFound
		}
		if !n.closed {
			n.closed, n.updated = true, m.now
			m.nodes[id] = n
			m.emit(0, "SESSION_CLOSED %s closed", id)
		}
		return nil
	case "delete-session":
		return m.deleteSession(n)
	case "delete-node":
		return m.deleteNode(n, a.has("cascade"))
	case "create-edge":
		*records = []string{id}
		return m.createEdge(a)
	case "delete-edge":
		return m.deleteEdge(a)
	case "update":
		*records = []string{id}
		return m.update(n, a)
	case "instantiate":
		*records = []string{id}
		return m.instantiate(a)
	case "batch":
		for _, part := range strings.Split(strings.TrimPrefix(line, "batch "), " ; ") {
			kind, a := parse(part)
			*records = append(*records, a["id"])
			if err := m.create(kind, a); err != nil {
				return err
			}
		}
		return nil
	case "import":
		node, edge, _ := strings.Cut(line, " ; ")
		return m.importing(node, edge, imported)
	case "write":
		return m.writeRecords(line, records)
	case "trim":
		m.feed = m.feed[min(len(m.feed), int(a.number("limit", 0))):]
		return nil
	case "sweep", "raise":
		return nil
	case "bootstrap":
		return graph.Exists
	default:
		*records = []string{id}
		return m.create(strings.TrimPrefix(verb, "add-"), a)
	}
}

var nodeTypes = map[string]pb.NodeType{"prompt": promptType, "response": responseType, "tool": toolType, "agent": agentType, "template": templateType}

// said returns the one text field that the model tracks for a kind of node.
func said(kind string, a args) string {
	return a[map[string]string{"prompt": "content", "response": "content", "tool": "name", "agent": "name", "template": "text"}[kind]]
}

// create creates a node under its parent: a prompt's session, a response's prompt or a tool invocation's response.
func (m *model) create(kind string, a args) error {
	n := modelNode{id: a["id"], typ: nodeTypes[kind], text: said(kind, a), parent: a["prompt"] + a["response"] + a["meta.parent_id"], time: m.now}
	if kind == "tool" {
		n.status = a["status"]
	}
	if _, taken := m.nodes[n.id]; taken {
		return graph.Exists
	}
	above, found := m.nodes[a["session"]+n.parent]
	want := map[pb.NodeType]pb.NodeType{promptType: sessionType, responseType: promptType, toolType: responseType, templateType: templateType}[n.typ]
	switch orphan := n.typ == agentType || n.typ == templateType && n.parent == ""; {
	case orphan:
		m.add(n)
		return nil
	case !found || n.typ == promptType && above.typ != sessionType:
		return graph.NotFound
	case above.typ != want:
		return graph.Invalid
	case n.typ == promptType && above.closed:
		return graph.Precondition
	case a.has("time"):
		if n.time = int(a.number("time", 0)); n.time > m.now+5*60 {
			return graph.Invalid
		}
	}
	n.session = above.session
	m.add(n)
	switch n.typ {
	case promptType:
		m.link("", belongsTo, n.id, n.session)
		if above.last != "" {
			m.link("", follows, n.id, above.last)
		}
		above.last = n.id
		m.nodes[above.id] = above
	case responseType:
		m.link("", respondsTo, n.id, n.parent)
		m.link("", belongsTo, n.id, n.session)
	case toolType:
		m.link("", invokes, n.parent, n.id)
		m.link("", belongsTo, n.id, n.session)
	case templateType:
		m.link("", inherits, n.id, n.parent)
	}
	m.touch(n.session)
	return nil
}

func (m *model) deleteSession(s modelNode) error {
	if s.typ != sessionType {
		return graph.NotFound
	}
	for _, typ := range []pb.NodeType{toolType, responseType, promptType, sessionType} {
		members := m.newest(func(n modelNode) bool { return n.session == s.id && n.typ == typ })
		for _, n := range slices.Backward(members) {
			m.remove(n)
		}
	}
	return nil
}

func (m *model) deleteNode(n modelNode, cascade bool) error {
	switch n.typ {
	case 0:
		return graph.NotFound
	case sessionType:
		return graph.Invalid
	case promptType:
		m.closeChain(n)
	}
	deleted := []modelNode{n}
	for i := 0; cascade && i < len(deleted); i++ {
		for _, e := range m.joined(deleted[i].id) {
			switch {
			case e.automatic && e.typ == respondsTo && e.to == deleted[i].id:
				deleted = append(deleted, m.nodes[e.from])
			case e.automatic && e.typ == invokes && e.from == deleted[i].id:
				deleted = append(deleted, m.nodes[e.to])
			}
		}
	}
	for _, n := range deleted {
		m.remove(n)
	}
	m.touch(n.session)
	return nil
}

// closeChain links the neighbors of a prompt that is being deleted, and updates the session's tail.
func (m *model) closeChain(n modelNode) {
	out, before := m.own(follows, n.id, "")
	in, after := m.own(follows, "", n.id)
	if s := m.nodes[n.session]; s.last == n.id {
		s.last = out.to
		if left := m.newest(func(o modelNode) bool { return o.session == n.session && o.typ == promptType && o.id != n.id }); !before && len(left) > 0 {
			s.last = left[0].id
		}
		m.nodes[s.id] = s
	}
	if before && after && in.from != out.to {
		m.unlink(out)
		m.unlink(in)
		m.link("", follows, in.from, out.to)
	}
}

// joins checks that the endpoints of an explicitly created edge exist and suit its type.
func (m *model) joins(a args) error {
	from, to := m.nodes[a["from"]].typ, m.nodes[a["to"]].typ
	switch typ := edgeType(a["type"]); {
	case from == 0 || to == 0:
		return graph.NotFound
	case typ == follows && (from != promptType || to != promptType), typ == handledBy && (from != promptType && from != responseType || to != agentType):
		return graph.Invalid
	}
	return nil
}

func (m *model) createEdge(a args) error {
	if _, taken := m.edges[a["id"]]; taken {
		return graph.Exists
	}
	if err := m.joins(a); err != nil {
		return err
	}
	m.link(a["id"], edgeType(a["type"]), a["from"], a["to"])
	m.touch(m.nodes[a["from"]].session, m.nodes[a["to"]].session)
	return nil
}

func (m *model) deleteEdge(a args) error {
	e, there := m.edges[a["id"]]
	for _, other := range m.joined(a["from"]) {
		if !there && other.from == a["from"] && other.typ == edgeType(a["type"]) {
			e, there = other, true
		}
	}
	switch {
	case !there:
		return graph.NotFound
	case e.automatic && e.typ == belongsTo:
		return graph.Precondition
	}
	m.unlink(e)
	m.touch(m.nodes[e.from].session, m.nodes[e.to].session)
	return nil
}

func (m *model) update(n modelNode, a args) error {
	switch {
	case n.typ == 0:
		return graph.NotFound
	case a.has("expected"):
		return graph.Stale
	case n.typ != nodeTypes[a["as"]]:
		return graph.Invalid
	}
	n.text = said(a["as"], a)
	if n.typ == toolType {
		n.status = a["status"]
	}
	m.nodes[n.id] = n
	m.emit(0, "NODE_UPDATED %s %s", nodeName(n.typ), n.id)
	m.touch(n.session)
	return nil
}

func (m *model) instantiate(a args) error {
	t := m.nodes[a["template"]]
	switch {
	case t.typ == 0:
		return graph.NotFound
	case t.typ != templateType:
		return graph.Invalid
	case a.has("revision"):
		return graph.Stale
	}
	if err := m.create("prompt", args{"id": a["id"], "session": a["session"], "content": t.text}); err != nil {
		return err
	}
	m.link("", instantiates, a["id"], t.id)
	t.uses++
	m.nodes[t.id] = t
	return nil
}

// importing imports a prompt and an edge. Each is stored verbatim or must equal the existing record.
func (m *model) importing(node, edge string, done *graph.Imported) error {
	_, a := parse(node)
	n := modelNode{id: a["id"], session: a["session"], typ: promptType, text: a["content"], time: int(a.number("time", int64(m.now)))}
	old, there := m.nodes[n.id]
	s := m.nodes[n.session]
	samePlace := old.typ == n.typ && old.session == n.session
	sameContent := old.text == n.text && old.lookup == n.lookup
	sameTime := !a.has("time") || old.time == n.time
	same := samePlace && sameContent && sameTime
	switch {
	case there && !same:
		return graph.Exists
	case there:
		done.NodesUnchanged++
	case s.typ != sessionType:
		return graph.NotFound
	default:
		done.NodesCreated++
		m.add(n)
		if last, ok := m.nodes[s.last]; !ok || n.time >= last.time {
			s.last = n.id
			m.nodes[s.id] = s
		}
	}
	_, a = parse(edge)
	typ := edgeType(a["type"])
	if old, there := m.edges[a["id"]]; there {
		if old.from != a["from"] || old.to != a["to"] || old.typ != typ {
			return graph.Exists
		}
		done.EdgesUnchanged++
		return nil
	}
	if err := m.joins(a); err != nil {
		return err
	}
	done.EdgesCreated++
	m.link(a["id"], typ, a["from"], a["to"])
	from, to := m.nodes[a["from"]], m.nodes[a["to"]]
	if typ == follows && from.session == to.session && from.id != to.id { // part of the prompt chain
		e := m.edges[a["id"]]
		e.automatic = true
		m.edges[a["id"]] = e
		if s := m.nodes[to.session]; s.last == to.id {
			s.last = from.id
			m.nodes[s.id] = s
		}
	}
	return nil
}
