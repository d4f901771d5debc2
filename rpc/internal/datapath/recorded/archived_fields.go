package recorded

// This file lists what the nodes and edges of an archived session keep. A field that it does not name is only in the archive.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/truncate"
)

const (
	// maxLabelBytes bounds a value that is kept as a label. A longer value is likely to be a message.
	maxLabelBytes = 256
	// keptErrorRunes is the length of the prefix of an error that decides its group.
	keptErrorRunes = 4096
	// keptDigestBytes is enough to distinguish the few calls that share an id, and the messages of one conversation.
	keptDigestBytes = 4
)

var (
	keptAttributes = []string{
		"user.id", "session.id", "langfuse.user.id", "langfuse.session.id", "langfuse.trace.name", "langfuse.trace.public",
		"langfuse.environment", "langfuse.release", "langfuse.version", ObservationPrefix + "type", ObservationPrefix + "level",
		ObservationPrefix + "prompt.name", ObservationPrefix + "prompt.version", ObservationPrefix + "model.name", ObservationPrefix + "usage_details",
		ObservationPrefix + "cost_details", ObservationPrefix + "completion_start_time",
	}
	keptProperties = []string{"context_type", "relevance_score", "chunk_id", "template_version", "priority"}
)

// only returns the entries with some keys.
func only(entries map[string]string, keys ...string) map[string]string {
	kept := map[string]string{}
	for _, key := range keys {
		if value, ok := entries[key]; ok {
			kept[key] = truncate.Bytes(value, MaxDocumentNameBytes)
		}
	}
	return kept
}

func keptError(text string) string { return fmt.Sprintf("%.*s", keptErrorRunes, text) }

// KeptDigest returns the part of a keyed digest that remnants keep.
func KeptDigest(digest []byte) []byte { return digest[:min(len(digest), keptDigestBytes)] }

// KeptNode returns the remnants of a node, without lookup keys.
func KeptNode(n *pb.Node) *pb.Node {
	r := cmp.Or(n.Recording, &pb.Recording{})
	kept := &pb.Node{Id: n.Id, Type: n.Type, CreatedAt: n.CreatedAt, Recording: &pb.Recording{
		Archived: &pb.ArchivedNode{}, Unstated: r.Unstated, Changed: r.Changed, Refused: r.Refused, Inferred: r.Inferred,
		ToolInvocationIds: r.ToolInvocationIds, TraceId: r.TraceId, SpanId: r.SpanId, Role: r.Role, Name: r.Name,
		Document: r.Document, Recalled: r.Recalled, Call: KeptCall(r.Call), Folded: r.Folded, Outcome: r.Outcome,
	}}
	switch n.Type {
	case stored.PromptType:
		p := n.GetPrompt()
		kept.NodeData = &pb.Node_Prompt{Prompt: &pb.PromptNode{Timestamp: p.Timestamp, Metadata: &pb.PromptMetadata{
			Model: p.Metadata.GetModel(), Custom: only(p.Metadata.GetCustom(), stored.NameMetadata, "synthetic"),
		}}}
	case stored.ResponseType:
		kept.NodeData = &pb.Node_Response{Response: keptResponse(n)}
		if n.GetResponse().Content == "" { // see stored.HasAnswer
			kept.Recording.Unstated = append(slices.Clip(r.Unstated), stored.ContentField)
		}
	case stored.ToolType:
		t := n.GetToolInvocation()
		kept.NodeData = &pb.Node_ToolInvocation{ToolInvocation: &pb.ToolInvocationNode{
			ResponseId: t.ResponseId, ToolName: t.ToolName, Status: t.Status, DurationMs: t.DurationMs, Timestamp: t.Timestamp,
			Error: new(keptError(stored.ToolError(n))), RetryCount: t.RetryCount,
		}}
	case stored.EntryType:
		kept.Recording.Entry = &pb.ContextEntry{
			ParentId: r.Entry.ParentId, NodeId: r.Entry.NodeId, Role: r.Entry.Role, Digest: KeptDigest(r.Entry.Digest),
		}
	case stored.SpanType:
		kept.Recording.Span = keptSpan(r.Span)
		if r.Span.Kind != "embedding" && r.Span.Kind != "reranker" && r.Name == "" { // only calls and runs are shown with their node id
			kept.Id = ""
		}
	case stored.ScoreType:
		kept.Id = ""
		kept.Recording.Kind = &pb.Recording_Score{Score: keptScore(r.GetScore())}
	}
	return kept
}

func keptResponse(n *pb.Node) *pb.ResponseNode {
	r := n.GetResponse()
	kept := &pb.ResponseNode{PromptId: r.PromptId, Timestamp: r.Timestamp, TokenUsage: r.TokenUsage, Metadata: proto.CloneOf(r.Metadata)}
	// An importer puts reasoning, and the fields that it does not know, into the metadata.
	maps.DeleteFunc(kept.Metadata.GetCustom(), func(key, value string) bool {
		mayBeText := key == "thinking" || len(value) > maxLabelBytes
		isImported := stored.Call(n) == nil || IsFromChat(n)
		return isImported && key != stored.ErrorMetadata && mayBeText
	})
	return kept
}

// KeptCall returns the remnants of a call, which may be nil.
func KeptCall(c *pb.ModelCall) *pb.ModelCall {
	if c == nil {
		return nil
	}
	kept := &pb.ModelCall{
		CallId: c.CallId, Service: c.Service, TraceId: c.TraceId, SpanId: c.SpanId, Choice: c.Choice, Failed: c.Failed,
		Context: c.Context, Partial: c.Partial, ToolsEntryId: c.ToolsEntryId, AgentId: c.AgentId, MemoryIds: c.MemoryIds,
		Documents: c.Documents, Labels: c.Labels, PromptName: c.PromptName, PromptVersion: c.PromptVersion,
		StartTime: c.StartTime, TimeToFirstTokenMs: c.TimeToFirstTokenMs, ArrivedAt: c.ArrivedAt, Aside: c.Aside,
		Cost: c.Cost, ServiceTier: c.ServiceTier, Host: c.Host, HourCacheTokens: c.HourCacheTokens, WebSearches: c.WebSearches,
		Media: c.Media,
	}
	if c.ServiceIndexed {
		kept.ServiceIndexed = true
		kept.RequestedModel = c.RequestedModel
	}
	if c.CallId != "" {
		kept.InputDigest = KeptDigest(c.InputDigest)
		kept.OutputDigest = KeptDigest(c.OutputDigest)
	}
	if breakpoints := c.Sent.GetBreakpoints(); len(breakpoints) > 0 { // their lifetimes decide a price
		kept.Sent = &pb.SentRequest{Breakpoints: breakpoints}
	}
	return kept
}

func keptSpan(s *pb.StoredSpan) *pb.StoredSpan {
	return &pb.StoredSpan{
		TraceId: s.TraceId, SpanId: s.SpanId, ParentSpanId: s.ParentSpanId, Name: s.Name, Kind: s.Kind,
		StartTime: s.StartTime, EndTime: s.EndTime, Failed: s.Failed, Error: keptError(s.Error), Documents: s.Documents,
		Labels: s.Labels, Agent: s.Agent, Model: s.Model, TokenUsage: s.TokenUsage, Host: s.Host, Service: s.Service,
		Outcome: s.Outcome, SentStatus: s.SentStatus, TimedOut: s.TimedOut, TraceEvent: s.TraceEvent,
		Attributes:     only(s.Attributes, keptAttributes...),
		JsonAttributes: slices.DeleteFunc(slices.Clone(s.JsonAttributes), func(key string) bool { return !slices.Contains(keptAttributes, key) }),
	}
}

func keptScore(s *pb.StoredScore) *pb.StoredScore {
	kept := proto.CloneOf(s)
	kept.Comment = ""
	kept.Metadata = ""
	if judge, isJudged := JudgeOf(s); isJudged {
		encoded, _ := json.Marshal(judge) // a string and a number always encode
		kept.Metadata = string(encoded)
	}
	if strings.EqualFold(s.DataType, "correction") || len(s.Text) > maxLabelBytes {
		kept.Text = ""
	}
	return kept
}

// KeptEdge returns the remnants of an edge.
func KeptEdge(e *pb.Edge) *pb.Edge {
	return &pb.Edge{Type: e.Type, FromNodeId: e.FromNodeId, ToNodeId: e.ToNodeId, Properties: only(e.Properties, keptProperties...)}
}
