package gateway

// This file has the booleans that are true by default over HTTP. A message cannot tell false from absent, so gRPC has no
// such defaults.

import (
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

// setQueryDefaults must precede the parameters of the query, which override it.
func (x *exchange) setQueryDefaults(req proto.Message) {
	if get, ok := req.(*pb.PromptRequest); ok && x.route.fullMethod == graphgrpc.PromptService_GetPrompt_FullMethodName {
		get.Resolve = true
	}
}

// setBodyDefaults completes a request that was decoded from a JSON body.
func setBodyDefaults(body []byte, req proto.Message) {
	add, ok := req.(*pb.AddDatasetItemsRequest)
	if !ok || len(add.Ids) > 0 {
		return
	}
	add.SkipDuplicates = true
	for name, value := range rawjson.Members(body) {
		if name == "skip_duplicates" || name == "skipDuplicates" {
			add.SkipDuplicates = string(value) != "false"
		}
	}
}
