package graph

import (
	"encoding/json"
	"strconv"
	"time"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// EventPayload renders the JSON of an event: ids, types and times always, and the detail of its record while that exists.
func EventPayload(e *logpb.StoredEvent) string {
	o := object{json: make([]byte, 0, payloadBytes)}
	switch e.Type {
	case pb.EventType_EVENT_TYPE_SESSION_CREATED, pb.EventType_EVENT_TYPE_SESSION_CLOSED:
		o.text("session_id", e.SessionId)
		o.metadata(e.Detail)
		if e.Reason != "" {
			o.text("reason", e.Reason)
		}
	case pb.EventType_EVENT_TYPE_SESSION_ARCHIVED, pb.EventType_EVENT_TYPE_SESSION_RESTORED:
		o.text("session_id", e.SessionId)
		o.text(ArchiveKey, e.Reason)
		o.text("timestamp", formatTime(e.Instant))
	case pb.EventType_EVENT_TYPE_EDGE_CREATED, pb.EventType_EVENT_TYPE_EDGE_DELETED:
		o.text("edge_id", e.EdgeId)
		o.text("edge_type", e.EdgeType.String())
		o.text("from", e.FromNodeId)
		o.text("to", e.ToNodeId)
		o.text("session_id", e.SessionId)
		o.text("timestamp", formatTime(e.Instant))
	default:
		o.text("node_id", e.NodeId)
		o.text("node_type", e.NodeType.String())
		o.text("session_id", e.SessionId)
		o.text("timestamp", formatTime(e.Instant))
		o.detail(e.NodeType, e.Detail)
		o.optional("reason", e.Reason)
		o.ids(e.Ids)
	}
	return string(append(o.json, '}'))
}

// Refresh updates an event to match a view. It redacts the detail of a deleted record, so that a deletion applies to
// the feed as soon as it is acknowledged, even if no sweep has reached the event. It also adds the metadata of a closed
// session to its SESSION_CLOSED event, as long as the session exists.
func Refresh(v View, e *logpb.StoredEvent) error {
	ended := e.Type == pb.EventType_EVENT_TYPE_SESSION_CLOSED && e.Reason == reasonClosed
	if e.Detail == nil && !ended {
		return nil
	}
	id := e.NodeId
	if id == "" {
		id = e.SessionId
	}
	rec, ok, err := v.NodeByID(id)
	if err != nil || !ok {
		e.Detail = nil
		return err
	}
	if ended {
		n, err := rec.Node()
		if err != nil {
			return err
		}
		e.Detail = &logpb.EventDetail{Metadata: n.GetSession().GetMetadata()}
	}
	return nil
}

func formatTime(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339Nano) }

// payloadBytes is the initial buffer capacity, enough for most payloads.
const payloadBytes = 320

// An object is a JSON object under construction; its members keep the order in which they are added.
type object struct{ json []byte }

func (o *object) raw(key string, value []byte) {
	o.key(key)
	o.json = append(o.json, value...)
}

// key starts a member. Keys are constants that need no escaping.
func (o *object) key(key string) {
	sep := byte(',')
	if len(o.json) == 0 {
		sep = '{'
	}
	o.json = append(o.json, sep, '"')
	o.json = append(o.json, key...)
	o.json = append(o.json, '"', ':')
}

// text adds a string member. Most values are ids and names, which need no escaping.
func (o *object) text(key, value string) {
	if !plain(value) {
		o.raw(key, quote(value))
		return
	}
	o.key(key)
	o.json = append(o.json, '"')
	o.json = append(o.json, value...)
	o.json = append(o.json, '"')
}

// optional adds a string member unless it is empty.
func (o *object) optional(key, value string) {
	if value != "" {
		o.text(key, value)
	}
}

// plain reports whether s needs no escaping in JSON, including HTML-safe escaping.
func plain(s string) bool {
	for i := range len(s) {
		switch c := s[i]; {
		case c < ' ', c > '~', c == '"', c == '\\', c == '<', c == '>', c == '&':
			return false
		}
	}
	return true
}

func (o *object) number(key string, n int64) { o.raw(key, strconv.AppendInt(nil, n, 10)) }

func quote(s string) []byte {
	b, err := json.Marshal(s)
	if err != nil {
		panic("graph: a string is no JSON: " + err.Error())
	}
	return b
}

func (o *object) metadata(d *logpb.EventDetail) {
	b, err := json.Marshal(d.GetMetadata())
	if err != nil || len(d.GetMetadata()) == 0 {
		b = []byte("{}")
	}
	o.raw("metadata", b)
}

func (o *object) detail(t pb.NodeType, d *logpb.EventDetail) {
	if d == nil {
		return
	}
	switch t {
	case prompt:
		o.number("content_length", d.ContentLength)
		o.text("model", d.Model)
	case response:
		o.text("prompt_id", d.PromptId)
		o.number("content_length", d.ContentLength)
		usage := object{}
		usage.number("prompt_tokens", d.GetTokenUsage().GetPromptTokens())
		usage.number("completion_tokens", d.GetTokenUsage().GetCompletionTokens())
		usage.number("total_tokens", d.GetTokenUsage().GetTotalTokens())
		o.raw("tokens_used", append(usage.json, '}'))
		o.number("latency_ms", d.LatencyMs)
	case tool:
		o.text("tool_name", d.ToolName)
		o.text("status", d.Status)
		o.number("duration_ms", d.DurationMs)
	}
}

func (o *object) ids(ids *logpb.EventIDs) {
	if ids == nil {
		return
	}
	o.optional("supersedes", ids.Supersedes)
	o.optional("score_id", ids.ScoreId)
	o.optional("response_id", ids.ResponseId)
	o.optional("trace_id", ids.TraceId)
	o.optional("span_id", ids.SpanId)
	o.optional("run_id", ids.RunId)
	if ids.Label != "" {
		o.text("prompt_name", ids.PromptName)
		o.text("label", ids.Label)
		o.number("from_version", int64(ids.FromVersion))
		o.number("to_version", int64(ids.ToVersion))
	}
}
