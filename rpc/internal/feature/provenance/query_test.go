package provenance_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
)

// randomGraph stores conversations, agents and templates with edges of every type, and returns the nodes by id.
func (r *rig) randomGraph(random *rand.Rand) map[string]*pb.Node {
	pick := func(ids []string) string { return ids[random.IntN(len(ids))] }
	var agents, templates, all []string
	for i := range 4 {
		agents = append(agents, r.Agent(fmt.Sprint("agent", i)).Id)
		template := r.Template().Id
		if i > 0 {
			r.link(template, pb.EdgeType_EDGE_TYPE_INHERITS, pick(templates))
		}
		templates = append(templates, template)
	}
	for range 4 {
		session := r.Session().Id
		all = append(all, session)
		for range 3 {
			prompt := r.Prompt(session, pick([]string{"tea", "coffee"})).Id
			response := r.Response(prompt, pick([]string{"green tea", "water"})).Id
			tool := &pb.ToolInvocationNode{ResponseId: response, ToolName: "find", Status: pick([]string{"success", "failed"})}
			tool = txntest.Must(r.AddToolInvocation(r.T.Context(), &pb.AddToolInvocationRequest{ToolInvocation: tool}))(r.T)
			r.link(prompt, pb.EdgeType_EDGE_TYPE_INSTANTIATES, pick(templates))
			r.link(response, pb.EdgeType_EDGE_TYPE_HANDLED_BY, pick(agents))
			r.link(response, pb.EdgeType_EDGE_TYPE_TRANSFERS_TO, pick(agents))
			r.link(tool.Id, pb.EdgeType_EDGE_TYPE_REFERENCES, pick(all))
			all = append(all, prompt, response, tool.Id)
		}
	}
	nodes := map[string]*pb.Node{}
	for _, id := range slices.Concat(all, agents, templates) {
		nodes[id] = r.Node(id)
	}
	return nodes
}

// searchEdges returns the depth of each node that a breadth-first search over GetEdges reaches, and whether there are more.
func (r *rig) searchEdges(req *pb.ProvenanceRequest) (depths map[string]int32, isTruncated bool) {
	depths = map[string]int32{req.NodeId: 0}
	for queue := []string{req.NodeId}; len(queue) > 0; queue = queue[1:] {
		id := queue[0]
		edges := txntest.Must(r.GetEdges(r.T.Context(), &pb.GetEdgesRequest{NodeId: id, Direction: pb.EdgeDirection_EDGE_DIRECTION_BOTH.Enum()}))(r.T)
		for _, e := range edges.Edges {
			other, isUpstream := e.ToNodeId, true
			if other == id {
				other, isUpstream = e.FromNodeId, false
			}
			if e.Type == pb.EdgeType_EDGE_TYPE_INVOKES || e.Type == pb.EdgeType_EDGE_TYPE_TRANSFERS_TO {
				isUpstream = !isUpstream
			}
			isInDirection := req.Direction == "both" || isUpstream == (req.Direction == "upstream")
			isFollowed := isInDirection && slices.Contains(req.EdgeTypes, e.Type)
			if _, isKnown := depths[other]; isKnown || !isFollowed {
				continue
			}
			if depths[id] == req.Depth {
				isTruncated = true
				continue
			}
			depths[other] = depths[id] + 1
			queue = append(queue, other)
		}
	}
	return depths, isTruncated
}

func TestAWalkAlongEdgeTypesEqualsASearchOverGetEdges(t *testing.T) {
	t.Parallel()
	r := start(t)
	random := rand.New(rand.NewPCG(1, 2))
	nodes := r.randomGraph(random)
	ids := slices.SortedFunc(maps.Keys(nodes), func(a, b string) int { return int(nodes[a].Revision) - int(nodes[b].Revision) })
	selections := []struct {
		types   []pb.NodeType
		filters map[string]string
		has     func(*pb.Node) bool
	}{
		{nil, nil, func(*pb.Node) bool { return true }},
		{[]pb.NodeType{pb.NodeType_NODE_TYPE_AGENT, pb.NodeType_NODE_TYPE_SESSION}, nil,
			func(n *pb.Node) bool { return n.GetAgent() != nil || n.GetSession() != nil }},
		{nil, map[string]string{"status": "failed"}, func(n *pb.Node) bool { return n.GetToolInvocation().GetStatus() == "failed" }},
		{[]pb.NodeType{pb.NodeType_NODE_TYPE_RESPONSE}, map[string]string{"content": "tea"},
			func(n *pb.Node) bool { return n.GetResponse().GetContent() == "green tea" }},
	}
	for i := range 300 {
		selection := selections[i%len(selections)]
		req := &pb.ProvenanceRequest{
			NodeId: ids[random.IntN(len(ids))], Direction: []string{"upstream", "downstream", "both"}[i%3], Depth: 1 + random.Int32N(6),
			NodeTypes: selection.types, Filters: selection.filters,
		}
		for range 1 + random.IntN(12) {
			req.EdgeTypes = append(req.EdgeTypes, pb.EdgeType(1+random.IntN(len(pb.EdgeType_name)-1)))
		}
		want, isTruncated := r.searchEdges(req)
		maps.DeleteFunc(want, func(id string, depth int32) bool { return depth > 0 && !selection.has(nodes[id]) })
		reply := r.provenance(req)
		got := map[string]int32{}
		for _, n := range reply.Nodes {
			got[n.Id] = n.Depth
		}
		if diff := cmp.Diff(want, got); diff != "" || len(got) != len(reply.Nodes) {
			t.Fatalf("%v returned %d nodes: %s", req, len(reply.Nodes), diff)
		}
		saysWhere := len(reply.TruncatedAt) > 0 || slices.ContainsFunc(reply.Nodes, (*pb.ProvenanceNode).GetTruncated)
		if reply.Truncated != isTruncated || saysWhere != isTruncated {
			t.Fatalf("%v: truncated is %t at %v, want %t", req, reply.Truncated, reply.TruncatedAt, isTruncated)
		}
		listed := map[string]bool{}
		for _, e := range reply.Edges {
			_, hasFrom := got[e.FromNodeId]
			_, hasTo := got[e.ToNodeId]
			key := e.FromNodeId + e.Relation + e.ToNodeId
			if isBetweenNodes := hasFrom && hasTo; !isBetweenNodes || listed[key] {
				t.Fatalf("%v: the edge %v is repeated, or leaves the reply", req, e)
			}
			listed[key] = true
		}
	}
}

func TestTheLimitCountsOnlyTheNodesThatAreReturned(t *testing.T) {
	t.Parallel()
	r := start(t)
	for i := range 5 {
		r.Record(obj{"session_key": fmt.Sprint(i), "agent": "A", "input": "q", "output": fmt.Sprint("a", i)})
	}
	req := &pb.ProvenanceRequest{
		NodeId: r.NodesOf(pb.NodeType_NODE_TYPE_AGENT)[0].Id, Direction: "both", Limit: 7, NodeTypes: []pb.NodeType{pb.NodeType_NODE_TYPE_PROMPT},
	}
	if reply := r.provenance(req); len(reply.Nodes) != 6 || reply.Truncated {
		t.Errorf("got %v, want the agent and five prompts", reply)
	}
	req.Limit = 3
	if reply := r.provenance(req); len(reply.Nodes) != 3 || len(reply.TruncatedAt) == 0 {
		t.Errorf("got %v, want three nodes, and where the walk ended", reply)
	}
}
