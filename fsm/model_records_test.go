package fsm_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// recordsLine draws a WriteRecords command: `write conditions ; write ; write…`.
func recordsLine(t *rapid.T, pick func(from ...string) string) string {
	id := func() string { return pick("n1", "n2", "n3", "n4", "n5", "n6") }
	session := pick("s1", "s1", "s2")
	member := func(kind, id string) string {
		return fmt.Sprintf("as=%s id=%s member=%s session=%[3]s content=%s name=t status=success%s", kind, id, session, pick("a", "b"), pick("", " lookup=x"))
	}
	line := "write" + pick("", "", "", "", " result="+id(), " if-node="+id(), " if-unused=x", " if-session=s1 updated="+pick("2", "4", "5"))
	for range rapid.IntRange(1, 3).Draw(t, "") {
		prompt, response := id(), id()
		line += " ; " + pick(
			"create "+member("prompt", prompt)+" follows="+id(),
			"create "+member("prompt", prompt)+" ; create "+member("response", response)+" prompt="+prompt,
			"create as=session id="+pick("s2", "s3"),
			"create "+member("tool", id())+" response="+response,
			"replace "+member("prompt", prompt)+" time=7",
			"link type=REFERENCES from="+id()+" to="+id(),
			"delete id="+id(),
			"rearrange id="+session+pick("", " from=s2", " from=s1")+pick("", " detach="+id(), " remove="+id()+" successor="+id()),
		)
	}
	return line
}

// recordsCommand parses such a line.
func recordsCommand(line string) *logpb.Command {
	key := func(name string) []byte { return bytes.Repeat([]byte(name), graph.LookupKeyBytes) }
	parts := strings.Split(line, " ; ")
	_, a := parse(parts[0])
	w := &logpb.WriteRecords{ResultId: a["result"]}
	switch {
	case a.has("if-node"):
		w.Nodes = []*logpb.NodeCondition{{Id: a["if-node"]}}
	case a.has("if-unused"):
		w.Keys = []*logpb.KeyCondition{{Key: key(a["if-unused"])}}
	case a.has("if-session"):
		w.Sessions = []*logpb.SessionCondition{{Id: uuidOf(a["if-session"]), Updated: epoch + a.number("updated", 0)*second}}
	}
	for _, part := range parts[1:] {
		verb, a := parse(part)
		write := &logpb.RecordWrite{Follows: a["follows"]}
		n := nodeOf(a["as"], a)
		if a.has("as") {
			if err := graph.CheckImport("node", n); err != nil { // fills in the defaults
				panic(err)
			}
		}
		if a.has("lookup") {
			n.Recording = &pb.Recording{Keys: [][]byte{key(a["lookup"])}}
		}
		switch verb {
		case "create":
			write.Operation = &logpb.RecordWrite_Create{Create: n}
		case "replace":
			write.Operation = &logpb.RecordWrite_Replace{Replace: n}
		case "link":
			write.Operation = &logpb.RecordWrite_Link{Link: edgeOf(a)}
		case "delete":
			write.Operation = &logpb.RecordWrite_Delete{Delete: n.Id}
		case "rearrange":
			r := &logpb.Rearrange{SessionId: n.Id, FromSessionId: uuidOf(a["from"]), DetachedResponseId: a["detach"]}
			if a.has("remove") {
				r.Removed = []*logpb.RemovedNode{{Id: a["remove"], SuccessorId: a["successor"]}}
			}
			write.Operation = &logpb.RecordWrite_Rearrange{Rearrange: r}
		}
		w.Writes = append(w.Writes, write)
	}
	return command(func(c *logpb.Command) { c.Operation = &logpb.Command_WriteRecords{WriteRecords: w} })
}

// writeRecords applies such a line to the model.
func (m *model) writeRecords(line string, records *[]string) error {
	parts := strings.Split(line, " ; ")
	_, a := parse(parts[0])
	missing := func(arg string) bool { return a.has(arg) && m.nodes[a[arg]].typ == 0 }
	switch {
	case missing("if-node"), missing("if-session"):
		return &graph.Error{Kind: graph.NotFound, Reason: graph.ReasonPlanStale}
	case a.has("if-session") && m.nodes[a["if-session"]].updated != int(a.number("updated", 0)),
		a.has("if-unused") && len(m.newest(func(n modelNode) bool { return n.lookup == a["if-unused"] })) > 0:
		return &graph.Error{Kind: graph.Stale, Reason: graph.ReasonPlanStale}
	}
	for _, part := range parts[1:] {
		if err := m.writeRecord(parse(part)); err != nil {
			return err
		}
	}
	if missing("result") {
		return graph.NotFound
	}
	*records = strings.Fields(a["result"])
	return nil
}

func (m *model) writeRecord(verb string, a args) error {
	n, exists := m.nodes[a["id"]]
	switch {
	case verb == "link":
		return m.linkRecords(m.nodes[a["from"]], m.nodes[a["to"]])
	case verb == "create" && exists:
		return graph.Exists
	case verb == "create":
		return m.createRecord(a)
	case verb == "delete" && exists:
		return m.deleteNode(n, true)
	case verb == "delete":
		return nil
	case !exists:
		return graph.NotFound
	case verb == "rearrange":
		return m.rearrange(n.id, a)
	case n.session != a["member"]:
		return graph.Invalid
	}
	n.lookup = a["lookup"]
	n.time = int(a.number("time", 0))
	return m.update(n, a)
}

// createRecord accepts a closed session and a missing parent, unlike create.
func (m *model) createRecord(a args) error {
	if a["as"] == "session" {
		m.add(modelNode{id: a["id"], session: a["id"], typ: sessionType, time: m.now, updated: m.now})
		return nil
	}
	s, exists := m.nodes[a["member"]]
	if !exists {
		return graph.NotFound
	}
	n := modelNode{id: a["id"], session: s.id, typ: nodeTypes[a["as"]], text: said(a["as"], a), lookup: a["lookup"], time: m.now}
	switch n.typ {
	case toolType:
		n.status = a["status"]
	case promptType:
		s.last = n.id
		m.nodes[s.id] = s
	}
	parent := m.nodes[a["follows"]+a["prompt"]+a["response"]]
	m.add(n)
	switch {
	case parent.session != s.id:
	case n.typ == promptType && parent.typ == promptType:
		m.link("", follows, n.id, parent.id)
	case n.typ == responseType && parent.typ == promptType:
		m.link("", respondsTo, n.id, parent.id)
	case n.typ == toolType && parent.typ == responseType:
		m.link("", invokes, parent.id, n.id)
	}
	m.link("", belongsTo, n.id, s.id)
	m.touch(s.id)
	return nil
}

func (m *model) linkRecords(from, to modelNode) error {
	if from.typ == 0 || to.typ == 0 {
		return nil
	}
	if from.session == "" {
		return graph.NotFound
	}
	m.touch(from.session)
	m.linkOnce(modelEdge{typ: references, from: from.id, to: to.id})
	return nil
}

// linkOnce adds an edge under a new id, unless one of its type joins the same nodes.
func (m *model) linkOnce(e modelEdge) {
	for _, other := range m.edges {
		if other.typ == e.typ && other.from == e.from && other.to == e.to {
			return
		}
	}
	m.made++
	e.born = m.made
	e.id = fmt.Sprint("edge ", e.born)
	m.edges[e.id] = e
	m.linked++
	m.emit(0, "EDGE_CREATED %s %s → %s", edgeName(e.typ), e.from, e.to)
}

func (m *model) rearrange(session string, a args) error {
	if a.has("from") {
		if err := m.merge(m.nodes[a["from"]], session); err != nil {
			return err
		}
	}
	if e, ok := m.own(respondsTo, a["detach"], ""); ok && m.nodes[e.from].session == session {
		m.unlink(e)
	}
	if a.has("remove") {
		n, exists := m.nodes[a["remove"]]
		if !exists {
			return graph.NotFound
		}
		if n.session != session {
			return graph.Invalid
		}
		if next := m.nodes[a["successor"]]; next.typ == n.typ && next.session == session && next.id != n.id {
			m.handOver(n.id, next.id)
			next.calls = max(next.calls, n.calls)
			m.nodes[next.id] = next
		}
		m.remove(n)
	}
	s := m.nodes[session]
	s.updated = m.now
	s.last = ""
	if prompts := m.newest(func(n modelNode) bool { return n.session == session && n.typ == promptType }); len(prompts) > 0 {
		s.last = prompts[0].id
	}
	m.nodes[session] = s
	return nil
}

func (m *model) merge(from modelNode, into string) error {
	switch from.id {
	case "":
		return graph.NotFound
	case into:
		return graph.Precondition
	}
	for _, n := range slices.Backward(m.newest(func(n modelNode) bool { return n.session == from.id && n.id != from.id })) {
		n.session = into
		m.nodes[n.id] = n
		m.emit(0, "NODE_UPDATED %s %s", nodeName(n.typ), n.id)
	}
	m.handOver(from.id, into)
	m.remove(from)
	return nil
}

// handOver moves the edges of a node to its successor, except those to its parents.
func (m *model) handOver(id, successor string) {
	for _, e := range m.joined(id) {
		m.unlink(e)
		toParent := e.typ == invokes
		if e.from == id {
			toParent = e.typ == belongsTo || e.typ == respondsTo || e.typ == follows
			e.from = successor
		}
		if e.to == id {
			e.to = successor
		}
		if e.from != e.to && !(e.automatic && toParent) {
			m.linkOnce(e)
		}
	}
}
