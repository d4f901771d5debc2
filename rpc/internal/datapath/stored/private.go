package stored

import (
	"maps"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The metadata entry that marks a private session.
const (
	MemoryMetadata = "memory"
	MemoryOff      = "off"
)

// IsPrivateChat reports whether a session is a private chat: its calls are recorded, but neither they nor the facts that
// came from them may reach a model. session is nil if the session with that id has been deleted.
func IsPrivateChat(v graph.View, id string, session *pb.Session) (bool, error) {
	if IsPrivate(session) {
		return true, nil
	}
	for _, err := range v.Lookup(0, PrivateKey(id)) {
		return true, err
	}
	return false, nil
}

// PrivateKey is the key of the marker that marks a session which could not be changed when its mark arrived.
func PrivateKey(sessionID string) []byte { return PlainKey("private", sessionID) }

// IsPrivate reports whether a session, which may be nil, has the mark in its own metadata.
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
