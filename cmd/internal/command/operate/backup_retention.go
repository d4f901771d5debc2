package operate

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/retentionjob"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
)

// restoredRetention is the state of retention in a restored directory.
type restoredRetention struct {
	DeletingPolicies []retentionjob.Policy `json:"deleting_policies,omitempty"`
	RetentionPaused  bool                  `json:"retention_paused,omitempty"`
}

// prepare pauses retention if asked to, and reads its state. It may also have been paused before the backup.
func (r *restoredRetention) prepare(rows *store.Store, pause bool) (err error) {
	if pause {
		if err := retentionjob.Pause(rows); err != nil {
			return err
		}
	}
	r.RetentionPaused = jobs.Paused(rows, jobs.Retention)
	r.DeletingPolicies, err = retentionjob.DeletingPolicies(rows)
	return err
}

func (r *restoredRetention) report(warn func(format string, args ...any)) {
	for _, p := range r.DeletingPolicies {
		warn("the retention policy %s of the tenant %s deletes sessions after %s", p.Name, p.Tenant,
			plural.Count(p.Days, "day"))
	}
	switch {
	case r.RetentionPaused:
		warn("retention is paused: check the policies, then run `memory-graph cluster jobs resume retention`")
	case len(r.DeletingPolicies) > 0:
		warn("the server deletes expired sessions about a minute after its start; to keep them, restore into an empty directory with --pause-retention")
	}
}
