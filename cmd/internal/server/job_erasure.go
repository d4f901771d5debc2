package server

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/backups/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store/keyring"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
)

// erasureConfig returns what an erasure must reach. The vault and the backup repository must be open.
func (j *leaderJobs) erasureConfig() rpc.ErasureConfig {
	c := rpc.ErasureConfig{Members: nodeapi.ErasureMembers{Node: j.node}, Listeners: j.erasureListeners(), Logger: j.logger.Named(jobs.Erasure)}
	if j.backups.depot != nil {
		c.Depot = erasureBackups{j.backups.depot, j.node.Machine().Store(), j.backups.keys}
	}
	return c
}

// replayErasures applies the receipts in the backup repository to a restored graph, once per process. Scheduled backups
// call it too, because the cluster may have started without the repository at first.
func (j *leaderJobs) replayErasures(ctx context.Context) error {
	if j.replayed.Load() {
		return nil
	}
	if err := j.server.ReplayReceipts(ctx); err != nil {
		return fmt.Errorf("apply the erasures that the restored backup predates: %w", err)
	}
	j.replayed.Store(true)
	return nil
}

// maxPurgeWait is how long a scheduled backup yields to a purge, so that a blocked erasure does not stop backups.
const maxPurgeWait = 5 * time.Minute

// beforeBackup returns when a scheduled backup may be taken.
func (j *leaderJobs) beforeBackup(ctx context.Context) error {
	if err := j.replayErasures(ctx); err != nil {
		return err
	}
	awaitOwnPurge(ctx, j.server.ErasureStates, j.node.Identity().NodeID)
	return ctx.Err()
}

// awaitOwnPurge waits, for at most maxPurgeWait, while an erasure needs this node to purge. A purge fails while the
// scratch copy of a backup verification exists, so backups that follow each other closely would starve it.
func awaitOwnPurge(ctx context.Context, erasures func() ([]*logpb.Erasure, error), nodeID string) {
	ctx, cancel := context.WithTimeout(ctx, maxPurgeWait)
	defer cancel()
	poll := time.NewTicker(time.Second)
	defer poll.Stop()
	pending := func(e *logpb.Erasure) bool {
		return e.Step == logpb.ErasureStep_ERASURE_STEP_PURGING &&
			!slices.ContainsFunc(e.Members, func(m *logpb.ErasureMember) bool { return m.NodeId == nodeID })
	}
	for ctx.Err() == nil {
		if all, err := erasures(); err != nil || !slices.ContainsFunc(all, pending) { // the backup reports a read error
			return
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
		}
	}
}

// afterErasureReplay delays onReady until the node serves calls.
func (j *leaderJobs) afterErasureReplay(onReady func(context.Context, Endpoints) error) func(context.Context, Endpoints) error {
	return func(ctx context.Context, at Endpoints) error {
		if j.backups.depot != nil {
			j.AwaitErasureReplay(ctx)
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		return onReady(ctx, at)
	}
}

// erasureBackups adapts the backup repository to the erasure worker.
type erasureBackups struct {
	*depot.Depot
	rows *store.Store
	keys *keyring.Keyring
}

// Backups lists the stored backups, except those of unrelated clusters.
func (b erasureBackups) Backups(ctx context.Context) (backups []rpc.ErasureBackup, err error) {
	all, err := b.List(ctx)
	sys := b.rows.System()
	related := map[string]bool{fmt.Sprintf("%08x", sys.Lineage): true}
	for _, one := range all {
		if _, known := related[one.Lineage]; !known {
			related[one.Lineage] = b.mayBeRelated(ctx, one, sys)
		}
		if related[one.Lineage] {
			backups = append(backups, rpc.ErasureBackup{Name: one.Name, Lineage: one.Lineage, Revision: one.Revision, Taken: one.Taken})
		}
	}
	return backups, err
}

// mayBeRelated reports whether a backup of another lineage can share data with this cluster through a restore. It is
// true for a backup that cannot be read.
func (b erasureBackups) mayBeRelated(ctx context.Context, other depot.Backup, sys store.System) bool {
	if sys.Base == 0 && other.Revision < fsm.RevisionLeap { // neither cluster was ever restored
		return false
	}
	in, err := b.Read(ctx, other.Name)
	if err != nil {
		return true
	}
	defer func() { _ = in.Close() }() // only read from
	r, err := backup.NewReader(in)
	if err != nil {
		return true
	}
	defer r.Close()
	if r.Decrypt(b.keys) != nil {
		return true
	}
	same, err := r.HasSecret(sys.Key[:])
	return same || err != nil
}

// forgetInRegistry asks the registry to delete a session. While the registry job is off, a failure does not block the
// erasure: the receipt lists the registry as still to be erased.
func (j *leaderJobs) forgetInRegistry(ctx context.Context, sessionID string) (deleted bool, err error) {
	deleted, err = j.registry.ForgetSession(ctx, sessionID)
	if err == nil || ctx.Err() != nil {
		return deleted, err
	}
	all, statusErr := j.Status()
	if slices.ContainsFunc(all, func(s jobs.Status) bool { return s.Name == registryJob && s.Mode == logpb.JobMode_JOB_MODE_OFF }) {
		return false, nil
	}
	// The advice comes first, because a long problem is truncated.
	return false, fmt.Errorf("not confirmed (repair the registry, or finish without it: `memory-graph cluster jobs off %s`): %w",
		registryJob, errors.Join(err, statusErr))
}

// erasureListeners returns the external systems that have received data about sessions.
func (j *leaderJobs) erasureListeners() (all []rpc.ErasureListener) {
	if j.registry != nil {
		all = append(all, rpc.ErasureListener{
			Name: registryJob, Settle: func() { j.Settle(registryJob) }, Forget: j.forgetInRegistry,
		})
	}
	if j.observatory != nil {
		all = append(all, rpc.ErasureListener{Name: observatoryJob})
	}
	endpoints := []struct{ kind, url string }{{"embedding", j.embedding.URL}, {"extraction", j.extraction.URL}, {"evaluation", j.evaluation.URL}}
	for _, endpoint := range endpoints {
		if u, err := url.Parse(endpoint.url); err == nil && u.Host != "" { // any other part of the URL may hold a credential
			all = append(all, rpc.ErasureListener{Name: endpoint.kind + " endpoint " + u.Scheme + "://" + u.Host})
		}
	}
	if j.archival.Vault != nil {
		listable := canList(j.archival.Vault)
		all = append(all, rpc.ErasureListener{
			Name: "vault", Forget: listable, ForgotTenant: func(ctx context.Context) (bool, error) { return listable(ctx, "") },
		})
	}
	return all
}

// canList returns a function that reports whether the vault supports listing, and caches the answer. A vault that does
// not may hold an orphaned archive: one whose leader crashed after the upload and before recording it.
func canList(v vault.Vault) func(context.Context, string) (bool, error) {
	probed, can := false, false
	return func(ctx context.Context, sessionID string) (bool, error) {
		if probed {
			return can, nil
		}
		can = true
		for _, err := range vault.ListPrefixes(ctx, v, []string{sessionID}) {
			can = !errors.Is(err, vault.ErrUnsupported)
			if can && err != nil {
				return false, err
			}
			break
		}
		probed = true
		return can, nil
	}
}

// incompleteErasures counts the erasures that wait for a decision. It is NaN if the store cannot be read.
func (j *leaderJobs) incompleteErasures() float64 {
	count, err := j.server.IncompleteErasures()
	if err != nil {
		return math.NaN()
	}
	return float64(count)
}

// oldestErasure returns the start time of the oldest unfinished erasure, or the zero time.
func (j *leaderJobs) oldestErasure() (oldest time.Time) {
	all, err := j.server.ErasureStates()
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
