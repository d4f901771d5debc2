package rpc

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	logscollector "go.opentelemetry.io/proto/otlp/collector/logs/v1"
	metricscollector "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	tracecollector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ingest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/names"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/admin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/alert"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/archives"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/auditlog"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/checkpoint"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/dataset"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/deletion"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/events"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/keys"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/prompt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/promptcache"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/provenance"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/retention"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/score"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/tenants"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/trace"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/transfer"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/traffic"
)

// newEngine returns the read and write path of the features and of the original calls.
func (s *Server) newEngine() *txn.Engine {
	cfg := s.cfg
	e := &txn.Engine{
		Log: s.log, Cluster: s.log, Machine: s.machine, Tenants: s.tenants, Plugins: cfg.Plugins,
		Metrics: s.metrics, Logger: s.logger, Clock: cfg.Clock, Stop: s.stop, RequestTimeout: cfg.RequestTimeout,
		LeaderTimeout: cfg.LeaderTimeout, HasLeaderContact: cfg.HasLeaderContact, Limit: cfg.Limit, AwaitErasureReplay: cfg.AwaitErasureReplay,
	}
	s.retention = &retention.Service{Engine: e, EncryptedAtRest: cfg.EncryptedAtRest}
	e.CheckSession = s.retention.CheckSession
	if cfg.Fleet != nil {
		e.PluginsSettled = cfg.Fleet.Settled
	}
	return e
}

// registerServices creates all services. The graph calls, transfer and administration use those of registerFeatures.
func (s *Server) registerServices(services transports) {
	s.registerArchives(services)
	s.registerFeatures(services)
	s.registerGraph(services)
	s.registerTransfer(services)
	s.registerAdministration(services)
	if s.cfg.Reflection {
		reflection.Register(services)
	}
}

// registerFeatures creates the services that record and analyze calls, and those of memories and erasures.
func (s *Server) registerFeatures(services grpc.ServiceRegistrar) {
	e := s.engine
	s.pipeline = ingest.Pipeline{StoreScores: score.Store, StoreRun: dataset.StoreRun, Warn: s.newIngestWarnings()}
	searches := &search.Service{Graph: e, Clock: s.cfg.Clock, Off: s.cfg.SearchOff, Progress: e.Indexer.Progress, Scanning: s.scanning}
	searches.Counts = s.wordCounts
	if s.embedding != nil {
		searches.Embed = s.embedding.Embed
		searches.Logger = s.logger
	}
	if s.cfg.Embedding.IsLocal() {
		searches.LocalProblem = s.embedding.Client.LocalProblem
		searches.LanguageProblem = s.embedding.Client.LanguageProblem
	}
	s.memories = &memory.Service{Graph: e, Search: searches, Clock: s.cfg.Clock, Quarantines: &quarantine.Service{Graph: e}}
	s.memories.IsOnePersons = s.cfg.IsOnePersons
	s.memories.BeforeDelete = s.keepQuarantined
	searches.OmittedSessions = s.omittedSessions
	searches.OmittedMemories = s.memories.OmittedMemories
	s.erasures = &erase.Service{
		Engine: e, Machine: s.machine, Logger: s.logger, Memory: s.admission.HeavyWork(),
		Archiver: func() (erase.Archiver, error) { return s.archives.Archiver() },
	}
	s.erasureWorker = s.newErasureWorker()
	e.EraseLate = s.erasures.EraseLate
	e.EraseTasks = s.erasures.EraseTasks
	if r := s.cfg.Registry; r != nil {
		s.erasures.ForgetSession = r.Client.ForgetSession
	}
	cache := request.NewCache(cmp.Or(s.cfg.CallCacheBytes, request.DefaultCacheBytes))
	recorder := &calls.Service{Graph: e, Pipeline: s.pipeline, Cache: cache, CallError: callError, AddTemplate: dataset.AddTemplate}
	graphgrpc.RegisterCallServiceServer(services, s.registerSenders(services, recorder))
	graphgrpc.RegisterCheckpointServiceServer(services, &checkpoint.Service{Graph: e, Restore: s.restoreThread})
	graphgrpc.RegisterMemoryServiceServer(services, memoryService{s.memories, s.extractor})
	graphgrpc.RegisterSearchServiceServer(services, searches)
	graphgrpc.RegisterProvenanceServiceServer(services, &provenance.Service{Graph: e, Memory: s.admission.HeavyWork()})
	graphgrpc.RegisterPromptServiceServer(services, &prompt.Service{Graph: e, ValidateCheck: evaluate.ValidateCheck})
	totals := &usage.Service{Graph: e, MetadataKeys: s.cfg.UsageMetadataKeys}
	remembered := &erase.Remembered{Erasures: s.erasures.Graph()}
	graphgrpc.RegisterDatasetServiceServer(services, &dataset.Service{Graph: e, Lists: totals, Erasures: remembered})
	graphgrpc.RegisterPromptCacheServiceServer(services, &promptcache.Service{Graph: e, Usage: totals})
	graphgrpc.RegisterUsageServiceServer(services, totals)
	s.alerts.Engine = e
	s.alerts.Usage = totals
	if s.cfg.Cluster != nil {
		s.alerts.Jobs = s.cfg.Cluster.Jobs
	}
	graphgrpc.RegisterAlertServiceServer(services, s.alerts)
	s.metrics.Registry().MustRegister(alert.Collector{Alerts: s.alerts})
	s.usageGauges = &usage.Collector{Engine: e, Service: totals}
	s.metrics.Registry().MustRegister(s.usageGauges)
	s.sessionIndex = totals.OpenSessions
	s.connectExtractor()
	s.erasures.CallsWithValue = totals.CallsWithValue
	s.erasures.ExperimentCalls = totals.ExperimentCalls
	s.scoreRules = s.newScoreRules()
	graphgrpc.RegisterScoreServiceServer(services, scoreService{&score.Service{Graph: e, Sessions: s.sessionIndex, Index: totals}, s.scoreRules})
	graphgrpc.RegisterQuarantineServiceServer(services, s.memories.Quarantines)
	graphgrpc.RegisterErasureServiceServer(services, s.erasures)
	graphgrpc.RegisterTraceServiceServer(services, &trace.Service{Graph: e, Index: totals, Pipeline: s.pipeline})
	s.registerOTLP(services, cache)
}

func (s *Server) registerOTLP(services grpc.ServiceRegistrar, cache *request.Cache) {
	options := otlp.Options{Pipeline: s.pipeline, WithoutContent: s.cfg.SpanContentOff, Warn: s.pipeline.Warn, Senders: s.cfg.Senders.table}
	tracecollector.RegisterTraceServiceServer(services, &otlp.TraceService{Graph: s.engine, Options: options, Cache: cache})
	logscollector.RegisterLogsServiceServer(services, &otlp.LogsService{Graph: s.engine, Options: options})
	metricscollector.RegisterMetricsServiceServer(services, &otlp.MetricsService{Senders: options.Senders})
	for _, prefix := range []string{"", "/api/public/otel"} { // the second is Langfuse's
		s.gateway.HandleOTLP(prefix+"/v1/traces", exportTraces, otlp.DecodeJSON)
		s.gateway.HandleOTLP(prefix+"/v1/logs", exportLogs, otlp.DecodeJSON)
		s.gateway.HandleOTLP(prefix+"/v1/metrics", exportMetrics, otlp.DecodeJSON)
	}
}

func (s *Server) registerGraph(services grpc.ServiceRegistrar) {
	s.graph = &graphapi.Service{
		Engine: s.engine, Memories: s.memories, Sessions: s.sessionIndex, OmittedSessions: s.omittedSessions, Scanning: s.scanning,
		AnyQuarantined: s.memories.Quarantines.AffectsAny, KeepQuarantined: s.keepQuarantined, KeepSubjects: s.keepSubjects,
		AroundDeletion: s.aroundDeletion,
	}
	s.events = &events.Service{Engine: s.engine}
	type (
		feed     = events.Service
		defaults struct {
			graphgrpc.UnimplementedMemoryGraphServiceServer
		}
		fallback struct{ defaults } // deeper than the methods of the others, so that those win
	)
	graphgrpc.RegisterMemoryGraphServiceServer(services, struct {
		*graphapi.Service
		*feed
		*Server // Health
		fallback
	}{s.graph, s.events, s, fallback{}})
}

func (s *Server) registerArchives(services grpc.ServiceRegistrar) {
	s.archives = &archives.Service{
		Engine: s.engine, KeepQuarantined: s.keepQuarantined, KeepSubjects: s.keepSubjects, PreviewPolicy: s.retention.Preview,
		AroundDeletion: s.aroundDeletion,
	}
	s.connectVault()
	type policies = retention.Service
	graphgrpc.RegisterArchiveServiceServer(services, struct {
		*archives.Service
		*policies
	}{s.archives, s.retention})
}

// restoreThread restores a session for the checkpoint request of ctx. It ignores that request's deadline and options, so
// that the retry of a client with a short timeout finds a large thread restored.
func (s *Server) restoreThread(ctx context.Context, sessionID string) error {
	audited := func(restore func() error) error { return s.auditRestore(ctx, sessionID, restore) }
	err := s.archives.RestoreOnDemand(txn.ForTenant(s.stop, txn.TenantOf(ctx)), sessionID, audited)
	if err != nil && s.stop.Err() != nil {
		return txn.ErrStopping
	}
	return err
}

func (s *Server) registerAdministration(services grpc.ServiceRegistrar) {
	cfg := s.cfg
	audits := &auditlog.Service{Engine: s.engine, Writer: s.audit, NodeID: cfg.NodeID}
	for fullMethod := range methodRoles {
		audits.Methods = append(audits.Methods, shortName(fullMethod))
	}
	graphgrpc.RegisterAuditServiceServer(services, audits)
	graphgrpc.RegisterKeyServiceServer(services, &keys.Service{Engine: s.engine, CredentialsRequired: cfg.Credentials.Required})
	graphgrpc.RegisterTenantServiceServer(services, &tenants.Service{Engine: s.engine, Erasures: s.erasures})
	graphgrpc.RegisterEncryptionServiceServer(services, &admin.EncryptionService{Report: cfg.EncryptionStatus})
	graphgrpc.RegisterRegistryServiceServer(services, &admin.RegistryService{Registry: cfg.Registry})
	if cfg.Cluster != nil {
		graphgrpc.RegisterClusterServiceServer(services, &admin.ClusterService{Cluster: cfg.Cluster})
	}
	if cfg.Fleet != nil {
		graphgrpc.RegisterPluginServiceServer(services, &admin.PluginService{Fleet: cfg.Fleet})
	}
	if cfg.Health {
		grpc_health_v1.RegisterHealthServer(services, &admin.HealthService{Serving: s.serving})
	}
}

func (s *Server) registerTransfer(services grpc.ServiceRegistrar) {
	cfg := s.cfg
	transfers := &transfer.Service{
		Engine: s.engine, Owned: s.erasures.Owned, KeepQuarantined: s.keepQuarantined,
		RecordTraffic: func(ctx context.Context, req *pb.ImportRequest, done *pb.ImportResponse) error {
			return traffic.Import(ctx, s.engine, otlp.Options{Pipeline: s.pipeline, WithoutContent: cfg.SpanContentOff}, req, done)
		},
	}
	graphgrpc.RegisterGraphTransferServiceServer(services, transfers)
	graphgrpc.RegisterSessionServiceServer(services, &transfer.SessionService{Transfer: transfers})
	graphgrpc.RegisterBackupServiceServer(services, &transfer.BackupService{
		Engine: s.engine, NodeID: cfg.NodeID, Version: cfg.Version, History: cfg.History, WaitLogApplied: cfg.WaitLogApplied,
		EncryptedAtRest: cfg.EncryptedAtRest, BackupKeys: cfg.BackupKeys, HasGeneratedKey: cfg.HasGeneratedKey,
		BackupRepository: cfg.BackupRepository,
	})
}

// newIngestWarnings returns the function that counts a warning of OTLP ingestion, and logs one of each reason a minute.
func (s *Server) newIngestWarnings() func(ingest.Problem) {
	counts := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "memory_graph_ingest_warnings_total", Help: "Parts of OTLP requests that were not understood, cut or refused, by reason. Node-local.",
	}, []string{"reason"})
	s.metrics.Registry().MustRegister(counts)
	logs := map[string]*rate.Sometimes{}
	for _, reason := range otlp.Reasons() {
		counts.WithLabelValues(reason)
		logs[reason] = &rate.Sometimes{Interval: time.Minute}
	}
	return func(p ingest.Problem) {
		counts.WithLabelValues(p.Reason).Inc()
		logs[p.Reason].Do(func() {
			s.logger.Warn("OTLP ingestion did not keep all that it was sent", "reason", p.Reason, "example", p.String())
		})
	}
}

// derivedConsumers returns the derived data that this node maintains. It deletes any other.
func (s *Server) derivedConsumers() []derived.Consumer {
	consumers := []derived.Consumer{memory.Consumer(), checkpoint.Consumer(), quarantine.Consumer()}
	if s.embedding != nil {
		consumers = append(consumers, s.embedding.Consumer())
	}
	if !s.cfg.SearchOff {
		consumers = append(consumers, search.Consumer(s.indexStepBytes()))
	}
	usageIndex := usage.Consumer(s.cfg.UsageMetadataKeys)
	usageIndex.Deferrable = s.pluginsAreIdle // otherwise a search reads its rows, in omittedSessions
	consumers = append(consumers, usageIndex, ownership.Consumer(), erase.EventIndex(), names.Consumer())
	if !s.cfg.SearchOff {
		consumers = append(consumers, search.WithoutUserConsumer())
	}
	return consumers
}

func (s *Server) indexStepBytes() int {
	if n := s.cfg.IndexStepBytes; n > 0 {
		return min(n, derived.DefaultStepBytes)
	}
	return derived.DefaultStepBytes
}

// startIndexer maintains derived data until the server stops.
func (s *Server) startIndexer() {
	consumers := s.derivedConsumers()
	s.engine.Indexer = derived.New(s.machine.Store(), s.logger.Named("index"), consumers...)
	s.engine.Indexer.StepBytes = s.indexStepBytes()
	s.wordCounts = search.NewCountCache(s.indexStepBytes())
	s.engine.Indexer.OnGeneration = s.wordCounts.Advance
	s.engine.Indexer.OnResult = s.jobResults("index")
	for _, c := range consumers {
		s.metrics.Registry().MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "memory_graph_index_progress_ratio", Help: "How much of this node's data an index has passed, from 0 to 1. Node-local.",
			ConstLabels: prometheus.Labels{"index": c.Name},
		}, func() float64 {
			progress, _ := s.engine.Indexer.Progress(c.Name) // the indexer logs the error
			return progress
		}))
	}
	s.metrics.Registry().MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "memory_graph_index_failures_total", Help: "Failed updates of this node's indexes. Node-local.",
	}, func() float64 { return float64(s.engine.Indexer.Failures.Load()) }))
	s.startWorker("index", func(ctx context.Context) { s.engine.Indexer.Run(ctx, s.machine.Changed) })
}

// keepQuarantined stores what the tenant's quarantines have reached. A failure is only logged, because deletions must also
// work at a full quota or disk.
func (s *Server) keepQuarantined(ctx context.Context) {
	if err := s.memories.Quarantines.KeepReached(ctx); err != nil {
		s.logger.Warn("a source quarantine may miss what it reached since its last refresh", "error", err)
	}
}

// aroundDeletion looks up the memories when it is called, because the archives are registered before them.
func (s *Server) aroundDeletion(ctx context.Context, id string, expires bool, remove func() error) error {
	cleaner := &deletion.Cleaner{Engine: s.engine, Memories: s.memories, Logger: s.logger}
	return cleaner.Around(ctx, id, expires, remove)
}

// keepSubjects passes the subjects and quarantines of a session that is about to be deleted to the records derived from it.
func (s *Server) keepSubjects(ctx context.Context, id string) error {
	s.keepQuarantined(ctx)
	err := errors.Join((&dataset.Service{Graph: s.engine}).KeepOrigins(ctx, id), s.memories.KeepSubjects(ctx, id))
	var refusal *graph.Error
	if errors.As(err, &refusal) && refusal.ResourceType == "tenant" { // a tenant that cannot write must still be able to delete
		s.logger.Warn("an erasure by subject may miss memories of a deleted session; `memory-graph erase session --deleted` finds them",
			"session", id, "error", err)
		return nil
	}
	return err
}

// omittedSessions implements [selection.Omissions] for searches and queries. A value that a plugin replaced is stored like
// the second value of a key, which must not fail an empty stream or add a warning to every recall. So it requires a plugin.
func (s *Server) omittedSessions(ctx context.Context, st *txn.Snapshot, rows *derived.Tx, selected *selection.Selection) ([]string, error) {
	if s.pluginsAreIdle() {
		return nil, nil
	}
	return usage.OmittedSessions(ctx, st, rows, selected, usage.PluginChanges)
}

func (s *Server) pluginsAreIdle() bool { return s.engine.Plugins == nil || s.engine.Plugins.Idle() }
