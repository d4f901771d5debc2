package memory

import (
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// ValidUntil returns the end of a fact. ok is false for a lasting fact, and for a value that is not a time.
func ValidUntil(m *pb.Memory) (end time.Time, ok bool) {
	value := m.GetMetadata()[stored.ValidUntilMetadata]
	if value == "" {
		return end, false
	}
	end, err := time.Parse(time.RFC3339, value)
	return end, err == nil
}

// IsLapsed reports whether the end of a fact has passed. Reads that feed a model then treat it as superseded.
func IsLapsed(m *pb.Memory, now time.Time) bool {
	end, ok := ValidUntil(m)
	return ok && now.After(end)
}
