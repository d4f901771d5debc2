package server

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/registry"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/nodeapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/telemetry"
)

// leaderJobs are the background jobs that run on the leader: the consumers of the event feed (registry, observatory)
// and the periodic jobs (archival, retention, erasure, backups). Peers may ask for their status as soon as the peer
// port is open, so open runs earlier than start.
type leaderJobs struct {
	config *config.Config
	logger hclog.Logger
	// admin tracks the failures of the jobs.
	admin *nodeapi.Admin
	// registry is nil unless configured.
	registry *registry.Client

	// observatory is nil unless configured.
	observatory *observatory.Sender

	// embedding, extraction and evaluation have no URL unless configured. server is set by start.
	embedding  rpc.EmbeddingConfig
	extraction rpc.ExtractionConfig
	evaluation rpc.EvaluationConfig
	server     *rpc.Server
	alerts     rpc.AlertConfig

	// archival and the repository of backups are set by openStorage.
	archival rpc.ArchivalConfig
	backups  backupJob
	// replayed is true once this process has applied the erasure receipts in the backup repository.
	replayed atomic.Bool
	// started is true once server is set.
	started atomic.Bool

	opening sync.Once
	node    *cluster.Node
	*jobs.Runner

	cancel  context.CancelFunc
	running sync.WaitGroup
	metrics *telemetry.Metrics
}

// newLeaderJobs returns the jobs, and the Admin that lists them and tracks their failures.
func newLeaderJobs(cfg *config.Config, logger hclog.Logger) (*leaderJobs, *nodeapi.Admin) {
	j := &leaderJobs{config: cfg, logger: logger}
	j.admin = nodeapi.NewAdmin(cfg.Version, cfg.Retention(), j)
	return j, j.admin
}

// prepare creates the clients of external services.
func (j *leaderJobs) prepare() (err error) {
	if j.embedding, err = j.config.Embedding.Endpoint(); err != nil {
		return err
	}
	if j.extraction, err = j.config.Extraction.Endpoint(); err != nil {
		return err
	}
	j.evaluation, err = j.config.Evaluation.Endpoint()
	if err != nil {
		return err
	}
	j.alerts, err = j.config.Alerts.Settings()
	if err != nil {
		return err
	}
	onRegistryAttempt := func(a outbound.Attempt) { j.metrics.RegistryCalled(a.Operation, a.Status) }
	if j.registry, err = j.config.Registry.NewClient(onRegistryAttempt); err != nil {
		return err
	}
	j.observatory, err = j.config.Observatory.NewSender(observatory.Config{
		Host:    outbound.Config{OnAttempt: func(a outbound.Attempt) { j.metrics.ObservatoryCalled(a.Status) }},
		Logger:  j.logger.With("job", observatoryJob),
		Version: j.config.Version, Refused: func(events int) { j.metrics.ObservatoryRefused(events) },
	})
	return err
}

// open creates the job runner of node. Only the first call has an effect. No job runs before start.
func (j *leaderJobs) open(node *cluster.Node) {
	j.opening.Do(func() {
		j.node = node
		j.backups.node = node
		j.backups.before = j.beforeBackup
		var all []jobs.Job
		if j.registry != nil {
			all = append(all, newRegistryJob(node, j.registry, j.logger))
		}
		if j.observatory != nil {
			all = append(all, newObservatoryJob(node, j.observatory))
		}
		j.Runner = jobs.New(jobs.Config{
			Jobs: all, Machine: node.Machine(), Log: nodeapi.NewLog(node), LeadingTerm: node.LeadingTerm, Logger: j.logger,
			Duties:         j.duties(),
			ReplayErasures: j.replayErasures,
			OnResult:       j.admin.ReportJob,
			Delivered:      func(job string, events int, took time.Duration, err error) { j.metrics.JobRan(job, events, took, err) },
		})
	})
}

// duties returns the leader's jobs that consume no events. Their names are replicated state: never change them.
func (j *leaderJobs) duties() []jobs.Duty {
	return []jobs.Duty{
		j.optional(jobs.Duty{Name: jobs.Alerts, Run: func(ctx context.Context) { j.server.RunAlerts(ctx) }}),
		j.optional(jobs.Duty{Name: jobs.Archival, Run: func(ctx context.Context) { j.server.RunArchival(ctx) }}),
		j.optional(jobs.Duty{Name: "backups", Run: func(ctx context.Context) { j.backups.scheduler.Run(ctx) }, Describe: j.backups.describe}),
		j.optional(jobs.Duty{Name: "embedding", Run: func(ctx context.Context) { j.server.RunEmbedding(ctx) }, Describe: j.describeEmbedding}),
		j.optional(jobs.Duty{Name: "extraction", Run: func(ctx context.Context) { j.server.RunExtraction(ctx) }}),
		{ // It also runs without an endpoint, so that each rule shows its backlog and the cause.
			Name: "evaluation", Run: func(ctx context.Context) { j.server.RunScoreRules(ctx) },
			Describe: func() string { return j.missingSettings()["evaluation"] },
		},
		{Name: jobs.Retention, Run: func(ctx context.Context) { j.server.RunRetention(ctx) }},
		{Name: jobs.Erasure, Run: func(ctx context.Context) { j.server.RunErasures(ctx) }},
		{Name: jobs.ArchiveDeletion},
	}
}

func (j *leaderJobs) describeEmbedding() string {
	if !j.started.Load() {
		return ""
	}
	return j.server.DescribeEmbedding()
}

// missingSettings maps each job that needs settings to what this node lacks for it, or to "" if it is configured.
func (j *leaderJobs) missingSettings() map[string]string {
	unless := func(configured bool, missing string) string {
		if configured {
			return ""
		}
		return missing
	}
	return map[string]string{
		jobs.Alerts:    unless(j.alerts.IsOn(), "no webhook on this node; set ALERT_URL or --alert-url-file"),
		jobs.Archival:  unless(j.config.Archive.URL != "", "no vault on this node; set --vault-url"),
		"backups":      unless(j.config.Backups.To != "", "no backup repository; set --backup-to"),
		"embedding":    unless(j.embedding.IsOn(), "no embedding endpoint on this node; set --embedding-url or --local-embeddings"),
		"evaluation":   unless(j.evaluation.URL != "", "no evaluation endpoint on this node, so only checks run; set --evaluation-url"),
		"extraction":   unless(len(j.extraction.Rules) > 0, "no extraction rule on this node; set --extraction-rules"),
		registryJob:    unless(j.registry != nil, "no registry on this node; set --registry-url"),
		observatoryJob: unless(j.observatory != nil, "no observatory on this node; set --observatory-url"),
	}
}

// sharedSettings returns the settings in which a node should not differ from the leader. A node compares its queries only
// with vectors of its own model, and as the leader it would replace all others.
func (j *leaderJobs) sharedSettings() map[string]string {
	if !j.embedding.IsOn() {
		return nil
	}
	model := j.embedding.Model
	if j.embedding.IsLocal() {
		model = j.embedding.LocalSpec().Choice
	}
	return map[string]string{"embedding model": strconv.Quote(model)}
}

// optional returns d if it is configured, and otherwise a duty that only reports what is missing.
func (j *leaderJobs) optional(d jobs.Duty) jobs.Duty {
	missing := j.missingSettings()[d.Name]
	if missing == "" {
		return d
	}
	return jobs.Duty{Name: d.Name, Describe: func() string { return missing }, LacksSettings: true}
}

// openStorage opens the vault and the backup repository. The caller must call closeStorage, also after an error.
func (j *leaderJobs) openStorage() error {
	if err := j.openVault(); err != nil {
		return err
	}
	return j.backups.open(j.config)
}

// start starts the runner. From then until stop, the jobs run whenever this node is the leader.
func (j *leaderJobs) start(server *rpc.Server) error {
	j.server = server
	j.started.Store(true)
	j.metrics = server.Metrics()
	j.backups.onResult = j.results("backups")
	if err := j.backups.schedule(j.config, j.metrics, j.logger.Named("backups")); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	j.cancel = stop
	j.running.Go(func() { j.Run(ctx) })
	return errors.Join(server.Metrics().Registry().Register(telemetry.NewJobGauges(j.backlog)),
		server.Metrics().Registry().Register(telemetry.NewJobFailures(j.eachFailure)),
		server.Metrics().Registry().Register(j.pausedPoliciesGauge()),
		server.Metrics().Registry().Register(telemetry.NewIncompleteErasuresGauge(j.incompleteErasures)),
		server.Metrics().Registry().Register(telemetry.NewErasureGauge(j.oldestErasure)))
}

// results returns the function to which a job reports its attempts.
func (j *leaderJobs) results(job string) func(error) {
	return func(err error) { j.admin.ReportJob(job, err) }
}

// eachFailure reports the failing jobs of this node, and 0 for the other jobs that it knows.
func (j *leaderJobs) eachFailure(report func(job, code string, tries uint32)) {
	failing := map[string]bool{}
	for _, f := range j.admin.LocalFailures() {
		failing[f.Name] = true
		report(f.Name, f.FailureCode, f.Tries)
	}
	all, _ := j.Status() // the gauge of the backlog reports this error
	for _, s := range all {
		if !failing[s.Name] {
			report(s.Name, "", 0)
		}
	}
}

// registryService returns the backend of RegistryService, or nil if no registry is configured.
func (j *leaderJobs) registryService() *rpc.Registry {
	if j.registry == nil {
		return nil
	}
	return &rpc.Registry{Client: j.registry, Behind: func() (uint64, error) {
		all, err := j.backlog()
		return all[registryJob], err
	}}
}

// backlog returns the number of undelivered events of each feed consumer. A job that is off has no backlog.
func (j *leaderJobs) backlog() (map[string]uint64, error) {
	all, err := j.Status()
	events := map[string]uint64{}
	for _, s := range all {
		if !s.Duty && s.Mode != logpb.JobMode_JOB_MODE_OFF {
			events[s.Name] = s.Behind
		}
	}
	return events, err
}

// stop stops the jobs, waits for them, and closes their clients.
func (j *leaderJobs) stop() {
	if j.cancel != nil {
		j.cancel()
		j.running.Wait()
	}
	if j.registry != nil {
		j.registry.Close()
	}
	if j.observatory != nil {
		j.observatory.Close()
	}
}

// closeStorage closes the backup repository and the vault.
func (j *leaderJobs) closeStorage() {
	if err := j.backups.close(); err != nil {
		j.logger.Warn("closing the backup repository failed", "error", err)
	}
	if j.archival.Vault != nil {
		if err := j.archival.Vault.Close(); err != nil {
			j.logger.Warn("closing the vault failed", "error", err)
		}
	}
}
