// Package graphtest builds graphs and calls handlers without a server, for the tests of features.
package graphtest

import (
	"context"
	"errors"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/auth"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A Graph is a [txntest.Graph] with the calls of [graphapi.Service]. It has no memories or quarantines.
type Graph struct {
	*txntest.Graph
	*graphapi.Service
	Engine *txn.Engine
	T      testing.TB
}

// New returns an empty graph that maintains the consumers' data.
func New(t testing.TB, consumers ...derived.Consumer) *Graph {
	return On(t, txntest.New(t, consumers...))
}

// On is New on an existing graph.
func On(t testing.TB, g *txntest.Graph) *Graph {
	return &Graph{Graph: g, Engine: g.Engine, T: t, Service: &graphapi.Service{
		Engine: g.Engine, Scanning: make(chan struct{}, 1),
		AnyQuarantined:  func(context.Context, func(graph.View) ([]string, error)) bool { return false },
		KeepQuarantined: func(context.Context) {},
		KeepSubjects:    func(context.Context, string) error { return nil },
		AroundDeletion:  func(_ context.Context, _ string, _ bool, remove func() error) error { return remove() },
	}}
}

// As returns the context of a caller of the default tenant.
func (g *Graph) As(role auth.Role) context.Context {
	identity := auth.Identity{Role: role, TenantID: graph.DefaultTenant}
	return txn.WithCall(g.T.Context(), &txn.Call{Tenant: graph.DefaultTenant, TenantName: graph.DefaultTenantName, Identity: identity})
}

// Apply applies a command that must succeed.
func (g *Graph) Apply(c *logpb.Command) {
	g.T.Helper()
	result, err := g.Log.Propose(g.T.Context(), txntest.Must(fsm.EncodeCommand(c))(g.T))
	if err := errors.Join(err, result.Err); err != nil {
		g.T.Fatal(err)
	}
}

// Session creates a session.
func (g *Graph) Session() *pb.Session {
	g.T.Helper()
	return txntest.Must(g.CreateSession(g.T.Context(), &pb.CreateSessionRequest{}))(g.T)
}

// Prompt creates a prompt.
func (g *Graph) Prompt(session, content string) *pb.PromptNode {
	g.T.Helper()
	return txntest.Must(g.AddPrompt(g.T.Context(), &pb.AddPromptRequest{SessionId: session, Content: content}))(g.T)
}

// Response creates a response.
func (g *Graph) Response(prompt, content string) *pb.ResponseNode {
	g.T.Helper()
	return txntest.Must(g.AddResponse(g.T.Context(), &pb.AddResponseRequest{
		PromptId: prompt, Content: content, TokenUsage: &pb.TokenUsage{PromptTokens: 15, CompletionTokens: 25},
	}))(g.T)
}

// Agent creates an agent.
func (g *Graph) Agent(name string) *pb.Node {
	g.T.Helper()
	return txntest.Must(g.CreateNode(g.T.Context(), &pb.CreateNodeRequest{
		Node: &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}},
	}))(g.T)
}

// Template creates a template.
func (g *Graph) Template() *pb.TemplateNode {
	g.T.Helper()
	return txntest.Must(g.CreateTemplate(g.T.Context(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "greeting", TemplateText: "Hey {{name}}, {{what}}", Variables: []*pb.VariableSpec{
			{Name: "name", Required: true}, {Name: "what", DefaultValue: proto.String("welcome")},
		},
	}}))(g.T)
}

// Node returns a node that must exist.
func (g *Graph) Node(id string) *pb.Node {
	g.T.Helper()
	return txntest.Must(g.GetNode(g.T.Context(), &pb.GetNodeRequest{NodeId: id}))(g.T)
}

// NodesOf returns the nodes of a type, oldest first.
func (g *Graph) NodesOf(t pb.NodeType) []*pb.Node {
	g.T.Helper()
	nodes := txntest.Must(g.Query(g.T.Context(), &pb.QueryRequest{NodeType: &t, Limit: graph.MaxQueryLimit}))(g.T).Nodes
	slices.Reverse(nodes)
	return nodes
}
