package conformance

import (
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

func registryCases() []Case {
	return []Case{{
		Name: "without_a_registry_nobody_is_asked", Section: "registry", Run: noRegistry,
		Calls: []string{graphgrpc.RegistryService_Status_FullMethodName, graphgrpc.RegistryService_Model_FullMethodName, graphgrpc.RegistryService_Usage_FullMethodName},
	}}
}

func noRegistry(t *testing.T, e *Env) {
	client := graphgrpc.NewRegistryServiceClient(e.Conn)
	refusal(client.Status(t.Context(), &graphpb.RegistryStatusRequest{}))(t, codes.FailedPrecondition)
	refusal(client.Model(t.Context(), &graphpb.RegistryModelRequest{ModelId: "gpt-4"}))(t, codes.FailedPrecondition)
	refusal(client.Model(t.Context(), &graphpb.RegistryModelRequest{}))(t, codes.InvalidArgument)
	refusal(client.Usage(t.Context(), &graphpb.RegistryUsageRequest{SessionId: e.session(t).GetId()}))(t, codes.FailedPrecondition)
	refusal(client.Usage(t.Context(), &graphpb.RegistryUsageRequest{SessionId: "x"}))(t, codes.InvalidArgument)
}
