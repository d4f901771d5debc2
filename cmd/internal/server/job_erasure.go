package server

import (
	"context"
	"errors"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
)

// runErasure goes on with erasures for as long as this node leads.
func (j *leaderJobs) runErasure(ctx context.Context) { j.eraser.Run(ctx) }

// erasureBackups is the place of backups, as an erasure needs it.
type erasureBackups struct{ *depot.Depot }

// Backups are those that are there.
func (b erasureBackups) Backups(ctx context.Context) (some []erasure.Backup, err error) {
	all, err := b.List(ctx)
	for _, one := range all {
		some = append(some, erasure.Backup{Name: one.Name, Lineage: one.Lineage, Revision: one.Revision})
	}
	return some, err
}

// erasureListeners are those who are told of sessions.
func (j *leaderJobs) erasureListeners() (all []erasure.Listener) {
	if j.registry != nil {
		all = append(all, erasure.Listener{Name: registryJob, Settle: func() { j.Settle(registryJob) }, Forget: j.registry.ForgetSession})
	}
	if j.observatory != nil {
		all = append(all, erasure.Listener{Name: observatoryJob})
	}
	if j.vault != nil {
		all = append(all, erasure.Listener{Name: "vault", Forget: canList(j.vault)})
	}
	return all
}

// canList says whether a vault can be searched. One that cannot may have an archive that nobody knows, whose leader died before it was told of it.
func canList(v vault.Vault) func(context.Context, string) (bool, error) {
	asked, can := false, false
	return func(ctx context.Context, _ string) (bool, error) {
		if asked {
			return can, nil
		}
		can = true
		for _, err := range v.List(ctx) {
			if can = !errors.Is(err, vault.ErrUnsupported); can && err != nil {
				return false, err
			}
			break
		}
		asked = true
		return can, nil
	}
}

// erasureMembers are those of the cluster, as an erasure asks them.
type erasureMembers struct{ node *cluster.Node }

func (m erasureMembers) Members() (all []erasure.Member, err error) {
	c, err := m.node.Configuration()
	for _, s := range c.Servers {
		all = append(all, erasure.Member{ID: s.NodeID, Address: s.Address, Leads: s.NodeID == m.node.Identity().NodeID})
	}
	return all, err
}

func (m erasureMembers) Pad(ctx context.Context, index uint64) error { return m.node.Pad(ctx, index) }

func (m erasureMembers) Purge(ctx context.Context, to erasure.Member, index uint64) (bool, error) {
	return m.node.PurgeMember(ctx, to.ID, to.Address, index)
}

// oldestErasure is when the oldest erasure was begun that is not done, zero when there is none.
func (j *leaderJobs) oldestErasure() (oldest time.Time) {
	all, err := j.eraser.Graph.All()
	if err != nil {
		return oldest // the log says so: the leader reads them, too
	}
	for _, e := range all {
		if begun := time.Unix(0, e.Started); e.Finished == 0 && (oldest.IsZero() || begun.Before(oldest)) {
			oldest = begun
		}
	}
	return oldest
}
