package stored

import (
	"maps"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The metadata entry that marks a private session.
const (
	MemoryMetadata = "memory"
	MemoryOff      = "off"
)

// IsPrivate reports whether a session, which may be nil, is a private chat: its calls are recorded, but neither they nor
// the facts that came from them may reach a model.
func IsPrivate(s *pb.Session) bool { return HasPrivateMark(s.GetMetadata()) }

// HasPrivateMark reports whether metadata marks its session as private.
func HasPrivateMark(metadata map[string]string) bool { return IsMemoryOff(metadata[MemoryMetadata]) }

// IsMemoryOff reports whether a value of MemoryMetadata is the mark. Senders that pass a boolean write "false".
func IsMemoryOff(value string) bool {
	return strings.EqualFold(value, MemoryOff) || strings.EqualFold(value, "false")
}

// WithPrivateMark returns a copy of metadata, which may be nil, that has the mark.
func WithPrivateMark(metadata map[string]string) map[string]string {
	marked := map[string]string{}
	maps.Copy(marked, metadata)
	if !HasPrivateMark(marked) {
		marked[MemoryMetadata] = MemoryOff
	}
	return marked
}

// PrivateMarkOf returns new metadata with only the mark that some metadata has, or nil if that has none.
func PrivateMarkOf(metadata map[string]string) map[string]string {
	if !HasPrivateMark(metadata) {
		return nil
	}
	return map[string]string{MemoryMetadata: metadata[MemoryMetadata]}
}
