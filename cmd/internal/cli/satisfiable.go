package cli

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	sessionNode  = pb.NodeType_NODE_TYPE_SESSION
	promptNode   = pb.NodeType_NODE_TYPE_PROMPT
	responseNode = pb.NodeType_NODE_TYPE_RESPONSE
	toolNode     = pb.NodeType_NODE_TYPE_TOOL_INVOCATION
	agentNode    = pb.NodeType_NODE_TYPE_AGENT
	templateNode = pb.NodeType_NODE_TYPE_TEMPLATE
)

// filterTypes lists the node types that have the field of each filter key.
var filterTypes = map[string][]pb.NodeType{
	"model": {promptNode, responseNode}, "content": {promptNode, responseNode}, "custom.": {promptNode, responseNode},
	"finish_reason": {responseNode}, "latency_ms": {responseNode}, "total_tokens": {responseNode},
	"tool_name": {toolNode}, "duration_ms": {toolNode}, "status": {toolNode, agentNode},
	"role": {agentNode}, "name": {agentNode, templateNode}, "version": {templateNode},
	"metadata.": {sessionNode, toolNode, agentNode, templateNode},
}

var (
	ToolStatuses  = []string{"pending", "running", "success", "failed"}
	AgentStatuses = []string{"idle", "active", "busy", "paused", "terminated", "inactive"}
)

// CheckSatisfiable refuses conditions that no node can match, whatever the graph holds. The API answers them with an
// empty page, which a person would read as "there are none". Unknown keys and malformed numbers are left to the server.
// Without types, all are possible. inSessions is true if only nodes of some sessions are selected.
func CheckSatisfiable(possible []pb.NodeType, filters map[string]string, inSessions bool) error {
	if len(possible) == 0 {
		possible = []pb.NodeType{sessionNode, promptNode, responseNode, toolNode, agentNode, templateNode}
	}
	narrow := func(condition string, types []pb.NodeType) error {
		both := slices.DeleteFunc(slices.Clone(possible), func(t pb.NodeType) bool { return !slices.Contains(types, t) })
		if len(both) == 0 {
			return Usagef("no node can match: %s applies to the type %s, but the other conditions select %s",
				condition, typeNames(types), typeNames(possible))
		}
		possible = both
		return nil
	}
	// The types after template, such as message and span, are left to the server.
	if inSessions && slices.Max(possible) <= templateNode {
		if err := narrow("--session or --user", []pb.NodeType{sessionNode, promptNode, responseNode, toolNode}); err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(filters)) {
		types, err := typesMatching(key, filters[key])
		if err == nil && types != nil {
			err = narrow("--filter "+key, types)
		}
		if err != nil {
			return err
		}
	}
	for _, key := range []string{"latency_ms", "duration_ms", "total_tokens"} {
		if emptyRange(filters, key) {
			return Usagef("no node can match: no whole number of 0 or more satisfies the filters on %s", key)
		}
	}
	return nil
}

// typesMatching returns the node types that a filter can match, or nil for an unknown key.
func typesMatching(key, value string) ([]pb.NodeType, error) {
	if prefix, name, ok := strings.Cut(key, "."); ok {
		if name == "" {
			return nil, Usagef("--filter %s: the key after the dot is missing", key)
		}
		return filterTypes[prefix+"."], nil
	}
	switch types := filterTypes[strings.TrimRight(key, "<>")]; {
	case types != nil && value == "" && key != "content":
		return nil, Usagef("--filter %s: the value is empty, which matches no node", key)
	case key != "status":
		return types, nil
	case slices.Contains(ToolStatuses, strings.ToLower(value)):
		return []pb.NodeType{toolNode}, nil
	case slices.Contains(AgentStatuses, strings.ToLower(value)):
		return []pb.NodeType{agentNode}, nil
	}
	return nil, Usagef("--filter status=%q is unknown; tool calls have %s; agents have %s",
		value, strings.Join(ToolStatuses, ", "), strings.Join(AgentStatuses, ", "))
}

// emptyRange reports whether key=N, key>N and key<N together exclude every non-negative integer.
func emptyRange(filters map[string]string, key string) bool {
	above, atMost := int64(-1), int64(math.MaxInt64)
	if n, err := strconv.ParseInt(filters[key], 10, 64); err == nil {
		above, atMost = max(n, 0)-1, n
	}
	if n, err := strconv.ParseInt(filters[key+">"], 10, 64); err == nil {
		above = max(above, n)
	}
	if n, err := strconv.ParseInt(filters[key+"<"], 10, 64); err == nil {
		atMost = min(atMost, max(n, 0)-1)
	}
	return above >= atMost
}

func typeNames(types []pb.NodeType) string {
	var names []string
	for _, t := range types {
		names = append(names, render.NodeTypeName(t))
	}
	return strings.Join(names, " or ")
}
