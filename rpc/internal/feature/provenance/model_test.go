package provenance_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// A dependency is a relation of the model: from depends on to.
type dependency struct {
	from, to, relation string
	inferred           bool
}

// A provenanceModel derives every dependency by looking at all nodes and edges, which it reads with other calls.
type provenanceModel struct {
	nodes map[string]*pb.Node
	// edges are in commit order.
	edges        []*pb.Edge
	dependencies map[dependency]bool
}

func (m *provenanceModel) targets(from string, t pb.EdgeType) (to []string) {
	for _, e := range m.edges {
		if e.FromNodeId == from && e.Type == t {
			to = append(to, e.ToNodeId)
		}
	}
	return to
}

func (m *provenanceModel) add(from, to, relation string, inferred bool) {
	if from != to && m.nodes[to] != nil {
		m.dependencies[dependency{from, to, relation, inferred}] = true
	}
}

func (m *provenanceModel) time(id string) int64 { return graph.Time(m.nodes[id]) }

func newProvenanceModel(r *rig) *provenanceModel {
	m := &provenanceModel{nodes: map[string]*pb.Node{}, dependencies: map[dependency]bool{}}
	for _, t := range []pb.NodeType{2, 3, 4, 5, 6, pb.NodeType_NODE_TYPE_MESSAGE} {
		for _, n := range r.NodesOf(t) {
			m.nodes[n.Id] = n
			m.edges = append(m.edges, txntest.Must(r.GetEdges(r.T.Context(), &pb.GetEdgesRequest{NodeId: n.Id}))(r.T).Edges...)
		}
	}
	slices.SortStableFunc(m.edges, func(a, b *pb.Edge) int { return int(a.Revision) - int(b.Revision) })
	for i, e := range m.edges {
		switch from, to := e.FromNodeId, e.ToNodeId; e.Type {
		case pb.EdgeType_EDGE_TYPE_RESPONDS_TO:
			m.add(from, to, "responds_to", false)
		case pb.EdgeType_EDGE_TYPE_INVOKES:
			m.add(to, from, "invoked_by", false)
		case pb.EdgeType_EDGE_TYPE_HANDLED_BY:
			m.add(from, to, "handled_by", false)
		case pb.EdgeType_EDGE_TYPE_INSTANTIATES:
			m.add(from, to, "instantiates", false)
		case pb.EdgeType_EDGE_TYPE_REFERENCES:
			m.add(from, to, "references", false)
		case pb.EdgeType_EDGE_TYPE_TRANSFERS_TO:
			m.add(to, from, "received_handoff", false)
			m.addHandoff(from, to, m.edges[i:])
		}
	}
	for id, n := range m.nodes {
		if len(n.GetRecording().GetCall().GetContext()) > 0 {
			for _, seen := range r.Context(id).NodeIds {
				m.add(id, seen, "saw", false)
			}
		} else if n.GetResponse() != nil {
			m.addInferredContext(id)
		}
	}
	return m
}

// addHandoff relies on the generator, which gives the prompts and responses of agents distinct times.
func (m *provenanceModel) addHandoff(from, agent string, later []*pb.Edge) {
	firstAfter := func(session string, after int64) (first string) {
		for id, n := range m.nodes {
			candidate := n.SessionId == session && m.time(id) > after && slices.Contains(m.targets(id, pb.EdgeType_EDGE_TYPE_HANDLED_BY), agent)
			if candidate && (first == "" || m.time(id) < m.time(first)) {
				first = id
			}
		}
		return first
	}
	session := m.nodes[from].SessionId
	if next := firstAfter(session, m.time(from)); next != "" {
		m.add(next, from, "continues_handoff", true)
		return
	}
	if i := slices.IndexFunc(later, func(e *pb.Edge) bool { return e.Type == pb.EdgeType_EDGE_TYPE_HANDLED_BY && e.ToNodeId == agent }); i >= 0 {
		next := m.nodes[later[i].FromNodeId]
		delay := time.Duration(m.time(next.Id) - m.time(from))
		if next.SessionId != session && delay >= 0 && delay <= 10*time.Minute && firstAfter(next.SessionId, 0) == next.Id {
			m.add(next.Id, from, "continues_handoff", true)
		}
	}
}

func (m *provenanceModel) addInferredContext(id string) {
	own := m.targets(id, pb.EdgeType_EDGE_TYPE_RESPONDS_TO)
	prompts := slices.Clone(own)
	for i := 0; i < len(prompts); i++ {
		m.add(id, prompts[i], "saw", true)
		for _, earlier := range m.targets(prompts[i], pb.EdgeType_EDGE_TYPE_FOLLOWS) {
			if !slices.Contains(prompts, earlier) {
				prompts = append(prompts, earlier)
			}
		}
	}
	for other := range m.nodes {
		answers := func(prompts []string) bool {
			return slices.ContainsFunc(m.targets(other, pb.EdgeType_EDGE_TYPE_RESPONDS_TO), func(p string) bool { return slices.Contains(prompts, p) })
		}
		tools := m.targets(other, pb.EdgeType_EDGE_TYPE_INVOKES)
		alternative := len(tools) == 0 && len(m.targets(other, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO)) == 0 &&
			slices.Equal(m.targets(other, pb.EdgeType_EDGE_TYPE_HANDLED_BY), m.targets(id, pb.EdgeType_EDGE_TYPE_HANDLED_BY))
		if other != id && answers(prompts) && m.time(other) <= m.time(id) && (!answers(own) || !alternative) {
			for _, seen := range append(tools, other) {
				m.add(id, seen, "saw", true)
			}
		}
	}
}

// depths returns the distance of every node that a walk reaches.
func (m *provenanceModel) depths(start string, downstream, recordedOnly bool) map[string]int32 {
	depths := map[string]int32{start: 0}
	for depth, grew := int32(0), true; grew; depth++ {
		grew = false
		for d := range m.dependencies {
			near := d.from
			far := d.to
			if downstream {
				near, far = far, near
			}
			at, reached := depths[near]
			_, known := depths[far]
			followed := (!d.inferred || !recordedOnly) && (depth == 0 || m.nodes[near].GetAgent() == nil)
			if reached && at == depth && !known && followed {
				depths[far] = depth + 1
				grew = true
			}
		}
	}
	return depths
}

// writeRandomHistory mixes recorded calls (trimmed, branched, with tools) with the original calls, edges and deletions.
func writeRandomHistory(r *rig, rng *rand.Rand) {
	pick := func(t pb.NodeType) string {
		nodes := r.NodesOf(t)
		return nodes[len(nodes)-1-rng.IntN(min(len(nodes), 4))].Id
	}
	const prompt = pb.NodeType_NODE_TYPE_PROMPT
	const response = pb.NodeType_NODE_TYPE_RESPONSE
	const tool = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	agents := []*pb.Node{r.Agent("a"), r.Agent("b")}
	sessions := []string{r.Session().Id, r.Session().Id, r.Session().Id}
	r.Response(r.Prompt(sessions[0], "first").Id, "first")
	now := time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	tick := func() time.Time {
		now = now.Add(time.Duration(1+rng.IntN(90)) * time.Second)
		return now
	}
	histories := map[string][]any{}
	for step := range 45 {
		text := fmt.Sprint("text ", step)
		agent := agents[rng.IntN(2)]
		switch rng.IntN(10) {
		case 0, 1, 2:
			key := fmt.Sprint("key", rng.IntN(2))
			history := histories[key]
			if rng.IntN(5) == 0 && len(history) > 2 { // a branch
				history = history[:len(history)-2]
			}
			history = append(slices.Clone(history), text)
			call := obj{"session_key": key, "system": "Be brief.",
				"input": calltest.Say(history[rng.IntN(3)/2*len(history)/2:]...), "start_time": tick(), "end_time": tick()}
			history = append(history, "a:"+text)
			call["output"] = calltest.Say("a:" + text)
			if rng.IntN(2) == 0 {
				history = append(history[:len(history)-1], calltest.CallsTools(text), calltest.ToolResult(text, text))
				call["output"] = calltest.CallsTools(text)
				call["template"] = obj{"text": "{{x}}"}
				call["memory_ids"] = []string{pick(response)}
			}
			histories[key] = history
			if step%7 != 6 { // some calls are seen only in a later history
				r.Record(call)
			}
		case 3, 4, 5, 6:
			p := txntest.Must(r.CreateNode(r.T.Context(), &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{
				SessionId: sessions[rng.IntN(3)], Content: text, Timestamp: timestamppb.New(tick()),
			}}}}))(r.T)
			for range rng.IntN(4) {
				a := txntest.Must(r.CreateNode(r.T.Context(), &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_Response{Response: &pb.ResponseNode{
					PromptId: p.Id, TokenUsage: &pb.TokenUsage{}, Timestamp: timestamppb.New(tick()),
				}}}}))(r.T)
				switch rng.IntN(5) {
				case 0:
					txntest.Must(r.CreateNode(r.T.Context(), &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_ToolInvocation{
						ToolInvocation: &pb.ToolInvocationNode{ResponseId: a.Id, ToolName: "find"},
					}}}))(r.T)
				case 1:
					r.link(a.Id, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, agent.Id)
				case 2:
					r.link(a.Id, pb.EdgeType_EDGE_TYPE_HANDLED_BY, agents[rng.IntN(2)].Id)
				}
			}
		case 7:
			r.link(pick(prompt), pb.EdgeType_EDGE_TYPE_FOLLOWS, pick(prompt))
		case 8:
			r.link(pick(prompt), pb.EdgeType_EDGE_TYPE_REFERENCES, pick(response))
		case 9:
			if nodes := r.NodesOf(prompt + pb.NodeType(rng.IntN(int(tool-prompt)+1))); len(nodes) > 1 {
				if _, err := r.DeleteNode(r.T.Context(), &pb.DeleteNodeRequest{NodeId: nodes[rng.IntN(len(nodes))].Id}); err != nil {
					r.T.Fatal(err)
				}
			}
		}
	}
}

// TestProvenanceAgreesWithTheModel holds both directions against one set of dependencies, so they are inverse.
func TestProvenanceAgreesWithTheModel(t *testing.T) {
	t.Parallel()
	covered := map[string]bool{}
	for seed := range uint64(8) {
		r := start(t)
		writeRandomHistory(r, rand.New(rand.NewPCG(seed, 28)))
		m := newProvenanceModel(r)
		for d := range m.dependencies {
			covered[fmt.Sprint(d.relation, " ", d.inferred)] = true
			if d.relation == "continues_handoff" && m.nodes[d.from].SessionId != m.nodes[d.to].SessionId {
				covered["hand-off across sessions"] = true
			}
		}
		for id := range m.nodes {
			for _, direction := range []string{"upstream", "downstream"} {
				req := &pb.ProvenanceRequest{NodeId: id, Direction: direction, Depth: 100, Limit: 2000, RecordedOnly: seed == 0}
				if diff := m.compare(req, r.provenance(req)); diff != "" {
					t.Fatalf("seed %d, %s of %v (-want +got):\n%s", seed, direction, m.nodes[id], diff)
				}
			}
		}
	}
	if len(covered) != 10 {
		t.Errorf("the histories cover only %v", covered)
	}
}

// compare checks the depths of a reply, and that it has all the edges that it promises and no others.
func (m *provenanceModel) compare(req *pb.ProvenanceRequest, reply *pb.ProvenanceResponse) string {
	downstream := req.Direction == "downstream"
	gotDepths := map[string]int32{}
	got := map[dependency]bool{}
	want := map[dependency]bool{}
	for _, n := range reply.Nodes {
		if n.Deleted != (m.nodes[n.Id] == nil) || n.Truncated {
			return fmt.Sprint("wrong marks: ", n)
		}
		if !n.Deleted {
			gotDepths[n.Id] = n.Depth
		}
	}
	for _, e := range reply.Edges {
		if m.nodes[e.ToNodeId] != nil {
			got[dependency{e.FromNodeId, e.ToNodeId, e.Relation, e.Inferred}] = true
		}
	}
	depths := m.depths(req.NodeId, downstream, req.RecordedOnly)
	for d := range m.dependencies {
		near := d.from
		if downstream {
			near = d.to
		}
		_, reached := depths[near]
		promised := near == req.NodeId || m.nodes[near].GetAgent() == nil && (d.relation != "saw" || got[d])
		if reached && (!d.inferred || !req.RecordedOnly) && promised {
			want[d] = true
		}
	}
	return cmp.Diff(depths, gotDepths) + cmp.Diff(want, got)
}
