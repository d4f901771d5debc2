package recorded

// This file has the lookup keys of calls and spans. They are stored, so none may change.

import (
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/tally"
)

// CallKey finds a response by the provider's id of its call.
func CallKey(id string, choice int) []byte { return stored.PlainKey("call", id, strconv.Itoa(choice)) }

// AsideKey returns the lookup key of the asides that were made about a response. They have it from feature level 9 on.
func AsideKey(responseID string) []byte { return stored.PlainKey("asides about", responseID) }

// TraceKey finds the responses of a trace.
func TraceKey(id string) []byte { return stored.PlainKey("trace", id) }

// ChoiceKey finds a response by the span of its call.
func ChoiceKey(traceID, spanID string, choice int) []byte {
	return stored.PlainKey("span", traceID, spanID, strconv.Itoa(choice))
}

// IncompleteKey finds the marks of an incomplete trace. It derives from the key of the trace's spans, so that the
// deletion of their session finds the marks.
func IncompleteKey(traceID string) []byte { return graph.PendingKey(TraceSpansKey(traceID)) }

// AnyIncompleteKey is a key of every mark of an incomplete trace. While no mark exists, it saves a lookup for each trace.
func AnyIncompleteKey() []byte { return stored.PlainKey("incomplete traces") }

// SpanKeys returns the lookup keys of a span.
func SpanKeys(s *pb.StoredSpan) [][]byte {
	keys := [][]byte{
		SpanKey(s.TraceId, s.SpanId), TraceSpansKey(s.TraceId), BelowKey(s.TraceId, s.ParentSpanId),
		startKey(s.TraceId, s.StartTime.AsTime().UnixNano()),
	}
	if len(s.Documents) > 0 {
		keys = append(keys, retrievalsKey(s.TraceId))
	}
	if s.FieldTimes != nil || s.Attributes[ObservationPrefix+"type"] != "" {
		keys = append(keys, ObservationKey(s.SpanId))
	}
	if s.NoContent {
		keys = append(keys, noContentKey(s.TraceId))
	}
	return keys
}

// SpanKey finds a stored span.
func SpanKey(traceID, spanID string) []byte { return stored.PlainKey("kept span", traceID, spanID) }

// TraceSpansKey finds the spans of a trace. It begins like the key of the trace's responses, so that the mark of an
// erased trace finds both.
func TraceSpansKey(traceID string) []byte {
	return slices.Concat(TraceMark(traceID), stored.PlainKey("spans", traceID)[:graph.LookupKeyBytes-MarkBytes])
}

// startPrefixBytes is the length of the prefix that the start keys of a trace share. Readers compare the trace id too.
const startPrefixBytes = 8

// startKey sorts the spans of a trace by descending start.
func startKey(traceID string, start int64) []byte {
	prefix := stored.PlainKey("spans by start", traceID)[:startPrefixBytes]
	return binary.BigEndian.AppendUint64(prefix, ^uint64(max(start, 0)))
}

// BelowKey finds the spans directly below a parent span.
func BelowKey(traceID, parentID string) []byte {
	return stored.PlainKey("spans below", traceID, parentID)
}

func retrievalsKey(traceID string) []byte { return stored.PlainKey("retrievals", traceID) }

func noContentKey(traceID string) []byte { return stored.PlainKey("calls without content", traceID) }

// SpanReference refers to a kept span without its ids, which a Langfuse client may choose freely.
func SpanReference(traceID, spanID string) *tally.Reference {
	return &tally.Reference{SpanKey: SpanKey(traceID, spanID)}
}

// ExecutionKey finds a tool invocation by the span of its execution.
func ExecutionKey(traceID, spanID string) []byte {
	return stored.PlainKey("execution", traceID, spanID)
}

// ObservationPrefix begins the attributes of Langfuse's convention, the only one with updates.
const ObservationPrefix = "langfuse.observation."

// ObservationKey returns the lookup key of the spans with an id that a Langfuse SDK sent. Its API names them without their trace.
func ObservationKey(spanID string) []byte { return stored.PlainKey("observation", spanID) }
