package graphapi_test

import (
	"context"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/testing/protocmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
)

func TestUndecodedNodesArriveLikeDecodedOnes(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	session := r.Session().Id
	prompt := r.Prompt(session, "Wie spät ist es?").Id
	ids := []string{prompt, session, r.Response(prompt, "三点").Id, r.Agent("clock").Id, r.Template().Id}
	txntest.Must(r.CloseSession(t.Context(), &pb.CloseSessionRequest{SessionId: session}))(t)
	overGRPC := txn.WithCall(t.Context(), &txn.Call{Tenant: graph.DefaultTenant, EncodesReply: true})
	for name, read := range map[string]func(context.Context) (proto.Message, error){
		"GetNode": func(ctx context.Context) (proto.Message, error) {
			return r.GetNode(ctx, &pb.GetNodeRequest{NodeId: prompt})
		},
		"BatchGetNodes": func(ctx context.Context) (proto.Message, error) {
			return r.BatchGetNodes(ctx, &pb.BatchGetNodesRequest{NodeIds: ids})
		},
		"Query": func(ctx context.Context) (proto.Message, error) { return r.Query(ctx, &pb.QueryRequest{}) },
	} {
		want := txntest.Must(read(t.Context()))(t)
		sent := txntest.Must(read(overGRPC))(t)
		if proto.Equal(sent, want) {
			t.Errorf("%s decoded every node", name)
		}
		got := want.ProtoReflect().New().Interface()
		if err := proto.Unmarshal(txntest.Must(proto.Marshal(sent))(t), got); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got, protocmp.Transform()); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestACachedPositionGivesNoOtherNode(t *testing.T) {
	t.Parallel()
	r := graphtest.New(t)
	create := func(g *graphtest.Graph, id, name string) {
		n := &pb.Node{Id: id, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: name}}}
		txntest.Must(g.CreateNode(t.Context(), &pb.CreateNodeRequest{Node: n}))(t)
	}
	wantName := func(id, want string) {
		t.Helper()
		for range 2 {
			if got := r.Node(id).GetAgent().GetName(); got != want {
				t.Errorf("node %s is %q, want %q", id, got, want)
			}
		}
	}
	create(r, "a", "first")
	wantName("a", "first")
	txntest.Must(r.DeleteNode(t.Context(), &pb.DeleteNodeRequest{NodeId: "a"}))(t)
	_, err := r.GetNode(t.Context(), &pb.GetNodeRequest{NodeId: "a"})
	graphtest.WantRefusal(t, err, graph.NotFound, "Node not found: a", "")
	create(r, "a", "second")
	wantName("a", "second")

	// After a restore, as in another tenant, the cached position may be that of another node.
	restored := graphtest.New(t)
	for _, id := range []string{"b", "c", "d", "a"} {
		create(restored, id, "restored "+id)
	}
	r.Service.Engine = restored.Engine
	wantName("a", "restored a")
}
