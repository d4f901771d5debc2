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

// runErasure advances pending erasures until ctx is done, which is when this node stops leading or the job is paused.
func (j *leaderJobs) runErasure(ctx context.Context) { j.eraser.Run(ctx) }

// erasureBackups adapts the backup repository to the erasure worker.
type erasureBackups struct{ *depot.Depot }

// Backups lists the stored backups.
func (b erasureBackups) Backups(ctx context.Context) (backups []erasure.Backup, err error) {
	all, err := b.List(ctx)
	for _, one := range all {
		backups = append(backups, erasure.Backup{Name: one.Name, Lineage: one.Lineage, Revision: one.Revision})
	}
	return backups, err
}

// erasureListeners returns the external systems that have received data about sessions.
func (j *leaderJobs) erasureListeners() (all []erasure.Listener) {
	if j.registry != nil {
		all = append(all, erasure.Listener{
			Name: registryJob, Settle: func() { j.Settle(registryJob) }, Forget: j.registry.ForgetSession,
		})
	}
	if j.observatory != nil {
		all = append(all, erasure.Listener{Name: observatoryJob})
	}
	if j.vault != nil {
		all = append(all, erasure.Listener{Name: "vault", Forget: canList(j.vault)})
	}
	return all
}

// canList returns a function that reports whether the vault supports listing, and caches the answer. A vault that does
// not may hold an orphaned archive: one whose leader crashed after the upload and before recording it.
func canList(v vault.Vault) func(context.Context, string) (bool, error) {
	probed, can := false, false
	return func(ctx context.Context, _ string) (bool, error) {
		if probed {
			return can, nil
		}
		can = true
		for _, err := range v.List(ctx) {
			if can = !errors.Is(err, vault.ErrUnsupported); can && err != nil {
				return false, err
			}
			break
		}
		probed = true
		return can, nil
	}
}

// erasureMembers adapts the cluster's members to the erasure worker.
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

// oldestErasure returns the start time of the oldest unfinished erasure, or the zero time.
func (j *leaderJobs) oldestErasure() (oldest time.Time) {
	all, err := j.eraser.Graph.All()
	if err != nil {
		return oldest // the leader's worker reads the same records and logs the error
	}
	for _, e := range all {
		if started := time.Unix(0, e.Started); e.Finished == 0 && (oldest.IsZero() || started.Before(oldest)) {
			oldest = started
		}
	}
	return oldest
}
