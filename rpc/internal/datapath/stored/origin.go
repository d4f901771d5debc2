package stored

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// UpdatedAt returns the updated_at of a standalone record, or else when it was created.
func UpdatedAt(n *pb.Node) time.Time {
	at := Memory(n).GetUpdatedAt()
	recording := n.GetRecording().ProtoReflect()
	if field := recording.WhichOneof(recording.Descriptor().Oneofs().ByName("kind")); field != nil {
		if dated, ok := recording.Get(field).Message().Interface().(interface{ GetUpdatedAt() *timestamppb.Timestamp }); ok {
			at = dated.GetUpdatedAt()
		}
	}
	return cmp.Or(at, n.CreatedAt).AsTime()
}

// DerivedID returns a node id, in the form of a UUID, that is the same for the same fields in every cluster.
func DerivedID(fields ...string) string {
	b := PlainKey(fields...)
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80 // version 8 of RFC 9562
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// ItemNodeID returns the id of the node that holds a dataset item, or will.
func ItemNodeID(itemID string) string { return DerivedID("dataset item", itemID) }

// RunNodeID returns the id of the node that holds a dataset run, or will.
func RunNodeID(runID string) string { return DerivedID("dataset run", runID) }

// EndOfMillisecond returns the as_of for a time that Langfuse's API has cut to milliseconds, or nil for nil.
func EndOfMillisecond(t *timestamppb.Timestamp) *timestamppb.Timestamp {
	if t == nil {
		return nil
	}
	return timestamppb.New(t.AsTime().Truncate(time.Millisecond).Add(time.Millisecond - 1))
}

// EditOwnership returns the ownership of a node, which it adds if there is none.
func EditOwnership(n *pb.Node) *pb.Ownership {
	n.Recording = cmp.Or(n.Recording, &pb.Recording{})
	n.Recording.Ownership = cmp.Or(n.Recording.Ownership, &pb.Ownership{})
	return n.Recording.Ownership
}

// IsStoreItem reports whether a memory has the form in which every release of the LangGraph store writes an item. The
// sources of an item say which run wrote it, and not whose it is.
func IsStoreItem(n *pb.Node) bool {
	m := Memory(n)
	if !strings.HasPrefix(m.GetJson(), "{") {
		return false
	}
	hasAddress := len(m.Namespace) > 0 && m.Key != m.Id
	hasVersions := m.Supersedes != "" || m.SupersededBy != ""
	isDerived := len(m.SessionIds) > 1 || n.Recording.Ownership.GetDerived()
	return hasAddress && !hasVersions && !isDerived
}

// EvaluatorsSuffix and the trace id of a result form the trace in which the SDKs record the calls of its evaluators.
const EvaluatorsSuffix = "-evaluators"

// SaidAt returns when a memory was said.
func SaidAt(m *pb.Memory) *timestamppb.Timestamp { return cmp.Or(m.GetSaidAt(), m.GetUpdatedAt()) }
