package program

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/archival"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/depot"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/vault"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// leaderJobs are what the leader does about events. Members ask for them as soon as the port for peers is open.
type leaderJobs struct {
	config *serverConfig
	logger hclog.Logger
	// registry is nil without one.
	registry *registry.Client

	// observatory is nil without one.
	observatory *observatory.Sender

	// archiver is nil without a vault, which is closed at the end.
	archiver atomic.Pointer[archival.Archiver]
	vault    vault.Vault
	// sessions and forgetting are there before a job runs.
	sessions   archival.Sessions
	forgetting *erasure.Worker
	backups    backupDuty

	opening sync.Once
	node    *cluster.Node
	*jobs.Runner

	stop    context.CancelFunc
	running sync.WaitGroup
	metrics *telemetry.Metrics
}

// prepare makes what the jobs call.
func (j *leaderJobs) prepare() (err error) {
	if j.registry, err = j.config.registry.client(func(a outbound.Attempt) { j.metrics.RegistryCalled(a.Operation, a.Status) }); err != nil {
		return err
	}
	j.observatory, err = j.config.observatory.sender(observatory.Config{
		Host: outbound.Config{OnAttempt: func(a outbound.Attempt) { j.metrics.ObservatoryCalled(a.Status) }}, Logger: j.logger.With("job", observatoryJob),
		Refused: func(events int) { j.metrics.ObservatoryRefused(events) },
	})
	return err
}

// open prepares the jobs of a node, once. None runs before start.
func (j *leaderJobs) open(node *cluster.Node) {
	j.opening.Do(func() {
		j.node, j.backups.node = node, node
		var all []jobs.Job
		if j.registry != nil {
			all = append(all, registryJobOf(node, j.registry, j.logger))
		}
		if j.observatory != nil {
			all = append(all, observatoryJobOf(node, j.observatory))
		}
		j.Runner = jobs.New(jobs.Config{
			Jobs: all, Machine: node.Machine(), Log: &road{node: node}, LeadingTerm: node.LeadingTerm, Logger: j.logger,
			Duties:    []jobs.Duty{{Name: "archival", Run: j.archiveIdle}, {Name: "retention", Run: j.expire}, {Name: "erasure", Run: j.erase}, {Name: "backups", Run: j.backups.run}, {Name: jobs.ArchiveDeletion}},
			Delivered: func(job string, events int, took time.Duration, err error) { j.metrics.JobRan(job, events, took, err) },
		})
	})
}

// archiveIdle archives idle sessions for as long as this node leads.
func (j *leaderJobs) archiveIdle(ctx context.Context) {
	if a := j.archiver.Load(); a != nil {
		a.Run(ctx)
	}
}

// expire deletes sessions that have been kept for long enough, for as long as this node leads.
func (j *leaderJobs) expire(ctx context.Context) {
	(&archival.Retention{
		Sessions: j.sessions, Archiver: j.archiver.Load(), Interval: j.config.archive.interval, Logger: j.logger.Named("retention"),
		Swept: func(deleted int, took time.Duration, err error) { j.metrics.JobRan("retention", deleted, took, err) },
	}).Run(ctx)
}

// keptArchives says why no archive is deleted.
const keptArchives = "archives are kept, for this graph was restored from a backup and the cluster that it is of may need them, or because somebody has paused it; `memory-graph cluster jobs resume " +
	jobs.ArchiveDeletion + "` has them be deleted again"

// mayDelete refuses to delete archives while that is paused.
func (j *leaderJobs) mayDelete() error {
	if j.Paused(jobs.ArchiveDeletion) {
		return &graph.Error{Kind: graph.Precondition, Reason: graph.ReasonArchivesKept, Message: keptArchives}
	}
	return nil
}

// erase goes on with erasures for as long as this node leads.
func (j *leaderJobs) erase(ctx context.Context) { j.forgetting.Run(ctx) }

// backupsOf is the place of backups, as an erasure needs it.
type backupsOf struct{ *depot.Depot }

// Backups are those that are there.
func (b backupsOf) Backups(ctx context.Context) (some []erasure.Backup, err error) {
	all, err := b.List(ctx)
	for _, one := range all {
		some = append(some, erasure.Backup{Name: one.Name, Lineage: one.Lineage, Revision: one.Revision})
	}
	return some, err
}

// listeners are those who are told of sessions.
func (j *leaderJobs) listeners() (all []erasure.Listener) {
	if j.registry != nil {
		all = append(all, erasure.Listener{Name: registryJob, Settle: func() { j.Settle(registryJob) }, Forget: j.registry.ForgetSession})
	}
	if j.observatory != nil {
		all = append(all, erasure.Listener{Name: observatoryJob})
	}
	if j.vault != nil {
		all = append(all, erasure.Listener{Name: "vault", Forget: listing(j.vault)})
	}
	return all
}

// listing says whether a vault can be searched. One that cannot may have an archive that nobody knows, whose leader died before it was told of it.
func listing(v vault.Vault) func(context.Context, string) (bool, error) {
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

// members are those of the cluster, as an erasure asks them.
type members struct{ node *cluster.Node }

func (m members) Members() (all []erasure.Member, err error) {
	c, err := m.node.Configuration()
	for _, s := range c.Servers {
		all = append(all, erasure.Member{ID: s.NodeID, Address: s.Address, Leads: s.NodeID == m.node.Identity().NodeID})
	}
	return all, err
}

func (m members) Pad(ctx context.Context, index uint64) error { return m.node.Pad(ctx, index) }

func (m members) Purge(ctx context.Context, to erasure.Member, index uint64) (bool, error) {
	return m.node.PurgeMember(ctx, to.ID, to.Address, index)
}

// start runs the jobs whenever the node leads, until leave.
func (j *leaderJobs) start(server *rpc.Server) error {
	j.metrics = server.Metrics()
	dataDir := j.config.dataDir
	if j.config.inMemory {
		dataDir = ""
	}
	archiver, v, err := j.config.archive.archiver(server, dataDir, j.mayDelete, j.logger.Named("archival"))
	if err != nil {
		return err
	}
	j.vault, j.sessions = v, server.Archives()
	j.forgetting = &erasure.Worker{Graph: server.Erasures(), Members: members{j.node}, Interval: time.Second, Now: time.Now, Listeners: j.listeners(), Logger: j.logger.Named("erasure")}
	j.archiver.Store(archiver)
	if err := j.backups.open(j.config, j.metrics, j.logger.Named("backups")); err != nil {
		return err
	}
	if j.backups.depot != nil {
		j.forgetting.Depot = backupsOf{j.backups.depot}
	}
	ctx, stop := context.WithCancel(context.Background())
	j.stop = stop
	j.running.Go(func() { j.Run(ctx) })
	return errors.Join(server.Metrics().Registry().Register(telemetry.NewJobGauges(j.behind)),
		server.Metrics().Registry().Register(telemetry.NewErasureGauge(j.oldestErasure)))
}

// oldestErasure is when the oldest erasure was begun that is not done, zero when there is none.
func (j *leaderJobs) oldestErasure() (oldest time.Time) {
	all, err := j.forgetting.Graph.All()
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

// registryService is the registry as callers may ask it, nil without one.
func (j *leaderJobs) registryService() *rpc.Registry {
	if j.registry == nil {
		return nil
	}
	return &rpc.Registry{Client: j.registry, Behind: func() (uint64, error) {
		all, err := j.behind()
		return all[registryJob], err
	}}
}

// behind is how many events each job has still to see. None waits for one that is off.
func (j *leaderJobs) behind() (map[string]uint64, error) {
	all, err := j.Status()
	events := map[string]uint64{}
	for _, s := range all {
		if !s.Duty && s.Mode != logpb.JobMode_JOB_MODE_OFF {
			events[s.Name] = s.Behind
		}
	}
	return events, err
}

// leave ends the jobs: the node goes.
func (j *leaderJobs) leave() {
	if j.stop != nil {
		j.stop()
		j.running.Wait()
	}
	if j.registry != nil {
		j.registry.Close()
	}
	if j.observatory != nil {
		j.observatory.Close()
	}
	if err := j.backups.close(); err != nil {
		j.logger.Warn("the place for backups is not closed well", "error", err)
	}
	if j.vault != nil {
		if err := j.vault.Close(); err != nil {
			j.logger.Warn("the vault is not closed well", "error", err)
		}
	}
}
