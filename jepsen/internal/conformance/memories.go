package conformance

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func memoryCalls() (names []string) {
	for _, m := range graphgrpc.MemoryService_ServiceDesc.Methods {
		names = append(names, "/"+graphgrpc.MemoryService_ServiceDesc.ServiceName+"/"+m.MethodName)
	}
	return names
}

func memories(t *testing.T, e *Env) {
	client := graphgrpc.NewMemoryServiceClient(e.Conn)
	ctx := t.Context()
	namespace := []string{unique("user")}
	put := &graphpb.PutMemoryRequest{Namespace: namespace, Key: "k", Text: "tea", IfVersion: proto.Int64(0)}
	ref := &graphpb.MemoryRef{Namespace: namespace, Key: "k"}
	first := must(client.Put(ctx, put))(t)
	refusal(client.Put(ctx, put))(t, codes.Aborted)
	put.Text = "coffee"
	put.IfVersion = &first.Version
	must(client.Batch(ctx, &graphpb.BatchMemoriesRequest{Puts: []*graphpb.PutMemoryRequest{put}}))(t)
	wantEqual(t, "value", "coffee", must(client.Get(ctx, ref))(t).GetText())
	wantEqual(t, "listed", 1, len(must(client.List(ctx, &graphpb.ListMemoriesRequest{Namespace: namespace}))(t).GetMemories()))
	wantEqual(t, "namespaces", 1, len(must(client.ListNamespaces(ctx, &graphpb.ListNamespacesRequest{Prefix: namespace}))(t).GetNamespaces()))
	wantEqual(t, "recalled", []string{first.GetId()}, must(client.Recall(ctx, &graphpb.RecallRequest{Q: "coffee", Namespace: namespace}))(t).GetMemoryIds())
	elsewhere := &graphpb.CheckRecallRequest{NodeIds: []string{first.GetId()}, Namespace: []string{"elsewhere"}}
	wantEqual(t, "restriction", "out_of_scope", must(client.CheckRecall(ctx, elsewhere))(t).GetRestrictions()[first.GetId()].GetReason())
	must(client.Delete(ctx, ref))(t)
	refusal(client.Extract(ctx, &graphpb.ExtractMemoriesRequest{Namespace: namespace}))(t, codes.InvalidArgument)
	wantEqual(t, "found", 0, len(must(client.BatchGet(ctx, &graphpb.BatchGetMemoriesRequest{Refs: []*graphpb.MemoryRef{ref}}))(t).GetMemories()))
}
