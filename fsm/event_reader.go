package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Teller reads the events of a snapshot as they may be told: without what a deletion up to then has taken from them.
type Teller struct {
	snap     *store.Snapshot
	sweeping bool
}

// NewTeller makes one that reads as long as the snapshot is open.
func NewTeller(snap *store.Snapshot) (Teller, error) {
	_, sweeping, err := snap.DoomedTenant()
	return Teller{snap, sweeping}, err
}

// Event reads the row of an event.
func (t Teller) Event(key store.EventKey, tenant graph.Tenant, body []byte) (*logpb.StoredEvent, error) {
	e := &logpb.StoredEvent{}
	if err := proto.Unmarshal(body, e); err != nil {
		return nil, fmt.Errorf("event %v: %w", key, err)
	}
	// Only a deletion that is still being swept leaves events with detail that nobody may see.
	if !t.sweeping && e.Type != pb.EventType_EVENT_TYPE_SESSION_CLOSED {
		return e, nil
	}
	return e, graph.Refresh(t.snap.View(tenant), e)
}
