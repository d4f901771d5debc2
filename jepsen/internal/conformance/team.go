package conformance

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A team is a generated application. Its first agent answers each ticket, and hands some off to one of the three others.
type team struct {
	t     *testing.T
	ctx   context.Context
	graph graphgrpc.MemoryGraphServiceClient
	// templates are a base, its child, its grandchild, and one that is unrelated.
	agents, templates []string
	// The ground truth, as ids: what handed work to the second agent, the answers from the base and its descendants,
	// the tools that failed after a hand-off, and what is within two hops of the second agent.
	handoffs, familyAnswers, failedTools, twoHops map[string]bool
}

func (g *team) link(from string, t graphpb.EdgeType, to string) {
	must(g.graph.CreateEdge(g.ctx, &graphpb.CreateEdgeRequest{Edge: &graphpb.Edge{FromNodeId: from, ToNodeId: to, Type: t}}))(g.t)
}

// answer stores an agent's answer with one tool invocation.
func (g *team) answer(prompt string, agent int, status string) (response, tool string) {
	req := &graphpb.AddResponseRequest{PromptId: prompt, Content: "answer", TokenUsage: &graphpb.TokenUsage{}}
	response = must(g.graph.AddResponse(g.ctx, req))(g.t).GetId()
	g.link(response, graphpb.EdgeType_EDGE_TYPE_HANDLED_BY, g.agents[agent])
	invocation := &graphpb.ToolInvocationNode{ResponseId: response, ToolName: "find", Status: status}
	return response, must(g.graph.AddToolInvocation(g.ctx, &graphpb.AddToolInvocationRequest{ToolInvocation: invocation}))(g.t).GetId()
}

// ticket stores a conversation that ends with an agent.
func (g *team) ticket(template, agent int, status string) {
	add := func(set map[string]bool, isMember bool, ids ...string) {
		for _, id := range ids {
			if isMember {
				set[id] = true
			}
		}
	}
	session := must(g.graph.CreateSession(g.ctx, &graphpb.CreateSessionRequest{}))(g.t).GetId()
	prompt := must(g.graph.InstantiateTemplate(g.ctx, &graphpb.InstantiateTemplateRequest{TemplateId: g.templates[template], SessionId: session}))(g.t).GetId()
	first, firstTool := g.answer(prompt, 0, status)
	add(g.familyAnswers, template < 3, first)
	if agent == 0 {
		return
	}
	g.link(first, graphpb.EdgeType_EDGE_TYPE_TRANSFERS_TO, g.agents[agent])
	second, secondTool := g.answer(prompt, agent, status)
	add(g.familyAnswers, template < 3, second)
	add(g.failedTools, status == "failed", secondTool)
	add(g.handoffs, agent == 1, first, g.agents[0])
	add(g.twoHops, agent == 1, first, second, prompt, firstTool, secondTool, g.agents[0])
}

func newTeam(t *testing.T, e *Env) *team {
	ctx, _ := e.newTenant(t)
	g := &team{
		t: t, ctx: ctx, graph: graphgrpc.NewMemoryGraphServiceClient(e.Conn),
		handoffs: map[string]bool{}, familyAnswers: map[string]bool{}, failedTools: map[string]bool{}, twoHops: map[string]bool{},
	}
	for i := range 4 {
		agent := &graphpb.Node{NodeData: &graphpb.Node_Agent{Agent: &graphpb.AgentNode{Name: fmt.Sprint("agent", i)}}}
		g.agents = append(g.agents, must(g.graph.CreateNode(ctx, &graphpb.CreateNodeRequest{Node: agent}))(t).GetId())
		template := &graphpb.TemplateNode{Name: fmt.Sprint("template", i), TemplateText: "Help me."}
		g.templates = append(g.templates, must(g.graph.CreateTemplate(ctx, &graphpb.CreateTemplateRequest{Template: template}))(t).GetId())
	}
	g.link(g.templates[1], graphpb.EdgeType_EDGE_TYPE_INHERITS, g.templates[0])
	g.link(g.templates[2], graphpb.EdgeType_EDGE_TYPE_INHERITS, g.templates[1])
	random := rand.New(rand.NewPCG(1, 1)) // #nosec G404 -- test data
	for i := range 12 {
		g.ticket(random.IntN(4), i%4, []string{"failed", "success", "success"}[i%3])
	}
	return g
}

// teamQuestions asks each node of the target, so that a follower also answers if the calls go to any node.
func teamQuestions(t *testing.T, e *Env) {
	g := newTeam(t, e)
	for i := range e.target.Addresses {
		g.askQuestions(connect(t, e.target, e.target.Addresses[i:i+1], e.target.MetricsAddresses[i:i+1], e.calls))
	}
}

// askQuestions asks the questions of the gRPC guide.
func (g *team) askQuestions(e *Env) {
	t := g.t
	ask := func(what string, want map[string]bool, minDepth int32, req *graphpb.ProvenanceRequest) {
		var got []string
		for _, n := range must(graphgrpc.NewProvenanceServiceClient(e.Conn).Provenance(g.ctx, req))(t).GetNodes() {
			if n.GetDepth() >= minDepth {
				got = append(got, n.GetId())
			}
		}
		slices.Sort(got)
		wantEqual(t, what+" are not empty", true, len(want) > 0)
		wantEqual(t, what, slices.Sorted(maps.Keys(want)), got)
	}
	ask("the hand-offs", g.handoffs, 1, &graphpb.ProvenanceRequest{
		NodeId:    g.agents[1],
		EdgeTypes: []graphpb.EdgeType{graphpb.EdgeType_EDGE_TYPE_TRANSFERS_TO, graphpb.EdgeType_EDGE_TYPE_HANDLED_BY},
	})
	ask("the answers", g.familyAnswers, 1, &graphpb.ProvenanceRequest{
		NodeId: g.templates[0], Direction: "downstream", NodeTypes: []graphpb.NodeType{graphpb.NodeType_NODE_TYPE_RESPONSE},
		EdgeTypes: []graphpb.EdgeType{
			graphpb.EdgeType_EDGE_TYPE_INHERITS, graphpb.EdgeType_EDGE_TYPE_INSTANTIATES, graphpb.EdgeType_EDGE_TYPE_RESPONDS_TO,
		},
	})
	ask("the failed tools", g.failedTools, 3, &graphpb.ProvenanceRequest{
		NodeId: g.agents[0], Direction: "downstream",
		NodeTypes: []graphpb.NodeType{graphpb.NodeType_NODE_TYPE_TOOL_INVOCATION}, Filters: map[string]string{"status": "failed"},
		EdgeTypes: []graphpb.EdgeType{
			graphpb.EdgeType_EDGE_TYPE_HANDLED_BY, graphpb.EdgeType_EDGE_TYPE_TRANSFERS_TO, graphpb.EdgeType_EDGE_TYPE_INVOKES,
		},
	})
	ask("the neighbours", g.twoHops, 1, &graphpb.ProvenanceRequest{NodeId: g.agents[1], Direction: "both", Depth: 2})
}
