package fsm

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// Retention limits how long events are kept. The zero value keeps them forever.
type Retention struct {
	// Count is the maximum number of events to keep; 0 means no limit.
	Count uint64
	// Age is the maximum age of an event, measured in commit timestamps; 0 means no limit.
	Age time.Duration
}

// maxTrimEvents is the maximum number of events that one command trims.
const maxTrimEvents = 1000

// GC returns the next garbage collection command for the leader to propose, or nil if none is due. The command
// either sweeps the rows under a tombstone or trims events that are past their retention.
func (m *Machine) GC(r Retention) ([]byte, error) {
	snap := m.store.Snapshot()
	defer snap.Close()
	tenant, ok, err := snap.TenantWithTombstone()
	if err != nil {
		return nil, err
	}
	if ok {
		return EncodeCommand(&logpb.Command{Tenant: uint32(tenant), Operation: &logpb.Command_Sweep{
			Sweep: &logpb.Sweep{Limit: graph.SweepRows},
		}})
	}
	if p := probe(snap.System()); p != nil {
		return EncodeCommand(p)
	}
	trim, err := planTrim(snap, r)
	if err != nil || trim.Limit == 0 {
		return nil, err
	}
	return EncodeCommand(&logpb.Command{Operation: &logpb.Command_TrimEvents{TrimEvents: trim}})
}

// planTrim selects up to maxTrimEvents of the oldest events that exceed the count or age limit. It stops at the first
// event that is within both limits or that a job has not yet consumed.
func planTrim(snap *store.Snapshot, r Retention) (*logpb.TrimEvents, error) {
	t, sys := &logpb.TrimEvents{}, snap.System()
	jobs, err := snap.Jobs()
	if err != nil {
		return t, err
	}
	end := firstUnconsumed(jobs)
	over := uint64(0)
	if r.Count > 0 && sys.EventRows > r.Count {
		over = sys.EventRows - r.Count
	}
	if over == 0 && r.Age == 0 {
		return t, nil
	}
	for row, err := range snap.Feed(sys.Trimmed) { // skips the engine's tombstones for trimmed rows, which can be millions
		if err != nil || row.Key.Revision >= end {
			return t, err
		}
		if uint64(t.Limit) >= over {
			old, err := exceedsAge(row, sys.Instant, r.Age)
			if err != nil || !old {
				return t, err
			}
		}
		t.Limit++
		t.BelowRevision = uint64(row.Key.Revision) + 1
		if t.Limit == maxTrimEvents {
			break
		}
	}
	return t, nil
}

// exceedsAge reports whether an event is older than age. An age of 0 means no limit.
func exceedsAge(row store.FeedRow, now int64, age time.Duration) (bool, error) {
	if age == 0 {
		return false, nil
	}
	var e logpb.StoredEvent
	if err := proto.Unmarshal(row.Body, &e); err != nil {
		return false, fmt.Errorf("event %v: %w", row.Key, err)
	}
	return e.Instant < now-int64(age), nil
}
