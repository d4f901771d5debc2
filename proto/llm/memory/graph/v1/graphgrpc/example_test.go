package graphgrpc_test

import (
	"context"
	"fmt"
	"log"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/structpb"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// docs/record/go.md shows this program. A test compares the two, so that what people copy compiles.
func Example() {
	conn, err := grpc.NewClient("127.0.0.1:50051", grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	ctx := context.Background()

	call, err := graphgrpc.NewCallServiceClient(conn).RecordCall(ctx, &graphpb.RecordCallRequest{
		SessionKey:      "ticket-42",
		SessionMetadata: map[string]string{"user_id": "ada"},
		Model:           "gpt-4o",
		InputJson:       `[{"role": "user", "content": "Is it raining in Paris?"}]`,
		Output:          structpb.NewStringValue("No."),
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("see it: memory-graph session show", call.GetSessionId())
}
