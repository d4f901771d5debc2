package store

import (
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxRecent is the minimum number of recent events kept for feed consumers that are caught up. Each takes 40 bytes.
const maxRecent = 1 << 13

// A Mark summarizes a recent event with the fields that feed consumers filter on.
type Mark struct {
	Key     EventKey
	Tenant  graph.Tenant
	Session graph.Position // session of the event's node, or 0
	Type    pb.EventType
}

// recent holds the latest events of all tenants. It lets a consumer that watches one session skip unrelated commits
// without reading rows.
type recent struct {
	mu    sync.RWMutex
	from  EventKey // guarded by mu: marks has all events after it
	marks []Mark   // guarded by mu: in order
	upTo  graph.Revision
}

// add records the events of a commit.
func (r *recent) add(marks []Mark, revision graph.Revision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marks = append(r.marks, marks...)
	r.upTo = revision
	if over := len(r.marks) - maxRecent; over > maxRecent {
		r.from = r.marks[over-1].Key
		r.marks = append(r.marks[:0], r.marks[over:]...)
	}
}

// restart clears the events after the state has been replaced.
func (r *recent) restart(sys System) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.from = sys.LastEvent
	r.marks = nil
	r.upTo = sys.revision()
}

// Quiet reports whether concerns is false for every event after a key, through revision upTo. It also returns false if
// the recent events do not reach back that far. concerns is called with a lock held.
func (s *Store) Quiet(after EventKey, concerns func(Mark) bool) (upTo graph.Revision, quiet bool) {
	r := &s.recent
	r.mu.RLock()
	defer r.mu.RUnlock()
	if after.Less(r.from) {
		return 0, false
	}
	next, _ := slices.BinarySearchFunc(r.marks, after, func(m Mark, k EventKey) int {
		if k.Less(m.Key) {
			return 1
		}
		return -1
	})
	return r.upTo, !slices.ContainsFunc(r.marks[next:], concerns)
}

func (s System) revision() graph.Revision { return graph.Revision(s.Applied + s.Base) }
