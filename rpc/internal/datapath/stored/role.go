package stored

import pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"

// The entry of a call's metadata that marks the call as the application's own: no user wrote its prompt.
const (
	RoleMetadata    = "memory_graph.role"
	ApplicationRole = "application"
)

// HasApplicationMark reports whether a node is the response of a call that is marked as the application's own.
func HasApplicationMark(n *pb.Node) bool {
	return n.GetResponse().GetMetadata().GetCustom()[RoleMetadata] == ApplicationRole
}
