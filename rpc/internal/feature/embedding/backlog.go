package embedding

import (
	"maps"
	"slices"
	"sync"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// maxChanged bounds the changed nodes that are remembered for a tenant. Beyond it the tenant is scanned instead.
	maxChanged = 10_000
	// maxScans bounds the scans of restored sessions likewise.
	maxScans = 1000
	// derivedKind is that of the consumer, which has no rows.
	derivedKind = 0x40
)

// A backlog is where a tenant may have nodes without a current vector.
type backlog struct {
	// changed is true for the memories whose cues have changed, which need a new vector even if they have one.
	changed map[graph.Position]bool
	scans   []graph.Walk
}

// backlogs holds the backlog of each tenant while the job runs.
type backlogs struct {
	// wake signals to the job that there is new work.
	wake chan struct{}
	// all is the scan of a whole tenant.
	all graph.Walk

	mu sync.Mutex
	// tenants is nil while the job does not run.
	tenants map[graph.Tenant]*backlog
}

// embeds reports whether all nodes of a type get vectors.
func (j *Job) embeds(t pb.NodeType) bool {
	if j.Client.IsLocal() {
		return t == pb.NodeType_NODE_TYPE_MEMORY
	}
	isTextless := t == pb.NodeType_NODE_TYPE_SESSION || t == pb.NodeType_NODE_TYPE_AGENT
	return t == pb.NodeType_NODE_TYPE_MEMORY || !graph.Hidden(t) && !isTextless
}

// Consumer returns the consumer of node changes that reports new work to the job.
func (j *Job) Consumer() derived.Consumer {
	apply := func(tx *derived.Tx, changes []derived.Change) error {
		j.queuePrompts(tx, changes)
		b := backlog{changed: map[graph.Position]bool{}}
		for _, c := range changes {
			switch {
			case c.New == nil:
			case j.embeds(c.New.Type):
				b.changed[c.Position] = changesCues(c)
			case j.Client.IsLocal():
			case c.Old != nil && c.Old.State == graph.SessionArchived: // restored members were hidden when they were created
				b.scans = append(b.scans, graph.Walk{Session: c.Position})
			}
		}
		if len(b.changed)+len(b.scans) > 0 {
			j.backlogs.add(tx.Tenant, b)
			select {
			case j.backlogs.wake <- struct{}{}:
			default:
			}
		}
		return nil
	}
	return derived.Consumer{Name: "embedding queue", FirstKind: derivedKind, LastKind: derivedKind, Version: 1, Apply: apply}
}

func (q *backlogs) reset(tenants map[graph.Tenant]*backlog) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tenants = tenants
}

func (q *backlogs) add(t graph.Tenant, more backlog) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.tenants == nil || len(more.changed)+len(more.scans) == 0 {
		return
	}
	b := q.tenants[t]
	if b == nil {
		b = &backlog{changed: map[graph.Position]bool{}}
		q.tenants[t] = b
	}
	for at, hasNewCues := range more.changed {
		b.changed[at] = b.changed[at] || hasNewCues
	}
	b.scans = append(b.scans, more.scans...)
	if len(b.changed) > maxChanged || len(b.scans) > maxScans {
		b.scans = []graph.Walk{q.all} // a scan finds the nodes without a vector, but not those with new cues
		maps.DeleteFunc(b.changed, func(_ graph.Position, hasNewCues bool) bool { return !hasNewCues || len(b.changed) > maxChanged })
	}
}

// take removes and returns some of a tenant's backlog: up to limit changed nodes or, if there are none, one scan.
func (q *backlogs) take(t graph.Tenant, limit int) (part backlog) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b := q.tenants[t]
	if b == nil {
		return part
	}
	part.changed = map[graph.Position]bool{}
	for at, hasNewCues := range b.changed {
		if len(part.changed) == limit {
			break
		}
		part.changed[at] = hasNewCues
		delete(b.changed, at)
	}
	if len(part.changed) == 0 {
		part.scans, b.scans = slices.Clone(b.scans[:1]), b.scans[1:]
	}
	if len(b.changed)+len(b.scans) == 0 {
		delete(q.tenants, t)
	}
	return part
}

func (q *backlogs) waiting() []graph.Tenant {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Sorted(maps.Keys(q.tenants))
}
