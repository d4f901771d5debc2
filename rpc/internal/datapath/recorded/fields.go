package recorded

import (
	"maps"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The fields that hold a default until a report states them.
const (
	ModelField       = "model"
	TemperatureField = "temperature"
	FinishField      = "finish_reason"
	UsageField       = "token_usage"
	LatencyField     = "latency_ms"
	// TimeField is unstated only for resent history whose original was not found.
	TimeField = "timestamp"
	// InputField is unstated for a call whose input is inferred from an imported chat.
	InputField = "input"
)

// IsFromChat reports whether the input of a response's call is inferred from an imported chat.
func IsFromChat(n *pb.Node) bool { return slices.Contains(n.GetRecording().GetUnstated(), InputField) }

// MarkStated removes a field from those that the caller did not state, and reports whether it was among them.
func MarkStated(n *pb.Node, field string) bool {
	i := slices.Index(n.Recording.Unstated, field)
	if i >= 0 {
		n.Recording.Unstated = slices.Delete(n.Recording.Unstated, i, i+1)
	}
	return i >= 0
}

// TotalTokens returns the token count of a response, which may be nil.
func TotalTokens(n *pb.Node) int64 { return n.GetResponse().GetTokenUsage().GetTotalTokens() }

// AddCustom adds custom metadata to a response under the keys that it lacks.
func AddCustom(n *pb.Node, entries map[string]string) {
	if metadata := n.GetResponse().Metadata; len(entries) > 0 {
		custom := map[string]string{}
		maps.Copy(custom, metadata.Custom)
		AddMissing(custom, entries)
		metadata.Custom = custom
	}
}

// MarkAsApplications gives a response the mark of the application's own call, in place of any other role.
func MarkAsApplications(n *pb.Node) {
	metadata := n.GetResponse().Metadata
	custom := map[string]string{stored.RoleMetadata: stored.ApplicationRole}
	AddMissing(custom, metadata.Custom)
	metadata.Custom = custom
}

// MarkChanged notes that a field of a node differs from what the model saw.
func MarkChanged(n *pb.Node, field string) {
	if r := n.Recording; !slices.Contains(r.Changed, field) {
		r.Changed = append(r.Changed, field)
	}
}

// AddMissing copies each entry of from whose key is missing in to, as far as the limits of metadata allow.
func AddMissing(to, from map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(from)) {
		if _, has := to[key]; !has {
			to[key] = from[key]
			if graph.CheckMetadata("", to) != nil {
				delete(to, key)
			}
		}
	}
}
