package fsm_test

import (
	stdcmp "cmp"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// TestMachineAgreesWithTheModel compares the result, the events and all reads with the model after each command.
func TestMachineAgreesWithTheModel(t *testing.T) {
	checkInBudget(t, func(t *rapid.T) {
		s, m := newStory(t), newModel()
		for i, line := range scripts(40).Draw(t, "script") {
			told := len(m.feed)
			got, want := s.brief(line), ""
			if verb, a := parse(line); verb == "later" {
				m.later(a)
			} else {
				want = m.do(line) + "\n"
			}
			if verb, _ := parse(line); verb != "trim" {
				want += m.news(told)
			}
			for _, e := range events(s.t, s.m.Store(), s.seen) {
				got += aliases(eventLine(e)) + "\n"
			}
			s.seen = s.system().LastEvent
			if diff := cmp.Diff(want, got); diff != "" {
				t.Fatalf("line %d, %s: -want +got\n%s", i+1, line, diff)
			}
			if diff := cmp.Diff(m.state(), s.state()); diff != "" {
				t.Fatalf("after line %d, %s: -want +got\n%s", i+1, line, diff)
			}
		}
		s.digest()
	})
}

// brief runs a script line and formats its result as the model does.
func (s *story) brief(line string) string {
	verb, a := parse(line)
	if _, ok := s.look(verb, a); ok {
		return ""
	}
	c, err := s.proposal(verb, a, line)
	if err != nil {
		s.t.Fatalf("%s: %v", line, err)
	}
	return brief(s.do(c)[0]) + "\n"
}

func (m *model) news(from int) string {
	out := ""
	for _, e := range m.feed[from:] {
		out += e.line + "\n"
	}
	return out
}

// state returns the model's whole readable state as text.
func (m *model) state() (out []string) {
	tell := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	list := func(what string, keep func(n modelNode) bool) {
		ids := ""
		for _, n := range m.newest(keep) {
			ids += n.id + " "
		}
		tell("%s: %s", what, ids)
	}
	list("all", func(modelNode) bool { return true })
	for _, typ := range []pb.NodeType{sessionType, promptType, responseType, toolType, agentType, templateType} {
		list(nodeName(typ), func(n modelNode) bool { return n.typ == typ })
	}
	active := 0
	for _, n := range m.newest(func(modelNode) bool { return true }) {
		tell("%s %s in %q says %q at %d %s %d %v %d", nodeName(n.typ), n.id, n.session, n.text, n.time, n.status, n.updated, n.closed, n.uses)
		for _, e := range m.joined(n.id) {
			success := ""
			if e.typ == invokes {
				success = fmt.Sprint(" ", e.order, " ", m.nodes[e.to].status == "success")
			}
			tell("  %s %s → %s %v%s", edgeName(e.typ), e.from, e.to, e.automatic, success)
		}
		if n.typ == sessionType {
			list("of it", func(o modelNode) bool { return o.session == n.id })
			if !n.closed {
				active++
			}
		}
	}
	tell("%d edges, %d active sessions", len(m.edges), active)
	for _, e := range m.feed {
		tell("%s %v", e.line, e.detail != 0)
	}
	return out
}

// state returns the machine's state in the format of model.state.
func (s *story) state() (out []string) {
	tell := func(format string, args ...any) { out = append(out, aliases(fmt.Sprintf(format, args...))) }
	s.read(func(v graph.View) {
		all := s.nodes(v, &pb.QueryRequest{})
		tell("all: %s", idsOf(all))
		for _, typ := range []pb.NodeType{sessionType, promptType, responseType, toolType, agentType, templateType} {
			tell("%s: %s", nodeName(typ), idsOf(s.nodes(v, &pb.QueryRequest{NodeType: typ.Enum()})))
		}
		for _, n := range all {
			tell("%s %s in %q %s", nodeName(n.Type), n.Id, n.SessionId, s.words(n))
			for _, line := range s.joined(v, n.Id) {
				tell("%s", line)
			}
			if n.Type == sessionType {
				tell("of it: %s", idsOf(s.nodes(v, &pb.QueryRequest{SessionId: &n.Id})))
			}
		}
		edges, err := v.CountEdges()
		if err != nil {
			s.t.Fatalf("%v", err)
		}
		active, err := v.CountActiveSessions()
		if err != nil {
			s.t.Fatalf("%v", err)
		}
		tell("%d edges, %d active sessions", edges, active)
	})
	for _, e := range events(s.t, s.m.Store(), s.system().Trimmed) {
		tell("%s %v", eventLine(e), e.Detail != nil)
	}
	return out
}

// words formats the data fields of a node that the model tracks.
func (s *story) words(n *pb.Node) string {
	text := n.GetPrompt().GetContent() + n.GetResponse().GetContent() + n.GetToolInvocation().GetToolName() +
		n.GetAgent().GetName() + n.GetTemplate().GetTemplateText()
	updated, closed := int64(0), false
	if o := n.GetSession(); o != nil {
		updated, closed = (o.UpdatedAt.AsTime().UnixNano()-epoch)/second, !o.IsActive
	}
	return fmt.Sprintf("says %q at %d %s %d %v %d", text, (graph.Time(n)-epoch)/second, n.GetToolInvocation().GetStatus(),
		updated, closed, n.GetTemplate().GetUsageCount())
}

func idsOf(nodes []*pb.Node) (out string) {
	for _, n := range nodes {
		out += n.Id + " "
	}
	return out
}

// nodes returns the results of a query and checks their number against the reported total.
func (s *story) nodes(v graph.View, req *pb.QueryRequest) []*pb.Node {
	q, err := graph.NewQuery(req)
	if err != nil {
		s.t.Fatalf("%v", err)
	}
	page, err := q.Page(v, graph.Paging{Limit: 1000})
	if err != nil {
		s.t.Fatalf("%v", err)
	}
	if page.Total != int64(len(page.Nodes)) {
		s.t.Fatalf("%v: %d nodes, total %d", req, len(page.Nodes), page.Total)
	}
	return page.Nodes
}

// joined lists the edges of a node. A self-loop appears once.
func (s *story) joined(v graph.View, id string) (out []string) {
	q, err := graph.NewEdgeQuery(&pb.GetEdgesRequest{NodeId: id, Direction: pb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum()})
	if err != nil {
		s.t.Fatalf("%v", err)
	}
	seen := map[string]bool{}
	err = q.Each(v, nil, func(_ graph.EdgePlace, rec graph.EdgeRecord) (bool, error) {
		e, err := rec.Edge()
		if err != nil || seen[e.Id] {
			return true, err
		}
		seen[e.Id] = true
		call := ""
		if e.Type == invokes {
			call = " " + strings.Join([]string{e.Properties["invocation_order"], e.Properties["success"]}, " ")
		}
		out = append(out, fmt.Sprintf("  %s %s → %s %v%s", edgeName(e.Type), e.FromNodeId, e.ToNodeId, rec.Automatic, call))
		return true, nil
	})
	if err != nil {
		s.t.Fatalf("%v", err)
	}
	return out
}

// checkInBudget is rapid.Check within a quarter of MEMORY_GRAPH_BUDGET, if that is set: make metamorphic runs two such
// tests, and gives the other half to the simulation.
func checkInBudget(t *testing.T, property func(*rapid.T)) {
	total, err := time.ParseDuration(stdcmp.Or(os.Getenv("MEMORY_GRAPH_BUDGET"), "0"))
	if err != nil {
		t.Fatalf("MEMORY_GRAPH_BUDGET: %v", err)
	}
	deadline := time.Now().Add(total / 4)
	var begun, passed, skipped int
	rapid.Check(t, func(r *rapid.T) {
		shrinking := begun > passed
		if total > 0 && !shrinking && time.Now().After(deadline) {
			skipped++
			return
		}
		begun++
		property(r)
		passed++
	})
	if skipped > 0 {
		t.Logf("budget: skipped %d of %d scripts", skipped, begun+skipped)
	}
}
