package recorded

import (
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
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

// AddFileNames lists the names and titles of a message's files in the metadata of its prompt, response or tool
// invocation, so that search need not read the files. Call it before the plugins run. A name that does not fit is left
// out, because a plugin might not recognize a part of it.
func AddFileNames(n *pb.Node, m message.Message) {
	const maxBytes = 4096
	names := ""
	for _, p := range m.Parts {
		for _, name := range []string{p.ShownFilename(), p.Title} {
			if name != "" && len(names)+len(name) < maxBytes {
				names += name + "\n"
			}
		}
	}
	if names == "" {
		return
	}
	var metadata *map[string]string
	switch d := n.NodeData.(type) {
	case *pb.Node_Prompt:
		metadata = &d.Prompt.Metadata.Custom
	case *pb.Node_Response:
		metadata = &d.Response.Metadata.Custom
	default:
		metadata = &n.GetToolInvocation().Metadata
	}
	entries := map[string]string{}
	maps.Copy(entries, *metadata)
	AddMissing(entries, map[string]string{stored.FileNamesMetadata: strings.TrimSuffix(names, "\n")})
	*metadata = entries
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
