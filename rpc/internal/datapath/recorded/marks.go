package recorded

import (
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// MarkBytes is the length of a mark. Receipts list marks, so it may not change. The mark of an id is the beginning of
// its lookup key, by which a restored graph finds the records with that id.
const MarkBytes = 8

// ReasonErased refuses a write that would bring back erased data.
const ReasonErased = "SESSION_ERASED"

// ReasonMemoryDeleted refuses the import of a memory that was deleted or forgotten.
const ReasonMemoryDeleted = "MEMORY_DELETED"

// CallMark returns the mark of a call id.
func CallMark(callID string) []byte { return CallKey(callID, 0)[:MarkBytes] }

// TraceMark returns the mark of a trace.
func TraceMark(traceID string) []byte { return TraceKey(traceID)[:MarkBytes] }

// NodeMark returns the mark of the id of a session, response or turn, by which a score may name it.
func NodeMark(id string) []byte {
	return stored.PlainKey("erased node", strings.ToLower(id))[:MarkBytes]
}

// RecordMark returns the mark of the id of a record outside sessions.
func RecordMark(id string) []byte { return stored.PlainKey("memory", id)[:MarkBytes] }

// HistoryRoot is the first element of the namespaces in which the OpenAI Agents SDK keeps its histories.
const HistoryRoot = "openai-agents"

// IsHistoryItem reports whether a memory belongs to a history.
func IsHistoryItem(m *pb.Memory) bool {
	return len(m.GetNamespace()) >= 2 && m.Namespace[0] == HistoryRoot
}

// MemoryMark returns the mark of the namespace and the key of a memory. The items of a history share one.
func MemoryMark(d subject.Digester, m *pb.Memory) []byte {
	key := m.Key
	if IsHistoryItem(m) {
		key = ""
	}
	return d.Sum("removed memory", append([]string{key}, m.Namespace...)...)[:MarkBytes]
}

// IDMarks returns the marks that an id has as that of a record, a response, a call or a trace.
func IDMarks(id string) [][]byte {
	return [][]byte{RecordMark(id), NodeMark(id), CallMark(id), TraceMark(id), TraceMark(strings.ToLower(id))}
}

// KeyMarks returns the marks of the key of a session.
func KeyMarks(session *pb.Node) (marks [][]byte) {
	for _, key := range session.GetRecording().GetSessionKeys() {
		marks = append(marks, key[:MarkBytes])
	}
	return marks
}

// TaskMark returns the mark of a trace or a call id of an experiment on an erased item. It holds for any session and date.
func TaskMark(id string) []byte {
	return stored.PlainKey("erased task", strings.ToLower(id))[:MarkBytes]
}

// UserMark returns the mark of the digest of a user who had an erased session.
func UserMark(digest string) []byte { return stored.PlainKey("erased user", digest)[:MarkBytes] }

// UnnamedMark returns the mark of a trace whose erased session had no user.
func UnnamedMark(traceID string) []byte {
	return stored.PlainKey("erased without user", traceID)[:MarkBytes]
}

// SubjectMark returns the mark of a metadata entry.
func SubjectMark(d subject.Digester, key, value string) []byte {
	return d.Sum("erased subject", key, value)[:MarkBytes]
}

// SpanMark returns the mark of the span of a response, or nil.
func SpanMark(n *pb.Node) []byte {
	c := n.GetRecording().GetCall()
	if c.GetSpanId() == "" {
		return nil
	}
	return ChoiceKey(c.TraceId, c.SpanId, int(c.Choice))[:MarkBytes]
}

// Marks returns the marks by which a later report of a response, a tool invocation or a span is recognized.
func Marks(n *pb.Node) (marks [][]byte) {
	c := n.GetRecording().GetCall()
	keys := n.GetRecording().GetKeys()
	if id := stored.TraceID(n); id != "" {
		marks = append(marks, TraceMark(id))
	}
	if c.GetSpanId() != "" {
		marks = append(marks, SpanMark(n))
	}
	if c.GetCallId() != "" {
		marks = append(marks, CallMark(c.CallId))
	}
	lacksIDs := c != nil && c.SpanId+c.CallId == ""
	if lacksIDs && len(keys) > 0 && len(keys[0]) > MarkBytes { // the key of its content
		marks = append(marks, keys[0][:MarkBytes])
	}
	return marks
}
