package nodeapi

import (
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// A JobRunner reports and changes the state of the leader's jobs. [jobs.Runner] is one.
type JobRunner interface {
	Status() ([]jobs.Status, error)
	SetMode(ctx context.Context, name string, mode logpb.JobMode, fromOldestEvent bool) error
}

// Admin implements ClusterService for one node. It is created before the node, because the peer port serves it as soon
// as [cluster.Open] has registered its services.
type Admin struct{ local localAdmin }

// NewAdmin returns the Admin of a node that runs the given program version and trims events after retention. Call
// SetNode before it serves a request.
func NewAdmin(version string, retention fsm.Retention, runner JobRunner) *Admin {
	return &Admin{localAdmin{version: version, retention: retention, jobs: runner, failures: &jobfailure.Tracker{}}}
}

// SetNode sets the node that the Admin reports on and operates.
func (a *Admin) SetNode(node *cluster.Node) { a.local.node = node }

// SetMembers sets the membership reconciler once it runs. A node without peers has none.
func (a *Admin) SetMembers(members *cluster.Members) { a.local.members = members }

// Local returns the service for the peer port. It never forwards, so a forwarded request makes one hop at most.
func (a *Admin) Local() rpc.Cluster { return &a.local }

// Forwarding returns the service for clients. It forwards a request to the leader, or to the member that it names.
func (a *Admin) Forwarding() rpc.Cluster { return &forwardingAdmin{&a.local} }
