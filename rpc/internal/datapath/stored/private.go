package stored

import (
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

// HasPrivateMark reports whether metadata marks its session as private. Senders that pass a boolean write "false".
func HasPrivateMark(metadata map[string]string) bool {
	value := metadata[MemoryMetadata]
	return strings.EqualFold(value, MemoryOff) || strings.EqualFold(value, "false")
}
