package apitest

import (
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

func (r *rig) session() *pb.Session {
	r.t.Helper()
	return must[*pb.Session](r.t)(r.CreateSession(r.ctx(), &pb.CreateSessionRequest{}))
}

func (r *rig) prompt(session, content string) *pb.PromptNode {
	r.t.Helper()
	return must[*pb.PromptNode](r.t)(r.AddPrompt(r.ctx(), &pb.AddPromptRequest{SessionId: session, Content: content}))
}

func (r *rig) response(prompt, content string) *pb.ResponseNode {
	r.t.Helper()
	return must[*pb.ResponseNode](r.t)(r.AddResponse(r.ctx(), &pb.AddResponseRequest{
		PromptId: prompt, Content: content, TokenUsage: &pb.TokenUsage{PromptTokens: 15, CompletionTokens: 25},
	}))
}

func (r *rig) agent(name string) *pb.Node {
	r.t.Helper()
	return must[*pb.Node](r.t)(r.CreateNode(r.ctx(), &pb.CreateNodeRequest{
		Node: &pb.Node{NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}},
	}))
}

const sessionType = stored.SessionType

func (r *rig) template() *pb.TemplateNode {
	r.t.Helper()
	return must[*pb.TemplateNode](r.t)(r.CreateTemplate(r.ctx(), &pb.CreateTemplateRequest{Template: &pb.TemplateNode{
		Name: "greeting", TemplateText: "Hey {{name}}, {{what}}", Variables: []*pb.VariableSpec{
			{Name: "name", Required: true}, {Name: "what", DefaultValue: proto.String("welcome")},
		},
	}}))
}

// rewrite changes stored nodes without the checks of any service, to plant records as an earlier release stored them.
func (r *rig) rewrite(nodes []*pb.Node, change func(*pb.Node)) {
	r.t.Helper()
	if len(nodes) == 0 {
		r.t.Fatal("there is no node to rewrite")
	}
	tx := must[*txn.Txn](r.t)(r.server.Engine.Begin(r.t.Context(), nil))
	must[int](r.t)(0, txn.RunDraft(tx, func(d *txn.Draft) {
		for _, n := range nodes {
			n = d.Edit(d.Node(n.Id))
			change(n)
			d.Put(n, "")
		}
	}))
}

// nodesOf returns the nodes of a type, oldest first.
func (r *rig) nodesOf(t pb.NodeType) []*pb.Node {
	r.t.Helper()
	nodes := must[*pb.QueryResponse](r.t)(r.Query(r.ctx(), &pb.QueryRequest{NodeType: &t, Limit: graph.MaxQueryLimit})).Nodes
	slices.Reverse(nodes)
	return nodes
}

func (r *rig) nodeByID(id string) *pb.Node {
	r.t.Helper()
	return must[*pb.Node](r.t)(r.GetNode(r.ctx(), &pb.GetNodeRequest{NodeId: id}))
}

// wantCounts checks the number of sessions, prompts, responses and tool invocations, and the state's consistency.
func (r *rig) wantCounts(want ...int) {
	r.t.Helper()
	var got []int
	for t := pb.NodeType_NODE_TYPE_SESSION; t <= pb.NodeType_NODE_TYPE_TOOL_INVOCATION; t++ {
		got = append(got, len(r.nodesOf(t)))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("sessions, prompts, responses and tool invocations: got %v, want %v", got, want)
	}
	r.checkState()
}

func (r *rig) checkState() {
	r.t.Helper()
	snap := r.log.Machine.Store().Snapshot()
	defer snap.Close()
	must[store.Checked](r.t)(check.State(snap, check.Options{Report: func(f store.Finding) { r.t.Errorf("check: %v", f) }}))
}

// logged counts a text in all log entries.
func (r *rig) logged(text string) (n int) {
	r.log.Set(func() {
		for _, e := range r.log.Applied {
			n += strings.Count(string(e.Data), text)
		}
	})
	return n
}

// events opens a stream and waits for its headers: what happens from then on comes through it.
func (r *rig) events(req *pb.StreamEventsRequest) (grpc.ServerStreamingClient[pb.Event], metadata.MD) {
	r.t.Helper()
	stream := must[grpc.ServerStreamingClient[pb.Event]](r.t)(r.StreamEvents(r.ctx(), req))
	header := must[metadata.MD](r.t)(stream.Header())
	return stream, header
}

func take(t *testing.T, stream grpc.ServerStreamingClient[pb.Event], n int) []*pb.Event {
	t.Helper()
	var got []*pb.Event
	for range n {
		e, err := stream.Recv()
		if err != nil {
			t.Fatalf("after %d events: %v", len(got), err)
		}
		got = append(got, e)
	}
	return got
}

// rest reads a stream of events to its clean end.
func rest(t *testing.T, stream grpc.ServerStreamingClient[pb.Event]) (got []*pb.Event) {
	t.Helper()
	for {
		e, err := stream.Recv()
		if err == io.EOF {
			return got
		}
		if err != nil {
			t.Fatalf("after %d events: %v", len(got), err)
		}
		got = append(got, e)
	}
}

func ids(events []*pb.Event) (list []string) {
	for _, e := range events {
		list = append(list, e.Id)
	}
	return list
}

func (r *rig) deleted(session string) {
	r.t.Helper()
	if _, err := r.DeleteSession(r.ctx(), &pb.DeleteSessionRequest{SessionId: session}); err != nil {
		r.t.Fatal(err)
	}
}
