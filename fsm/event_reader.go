package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Teller is a redacting event reader. It decodes the events of a snapshot without the detail of records that were
// deleted as of that snapshot.
type Teller struct {
	snap     *store.Snapshot
	sweeping bool
}

// NewTeller returns a redacting event reader that is valid while the snapshot is open.
func NewTeller(snap *store.Snapshot) (Teller, error) {
	_, sweeping, err := snap.TenantWithTombstone()
	return Teller{snap, sweeping}, err
}

// Event decodes and redacts a stored event.
func (t Teller) Event(key store.EventKey, tenant graph.Tenant, body []byte) (*logpb.StoredEvent, error) {
	e := &logpb.StoredEvent{}
	if err := proto.Unmarshal(body, e); err != nil {
		return nil, fmt.Errorf("event %v: %w", key, err)
	}
	// Stored events hold the detail of deleted records only while a tombstone is still being swept.
	if !t.sweeping && e.Type != pb.EventType_EVENT_TYPE_SESSION_CLOSED {
		return e, nil
	}
	return e, graph.Refresh(t.snap.View(tenant), e)
}
