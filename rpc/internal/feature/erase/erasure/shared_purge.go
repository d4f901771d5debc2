package erasure

// A purge rewrites a member's store, so a backlog of a hundred erasures must not purge a hundred times. If three erasures wait for
// the log indexes 10, 20 and 30, each member purges once, up to 30.

import (
	"maps"
	"slices"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// maxDeferredPasses bounds how long purges wait for other erasures to finish deleting.
const maxDeferredPasses = 5

// A purgeSchedule decides when and how far members purge, so that erasures share the work. A purge covers every earlier
// log index.
type purgeSchedule struct {
	// highest is the highest index that an erasure waits for.
	highest uint64
	// requested has the index that each erasure first requested from a member. It does not rise with highest, or a steady
	// stream of erasures would keep the oldest from finishing.
	requested map[purgeRequest]uint64
	// deletingPasses counts the consecutive passes that left an erasure deleting.
	deletingPasses int
}

type purgeRequest struct{ erasure, member string }

// update takes the erasures after the deletions of a pass, and the last log index.
func (s *purgeSchedule) update(all []*logpb.Erasure, lastIndex uint64) {
	s.highest = 0
	waiting := map[string]bool{}
	for _, e := range all {
		if e.Step == purging && e.Index <= lastIndex { // a higher index is from the log before a restore
			s.highest = max(s.highest, e.Index)
			waiting[e.Name] = true
		}
	}
	maps.DeleteFunc(s.requested, func(r purgeRequest, _ uint64) bool { return !waiting[r.erasure] })
	if slices.ContainsFunc(all, func(e *logpb.Erasure) bool { return e.Step == deleting && e.Problem == "" }) {
		s.deletingPasses++
	} else {
		s.deletingPasses = 0
	}
}

// deferred reports whether the purges should wait for an erasure that will soon need one too.
func (s *purgeSchedule) deferred() bool {
	return s.deletingPasses > 0 && s.deletingPasses <= maxDeferredPasses
}

// indexFor returns the index up to which a member purges for an erasure.
func (s *purgeSchedule) indexFor(e *logpb.Erasure, m Member) uint64 {
	r := purgeRequest{e.Name, m.ID}
	if s.requested[r] < e.Index {
		s.requested[r] = max(e.Index, s.highest)
	}
	return s.requested[r]
}
