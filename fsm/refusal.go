package fsm

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// refuseMissing returns the refusal that a command carries, so that apply stores it under the command's request id.
func refuseMissing(r *logpb.RefuseMissing) error {
	return &graph.Error{Kind: graph.NotFound, Message: r.Message, ResourceType: r.ResourceType, ResourceName: r.ResourceName}
}
