package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Timestamp formats a time in UTC, to the second. It returns "" for nil.
func Timestamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format(time.DateTime) + "Z"
}

// NodeTypeName returns the short name of a node type, such as prompt or tool_invocation.
func NodeTypeName(t pb.NodeType) string {
	return strings.ToLower(strings.TrimPrefix(t.String(), "NODE_TYPE_"))
}

// EdgeTypeName returns the name of an edge type without its prefix.
func EdgeTypeName(t pb.EdgeType) string { return strings.TrimPrefix(t.String(), "EDGE_TYPE_") }

// EventTypeName returns the name of an event type without its prefix.
func EventTypeName(t pb.EventType) string { return strings.TrimPrefix(t.String(), "EVENT_TYPE_") }

// KeyValues formats a map as key=value pairs, sorted by key.
func KeyValues(m map[string]string) string {
	var all []string
	for _, k := range slices.Sorted(maps.Keys(m)) {
		all = append(all, k+"="+m[k])
	}
	return strings.Join(all, "  ")
}

// nodeTime returns the timestamp in a node's record, or else the node's creation time.
func nodeTime(n *pb.Node) *timestamppb.Timestamp {
	return cmp.Or(n.GetPrompt().GetTimestamp(), n.GetResponse().GetTimestamp(), n.GetToolInvocation().GetTimestamp(),
		n.GetRecording().GetDocument().GetRetrievedAt(), n.GetCreatedAt())
}

// summary returns the main content of a node as one string.
func summary(n *pb.Node) string {
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Session:
		return SessionState(d.Session) + "  " + KeyValues(d.Session.GetMetadata())
	case *pb.Node_Prompt:
		return d.Prompt.GetContent()
	case *pb.Node_Response:
		return cmp.Or(d.Response.GetContent(), noText)
	case *pb.Node_ToolInvocation:
		return d.ToolInvocation.GetToolName() + " " + d.ToolInvocation.GetStatus() + "  " + d.ToolInvocation.GetParameters()
	case *pb.Node_Agent:
		return d.Agent.GetName() + "  " + d.Agent.GetStatus()
	case *pb.Node_Template:
		return d.Template.GetName() + " " + d.Template.GetVersion() + "  " + d.Template.GetTemplateText()
	default: // a hidden node
		if m := n.GetRecording().GetMemory(); m != nil {
			return MemoryPath(m.GetNamespace(), m.GetKey()) + "  " + m.GetText() + m.GetJson()
		}
		if s := n.GetRecording().GetSpan(); s != nil {
			return strings.TrimSpace(s.GetKind() + " " + s.GetName())
		}
		return strings.TrimSpace(n.GetRecording().GetDocument().GetSource() + n.GetRecording().GetRole() + n.GetRecording().GetEntry().GetRole() +
			"  " + n.GetRecording().GetText())
	}
}

// noText is shown for an empty response, such as one that only calls tools.
const noText = "(no text)"

// SessionState returns "active", "closed" or "archived". The server marks an archived session only by a metadata key.
func SessionState(s *pb.Session) string {
	if s.GetIsActive() {
		return "active"
	}
	if s.GetMetadata()[graph.ArchiveKey] != "" {
		return "archived"
	}
	return "closed"
}

// NodeTable formats nodes as a table, one row each.
func NodeTable(nodes []*pb.Node) string {
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		rows = append(rows, []string{n.GetId(), NodeTypeName(n.GetType()), Timestamp(nodeTime(n)), summary(n)})
	}
	return Table([]string{"id", "type", "time", "content"}, rows)
}

// NodeLine formats a node as one line of at most width columns.
func NodeLine(n *pb.Node, width int) string {
	line := fmt.Sprintf("%-36s  %-15s  %-20s  %s",
		Sanitize(n.GetId()), NodeTypeName(n.GetType()), Timestamp(nodeTime(n)), oneLine(summary(n)))
	return Truncate(line, width)
}

// NodeFields formats all fields of a node.
func NodeFields(n *pb.Node) string {
	pairs := []string{
		"id", n.GetId(), "type", NodeTypeName(n.GetType()), "session", n.GetSessionId(),
		"created", Timestamp(n.GetCreatedAt()), "written by", n.GetWrittenBy(),
	}
	if n.GetRevision() > 0 {
		pairs = append(pairs, "revision", strconv.FormatUint(n.GetRevision(), 10))
	}
	switch d := n.GetNodeData().(type) {
	case *pb.Node_Session:
		pairs = append(pairs, "state", SessionState(d.Session), "updated", Timestamp(d.Session.GetUpdatedAt()),
			"metadata", KeyValues(d.Session.GetMetadata()))
	case *pb.Node_Prompt:
		m := d.Prompt.GetMetadata()
		pairs = append(pairs, "time", Timestamp(d.Prompt.GetTimestamp()), "model", m.GetModel(),
			"temperature", fmt.Sprintf("%g", m.GetTemperature()),
			"tools", strings.Join(m.GetToolsAvailable(), ", "), "custom", KeyValues(m.GetCustom()),
			"content", d.Prompt.GetContent())
	case *pb.Node_Response:
		m := d.Response.GetMetadata()
		pairs = append(pairs, "prompt", d.Response.GetPromptId(), "time", Timestamp(d.Response.GetTimestamp()),
			"model", m.GetModel(),
			"finish reason", m.GetFinishReason(), "latency", millis(m.GetLatencyMs()),
			"tokens", tokens(d.Response.GetTokenUsage()),
			"custom", KeyValues(m.GetCustom()), "content", d.Response.GetContent())
	case *pb.Node_ToolInvocation:
		v := d.ToolInvocation
		pairs = append(pairs, "response", v.GetResponseId(), "time", Timestamp(v.GetTimestamp()),
			"tool", v.GetToolName(), "status", v.GetStatus(),
			"duration", millis(v.GetDurationMs()), "retries", strconv.Itoa(int(v.GetRetryCount())),
			"metadata", KeyValues(v.GetMetadata()),
			"parameters", v.GetParameters(), "result", v.GetResult(), "error", v.GetError())
	case *pb.Node_Agent:
		a := d.Agent
		pairs = append(pairs, "name", a.GetName(), "role", a.GetRole(), "status", a.GetStatus(),
			"capabilities", strings.Join(a.GetCapabilities(), ", "), "metadata", KeyValues(a.GetMetadata()))
	case *pb.Node_Template:
		pairs = append(pairs, TemplatePairs(d.Template)...)
	}
	if m := n.GetRecording().GetMemory(); m != nil {
		return Memory(m)
	}
	if d := n.GetRecording().GetDocument(); d != nil {
		pairs = append(pairs, "document id", d.GetId(), "source", d.GetSource(), "text", n.GetRecording().GetText())
	}
	if s := n.GetRecording().GetSpan(); s != nil {
		pairs = append(pairs, "trace", s.GetTraceId(), "span", s.GetSpanId(), "name", s.GetName())
	}
	return Fields(pairs...)
}

// TemplatePairs returns the fields of a template as alternating names and values, for [Fields].
func TemplatePairs(t *pb.TemplateNode) []string {
	var variables []string
	for _, v := range t.GetVariables() {
		name := v.GetName()
		if v.GetRequired() {
			name += " (required)"
		}
		variables = append(variables, name)
	}
	return []string{"name", t.GetName(), "version", t.GetVersion(), "used", strconv.FormatInt(t.GetUsageCount(), 10),
		"variables", strings.Join(variables, ", "), "metadata", KeyValues(t.GetMetadata()), "text", t.GetTemplateText()}
}

// millis formats a duration given in milliseconds. It returns "" for 0, which means unknown.
func millis(ms int64) string {
	if ms == 0 {
		return ""
	}
	return (time.Duration(min(ms, int64(1<<62)/int64(time.Millisecond))) * time.Millisecond).String()
}

// tokens formats token usage. It returns "" if all counts are 0, which means unknown.
func tokens(u *pb.TokenUsage) string {
	if u.GetTotalTokens() == 0 && u.GetPromptTokens() == 0 && u.GetCompletionTokens() == 0 {
		return ""
	}
	return fmt.Sprintf("%d (%d in, %d out)", u.GetTotalTokens(), u.GetPromptTokens(), u.GetCompletionTokens())
}
